# SPDX-License-Identifier: MIT
#
# Included by check.cmake. Needs no registry: a local recipe for hiredis points to the system's library.
set(ENV{CONAN_HOME} ${SCRATCH}/home)
set(ENV{CXX} ${CXX})
file(WRITE ${SCRATCH}/hiredis/conanfile.py [[
from conan import ConanFile

class Hiredis(ConanFile):
    name = "hiredis"
    version = "1.0"

    def package_info(self):
        self.cpp_info.includedirs = self.cpp_info.libdirs = self.cpp_info.bindirs = []
        self.cpp_info.system_libs = ["hiredis"]
]])
run(${conan} profile detect)
run(${conan} create ${SCRATCH}/hiredis)
run(${conan} create ${ROOT}/cmake/conan -s compiler.cppstd=23 --no-remote)
execute_process(COMMAND ${conan} inspect ${ROOT}/cmake/conan --format=json OUTPUT_VARIABLE recipe COMMAND_ERROR_IS_FATAL ANY)
string(JSON version GET "${recipe}" version)
execute_process(COMMAND ${conan} install --requires=distlock/${version} -s compiler.cppstd=23 --no-remote -g CMakeDeps -g CMakeToolchain
                        --output-folder=${SCRATCH}
                WORKING_DIRECTORY ${SCRATCH} # Conan leaves a file next to the CMakeLists.txt that it finds
                COMMAND_ERROR_IS_FATAL ANY)
run(${configure} -B ${SCRATCH}/build -D CMAKE_TOOLCHAIN_FILE=${SCRATCH}/conan_toolchain.cmake -D CMAKE_BUILD_TYPE=Release)
run(${CMAKE_COMMAND} --build ${SCRATCH}/build --target consumer)
run_program(${SCRATCH}/build/consumer)
