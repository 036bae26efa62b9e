# The project of linking_test.py: a module that links the libraries as the extension does.
cmake_minimum_required(VERSION 4.4)
project(linking LANGUAGES C CXX)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
include(../../../../packaging/static/libraries.cmake)

add_library(module MODULE module.c)
set_target_properties(module PROPERTIES LINKER_LANGUAGE CXX)
target_link_libraries(module PRIVATE uv lz4 expat openssl cxx_runtime)
target_link_options(module PRIVATE -Wl,--no-undefined -Wl,--exclude-libs,ALL)
