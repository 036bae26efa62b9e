# Settings that shorten the build. Most of its time goes into the standard library: each translation unit parses its headers, and
# instantiates and optimizes its templates again.

# Larger units would save little more, and a change of one source would take over a minute to test. tests/lib/includes.py checks
# that each source also compiles alone.
option(CMAKE_UNITY_BUILD "Compile several sources as one translation unit" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 28 CACHE STRING "The number of sources in a translation unit; 0 means all of a target")

# The folders whose code does not run for each row, page or log entry. -O1 compiles them in two thirds of the time.
set(DQLITE_COLD_SOURCES "/(raft/(bootstrap|membership|recovery|tls)|vfs/options|extension(/(admin|archive|archive/store|client|http|node|process|sharing|sql))?)/[^/]*$")
set(DQLITE_COLD_OPTIONS $<$<AND:$<COMPILE_LANGUAGE:CXX>,$<CONFIG:Release,RelWithDebInfo>>:-O1>)

# dqlite_add_headers(NAME [HEADER...]): precompiles the standard library and these headers.
function(dqlite_add_headers name)
  file(CONFIGURE OUTPUT ${name}.cc CONTENT "")
  add_library(${name} OBJECT ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE Threads::Threads)
  set(headers <algorithm> <array> <atomic> <charconv> <chrono> <condition_variable> <deque> <filesystem> <functional> <map> <memory>
    <mutex> <optional> <set> <span> <string> <thread> <unordered_map> <variant> <vector> ${ARGN})
  target_precompile_headers(${name} PRIVATE ${headers})
endfunction()

# dqlite_use_headers(TARGET HEADERS): compiles a target with the result of dqlite_add_headers.
function(dqlite_use_headers target headers)
  if(CMAKE_DISABLE_PRECOMPILE_HEADERS)
    return()
  endif()
  target_precompile_headers(${target} REUSE_FROM ${headers})
  # A precompiled header is valid only with the same one of -fPIC and -fPIE.
  set_target_properties(${target} PROPERTIES POSITION_INDEPENDENT_CODE OFF)
  target_compile_options(${target} PRIVATE -fPIC)
endfunction()
