# dqlite_tests(MODULE PARTS [LIBRARY...]): the unit tests of a module as one CppUTest program. Its sources are the files
# tests/<module>/**/*_test.cc, and the helpers beside them. ctest runs it in PARTS parts at the same time: <module>-1, <module>-2...
#
# A module whose tests listen on TCP ports must have one part, because one part could take the port of a node that another restarts.
pkg_check_modules(CPPUTEST REQUIRED IMPORTED_TARGET cpputest)
# Its TestHarness.h makes CHECK print values.
target_include_directories(PkgConfig::CPPUTEST SYSTEM BEFORE INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/lib/cpputest)

# Tests are not optimized, which halves the time of their build. Their helpers (simulated disks and networks) are, because long runs
# spend their time there.
dqlite_add_headers(helper_headers <future> <random>)

# dqlite_classify(SOURCE...): sorts the sources into the variables `tests` and `helpers`.
function(dqlite_classify)
  # The tests of Raft's core, of the start plan and of files on simulated disks have a single thread, so the thread sanitizer has
  # nothing to check.
  set(single_threaded
    "/(core/[a-z_]*_test|core/simulation|transcripts/[a-z_]*|log/log_crash_test|file/database_file_crash_test|start/start_plan_test)\\.cc$")
  set(tests "")
  set(helpers "")
  foreach(source IN LISTS ARGN)
    if(DQLITE_SANITIZE STREQUAL "thread" AND source MATCHES "${single_threaded}")
      continue()
    elseif(source MATCHES "(_test|/transcripts/[a-z_]*)\\.cc$")
      list(APPEND tests ${source})
    else()
      list(APPEND helpers ${source})
    endif()
  endforeach()
  return(PROPAGATE tests helpers)
endfunction()

# dqlite_link_first(PROGRAM TARGET...): puts the optimized objects of these targets before those of the tests. The linker keeps the first
# copy of each template, so the product would otherwise run the tests' unoptimized copies, which move a vector byte by byte.
function(dqlite_link_first program)
  foreach(target IN LISTS ARGN)
    if(TARGET ${target})  # only the quick build has cold targets
      target_sources(${program} PRIVATE $<TARGET_OBJECTS:${target}>)
    endif()
  endforeach()
endfunction()

# The tests of --files are a program of their own, because they fork, and need neither Raft nor the VFS.
set(files_tests extension/programs/files)

