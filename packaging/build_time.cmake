# Settings that shorten the build. Most of its time goes into the standard library: each translation unit parses its headers, and
# instantiates and optimizes its templates again.

# Larger units would need more memory than small machines have, and leave processors idle. tests/lib/includes.py checks
# that each source also compiles alone.
option(CMAKE_UNITY_BUILD "Compile several sources as one translation unit" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 36 CACHE STRING "The number of sources in a translation unit; 0 means all of a target")

# examples/cluster.sh and tests/run.sh make the quick build. All other builds, and so the packages, use -O2 throughout.
option(DQLITE_QUICK_BUILD "Compile the directories that have little effect on speed with -Og, in half the time" OFF)

set(DQLITE_COLD_OPTIONS $<$<CONFIG:Release,RelWithDebInfo>:-Og>
  $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)  # it is wrong about std::optional at this level

# gcc collects its garbage from 128 MB on. From 1 GB on, it needs 6 % less time and a quarter more memory.
add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=1048576>)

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

dqlite_add_headers(product_headers)
# gcc takes the optimizations from a precompiled header, so each level needs its own.
if(DQLITE_QUICK_BUILD)
  dqlite_add_headers(cold_headers)
  target_compile_options(cold_headers PRIVATE ${DQLITE_COLD_OPTIONS})
endif()

# dqlite_unoptimized(TARGET): compiles a target with -O0.
function(dqlite_unoptimized target)
  # Defined at the first use, because hardening.cmake must not give these headers options that the tests lack.
  if(NOT TARGET unoptimized_headers)
    dqlite_add_headers(unoptimized_headers <future> <random>)
    target_compile_options(unoptimized_headers PRIVATE -O0)
  endif()
  target_compile_options(${target} PRIVATE -O0)
  dqlite_use_headers(${target} unoptimized_headers)
endfunction()

# dqlite_cold(TARGET): compiles code that has little effect on speed. To optimize the checks of a sanitizer takes longer than to run them.
function(dqlite_cold target)
  if(DQLITE_SANITIZE)
    dqlite_unoptimized(${target})
  elseif(DQLITE_QUICK_BUILD)
    target_compile_options(${target} PRIVATE ${DQLITE_COLD_OPTIONS})
    dqlite_use_headers(${target} cold_headers)
  else()
    dqlite_use_headers(${target} product_headers)
  endif()
endfunction()
