# SPDX-License-Identifier: MIT
#
# Nothing here depends on the processor, so everything goes under include/ and share/. The compiled targets are
# installed as source.
include(CMakePackageConfigHelpers)
include(GNUInstallDirs)

set(package_dir share/cmake/distlock)
install(TARGETS distlock EXPORT distlock-targets INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(TARGETS distlock_hiredis distlock_openssl EXPORT distlock-targets)
install(DIRECTORY include/distlock DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}
        FILES_MATCHING PATTERN *.hpp PATTERN *.cpp)
install(DIRECTORY examples/docs/ DESTINATION share/doc/libdistlock-dev)
install(EXPORT distlock-targets NAMESPACE distlock:: DESTINATION ${package_dir})
export(EXPORT distlock-targets NAMESPACE distlock::) # a parent project's export(EXPORT) needs that

# Headers only, so neither the processor nor the pointer size matters. Before 1.0, a minor version may break
# compatibility.
write_basic_package_version_file(${PROJECT_BINARY_DIR}/distlock-config-version.cmake
                                 COMPATIBILITY SameMinorVersion ARCH_INDEPENDENT)
install(FILES cmake/distlock-config.cmake cmake/hiredis.cmake cmake/compiled.cmake
              ${PROJECT_BINARY_DIR}/distlock-config-version.cmake
        DESTINATION ${package_dir})

set(headers "\${prefix}")
cmake_path(APPEND headers ${CMAKE_INSTALL_INCLUDEDIR}) # an absolute one replaces the prefix
configure_file(cmake/distlock.pc.in distlock.pc @ONLY)
install(FILES ${PROJECT_BINARY_DIR}/distlock.pc DESTINATION share/pkgconfig)
install(FILES LICENSE DESTINATION share/doc/libdistlock-dev RENAME copyright)

# Installs distlock::mutex as a compiled library with a pkg-config file, but only on request:
#   cmake --build build --target distlock_mutex && cmake --install build --component mutex
set(when_asked COMPONENT mutex EXCLUDE_FROM_ALL)
set_target_properties(distlock_mutex PROPERTIES VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR})
install(TARGETS distlock_mutex EXPORT distlock-mutex-targets DESTINATION ${CMAKE_INSTALL_LIBDIR} ${when_asked}
        INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
if(TARGET distlock::libhiredis) # otherwise it cannot be built, and exporting it would be an error even if nobody asks
    install(EXPORT distlock-mutex-targets NAMESPACE distlock:: DESTINATION ${package_dir} ${when_asked})
endif()

cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_PREFIX BASE_DIRECTORY / OUTPUT_VARIABLE prefix) # it may be empty or relative
cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_LIBDIR BASE_DIRECTORY ${prefix} OUTPUT_VARIABLE libraries)
file(RELATIVE_PATH to_prefix ${libraries}/pkgconfig ${prefix})
set(requires "Requires: hiredis")
if(OPENSSL_FOUND)
    string(APPEND requires ", openssl")
endif()
if(distlock_mutex_type STREQUAL SHARED) # a shared library records its own dependencies
    string(REPLACE : .private: requires "${requires}")
endif()
configure_file(cmake/distlock-mutex.pc.in distlock-mutex.pc.in @ONLY)
set(pc_file ${PROJECT_BINARY_DIR}/pkgconfig/$<CONFIG>/distlock-mutex.pc) # CMAKE_DEBUG_POSTFIX changes the library's name
file(GENERATE OUTPUT ${pc_file} INPUT ${PROJECT_BINARY_DIR}/distlock-mutex.pc.in)
# The configurations' files have the same time stamp, so CMake would take the one that is installed for up to date.
# This variable switches that check off (cmFileInstaller in CMake's source).
install(CODE [[set(distlock_always "$ENV{CMAKE_INSTALL_ALWAYS}")
    set(ENV{CMAKE_INSTALL_ALWAYS} 1)]] ${when_asked})
install(FILES ${pc_file} DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig ${when_asked})
install(CODE [[set(ENV{CMAKE_INSTALL_ALWAYS} "${distlock_always}")]] ${when_asked})

# `cpack -G DEB` in the build folder makes a package for Debian.
if(PROJECT_IS_TOP_LEVEL)
    set(CMAKE_SKIP_INSTALL_ALL_DEPENDENCY TRUE) # headers need no build
    set(CPACK_PACKAGE_NAME libdistlock-dev)
    set(CPACK_PACKAGE_CONTACT "the distlock authors")
    set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
    set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
    set(CPACK_DEBIAN_PACKAGE_ARCHITECTURE all)
    set(CPACK_DEBIAN_PACKAGE_SECTION libdevel)
    set(CPACK_DEBIAN_PACKAGE_DEPENDS libhiredis-dev)
    set(CPACK_DEBIAN_PACKAGE_RECOMMENDS libssl-dev)
    include(CPack)
endif()
