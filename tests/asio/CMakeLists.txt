# SPDX-License-Identifier: MIT
#
# One file, because each would compile Asio again.

option(DISTLOCK_BOOST_ASIO "Test the locks for Asio with Boost's" OFF)
if(NOT distlock_has_asio AND NOT DISTLOCK_BOOST_ASIO)
    return()
endif()

add_executable(asio_tests asio.test.cpp)
target_link_libraries(asio_tests PRIVATE distlock_test_support GTest::gtest_main distlock_developer distlock_asio)
target_compile_definitions(asio_tests PRIVATE $<$<BOOL:${DISTLOCK_BOOST_ASIO}>:DISTLOCK_BOOST_ASIO>)

distlock_shards(asio_tests asio asio 6 "-*Slow.*:*Alone.*")
distlock_shards(asio_tests asio.slow "asio;slow" 2 "*Slow.*")
distlock_shards(asio_tests asio.alone "asio;slow" 1 "*Alone.*")
set_tests_properties(asio.alone.0 PROPERTIES RUN_SERIAL ON)