function(dqlite_tests module part_count)
  if(module STREQUAL "files")
    file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${files_tests}/*.cc)
  else()
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${module}/*.cc)
    list(FILTER sources EXCLUDE REGEX "/${files_tests}/")
  endif()
  dqlite_classify(${sources})
  if(tests)
    add_executable(test_${module} ${tests} ${CMAKE_CURRENT_SOURCE_DIR}/main.cc)
    dqlite_unoptimized(test_${module})
    # One unit instantiates each template once, which saves a third of the time, and needs about 2.5 GB.
    set_target_properties(test_${module} PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
    set(parts test_${module})
    if(helpers)  # a library, because sources with options of their own are left out of unity builds
      add_library(${module}_helpers OBJECT ${helpers})
      target_link_libraries(test_${module} PRIVATE ${module}_helpers)
      dqlite_use_headers(${module}_helpers helper_headers)
      list(APPEND parts ${module}_helpers)
    endif()
    foreach(part ${parts})
      target_link_libraries(${part} PRIVATE ${ARGN} PkgConfig::CPPUTEST)
      target_include_directories(${part} PRIVATE ${CMAKE_SOURCE_DIR})
      # Otherwise CppUTest redefines `new`, which breaks standard headers. The sanitizers find leaks instead.
      target_compile_definitions(${part} PRIVATE CPPUTEST_MEM_LEAK_DETECTION_DISABLED)
    endforeach()
    if(DQLITE_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
      # CppUTest always defines `operator new`, too. The sanitizer's comes first, and is used.
      target_link_options(test_${module} PRIVATE -Wl,--allow-multiple-definition)
    endif()
    foreach(number RANGE 1 ${part_count})
      add_test(NAME ${module}-${number} COMMAND test_${module} --part ${number}/${part_count} -xg Simulation)
    endforeach()
  endif()
endfunction()

# The simulated disk. It uses only interfaces of raft and vfs, and so links neither.
add_library(fault_file_system STATIC lib/fault_file_system.cc)
target_link_libraries(fault_file_system PUBLIC codec)
set_target_properties(fault_file_system PROPERTIES UNITY_BUILD OFF)
dqlite_use_headers(fault_file_system helper_headers)

dqlite_tests(codec 1 codec)
dqlite_tests(raft 1 raft fault_file_system)
# The simulation needs the processor, while other tests of this module mostly wait: so the two run at the same time.
add_test(NAME simulation COMMAND test_raft -sg Simulation)
target_compile_definitions(test_raft PRIVATE DQLITE_TRANSCRIPTS="${CMAKE_CURRENT_SOURCE_DIR}/raft/transcripts"
  DQLITE_RELEASED="${CMAKE_CURRENT_SOURCE_DIR}/released")
dqlite_tests(vfs 4 vfs fault_file_system PkgConfig::SQLITE)
dqlite_tests(extension 1 extension run ctl fault_file_system PkgConfig::SQLITE)
target_compile_definitions(test_extension PRIVATE DQLITE_RELEASED="${CMAKE_CURRENT_SOURCE_DIR}/released")
dqlite_tests(files 1 replicated_files PkgConfig::SQLITE)
dqlite_link_first(test_codec codec)
dqlite_link_first(test_raft codec raft raft_cold)
dqlite_link_first(test_vfs codec vfs vfs_cold)
dqlite_link_first(test_extension codec vfs raft vfs_cold raft_cold)
dqlite_link_first(test_files codec replicated_files)
set_tests_properties(raft-1 extension-1 PROPERTIES COST 2)  # the longest ones begin first

# tests/sim: the simulation of whole nodes. Its two programs share everything but tests and main functions.
dqlite_find_sources(sim_sources sim)
dqlite_classify(${sim_sources})
add_library(sim STATIC ${helpers})
target_link_libraries(sim PUBLIC run raft vfs fault_file_system)
dqlite_use_headers(sim helper_headers)
add_executable(test_sim ${tests} main.cc)
target_link_libraries(test_sim PRIVATE sim PkgConfig::CPPUTEST)
target_compile_definitions(test_sim PRIVATE CPPUTEST_MEM_LEAK_DETECTION_DISABLED)
dqlite_unoptimized(test_sim)
if(DQLITE_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_link_options(test_sim PRIVATE -Wl,--allow-multiple-definition)
endif()
target_sources(test_sim PRIVATE sim/formation/world.cc sim/formation/consensus.cc sim/formation/formation_test.cc)
target_link_libraries(test_sim PRIVATE extension)
dqlite_link_first(test_sim codec vfs raft vfs_cold raft_cold)
add_test(NAME sim COMMAND test_sim)
set_tests_properties(sim PROPERTIES COST 1)
add_executable(simulate sim/program/simulate.cc)
target_link_libraries(simulate PRIVATE sim)

# tests/fuzz: the fuzzers, which need clang's libFuzzer.
if(DQLITE_SANITIZE STREQUAL "address" AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_custom_target(fuzzers)
  file(GLOB fuzzer_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/*_fuzzer.cc)
  foreach(source ${fuzzer_sources})
    cmake_path(GET source STEM fuzzer)
    add_executable(${fuzzer} EXCLUDE_FROM_ALL ${source})
    target_compile_options(${fuzzer} PRIVATE -fsanitize=fuzzer)
    target_link_options(${fuzzer} PRIVATE -fsanitize=fuzzer)
    target_link_libraries(${fuzzer} PRIVATE $<IF:$<STREQUAL:${fuzzer},wal_fuzzer>,replicated_files,extension>)
    add_dependencies(fuzzers ${fuzzer})
  endforeach()
endif()

# tests/bench: the measured process. Built on demand.
file(GLOB bench_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/*.cc)
add_executable(measure EXCLUDE_FROM_ALL ${bench_sources})
target_link_libraries(measure PRIVATE PkgConfig::SQLITE Threads::Threads)
target_include_directories(measure PRIVATE ${CMAKE_SOURCE_DIR})

# tests/bench/cluster_driver: the proxy and the workers of cluster.sh, which installs libpq. Built on demand.
pkg_check_modules(LIBPQ QUIET IMPORTED_TARGET libpq)
if(LIBPQ_FOUND)
  file(GLOB cluster_driver_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench/cluster_driver/*.cc)
  add_executable(cluster_driver EXCLUDE_FROM_ALL ${cluster_driver_sources} bench/sql.cc)
  target_link_libraries(cluster_driver PRIVATE PkgConfig::SQLITE PkgConfig::LIBPQ Threads::Threads)
  target_include_directories(cluster_driver PRIVATE ${CMAKE_SOURCE_DIR})
endif()

# tests/process/support/pipeline: the process of pipeline_test.py. Built on demand.
file(GLOB pipeline_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/process/support/pipeline/*.cc)
add_executable(pipeline_node EXCLUDE_FROM_ALL ${pipeline_sources} bench/sql.cc)
target_link_libraries(pipeline_node PRIVATE PkgConfig::SQLITE Threads::Threads)
target_include_directories(pipeline_node PRIVATE ${CMAKE_SOURCE_DIR})
