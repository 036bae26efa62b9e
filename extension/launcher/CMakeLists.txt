# dqlite-run, the library that it loads into programs, and the code that it shares with dqlite-ctl.

# --- dqlite-preload.so ---

file(GLOB preload_sources CONFIGURE_DEPENDS *.c)
add_library(dqlite_preload MODULE ${preload_sources})
set_target_properties(dqlite_preload PROPERTIES PREFIX "" SUFFIX ".so" OUTPUT_NAME dqlite-preload
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR} UNITY_BUILD OFF)
# -O2: dlopen() is left by a jump. ISO C does not know what dlsym() returns for functions.
target_compile_options(dqlite_preload PRIVATE -O2 -Wno-pedantic)
target_compile_definitions(dqlite_preload PRIVATE _GNU_SOURCE)
set_source_files_properties(sqlite_library.c PROPERTIES COMPILE_OPTIONS -Wno-pedantic)
target_include_directories(dqlite_preload PRIVATE ${CMAKE_SOURCE_DIR} ${SQLITE_INCLUDE_DIRS})
if(NOT DQLITE_SANITIZE)
  dqlite_runs_on_old_glibc(dqlite_preload DQLITE_DL_ALONE)
endif()

# --- both commands ---

# The C sources are a target of their own, because the precompiled headers are C++.
add_library(command_support_c OBJECT elf_file.c image.c program_file.c reachability.c sqlite_library.c sqlite_search.c)
set_target_properties(command_support_c PROPERTIES UNITY_BUILD OFF)
target_compile_definitions(command_support_c PRIVATE _GNU_SOURCE)
target_include_directories(command_support_c PRIVATE ${CMAKE_SOURCE_DIR} ${SQLITE_INCLUDE_DIRS})

set(support_sources command_line.cc installed_files.cc)
add_library(command_support STATIC ${support_sources} $<TARGET_OBJECTS:command_support_c>
  ${CMAKE_SOURCE_DIR}/extension/archive/utc_time.cc ${CMAKE_SOURCE_DIR}/vfs/options/similar_names.cc)
target_link_libraries(command_support PUBLIC base cxx_runtime Threads::Threads ${CMAKE_DL_LIBS})
target_include_directories(command_support PUBLIC ${CMAKE_SOURCE_DIR} ${SQLITE_INCLUDE_DIRS})
target_compile_definitions(command_support PUBLIC DQLITE_VERSION="${PROJECT_VERSION}"
  DQLITE_LIBRARY_FOLDER="${CMAKE_INSTALL_LIBDIR}")
dqlite_cold(command_support)

# dqlite_command(NAME SOURCE...): a program that loads SQLite and the extension at run time.
function(dqlite_command name)
  add_executable(${name} ${ARGN})
  target_link_libraries(${name} PRIVATE command_support)
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  dqlite_cold(${name})
  if(NOT DQLITE_SANITIZE)
    target_link_options(${name} PRIVATE -Wl,--gc-sections)
    dqlite_runs_on_old_glibc(${name} DQLITE_PROGRAM)
  endif()
endfunction()

# The part of --files that needs no supervisor. dqlite-ctl and the unit tests link it too.
file(GLOB files_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} files/*.cc)
list(REMOVE_ITEM files_sources files/files_keeper.cc files/holder_process.cc files/session.cc files/status_file.cc
  files/waiter_process.cc)
add_library(replicated_files STATIC ${files_sources})
target_link_libraries(replicated_files PUBLIC command_support codec)
dqlite_cold(replicated_files)

# --- dqlite-run ---

# The part of `dqlite-run --check` that runs in the extension.
add_library(open_plan OBJECT open_plan.cc)
target_link_libraries(open_plan PRIVATE vfs raft)
dqlite_cold(open_plan)

file(GLOB_RECURSE run_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cc)
list(REMOVE_ITEM run_sources open_plan.cc ${support_sources} ${files_sources})
dqlite_command(dqlite-run ${run_sources} ${CMAKE_SOURCE_DIR}/extension/archive/store/settings.cc)
target_link_libraries(dqlite-run PRIVATE replicated_files)

# The extension finds these functions of dqlite-run by their names. The linker for musl has no option that exports only some.
file(CONFIGURE OUTPUT dqlite-run.exports CONTENT "{ dqlite_run_report; dqlite_run_take_planner_v3; };\n")
set(run_exports LINKER:--dynamic-list=${CMAKE_CURRENT_BINARY_DIR}/dqlite-run.exports)
include(CheckLinkerFlag)
check_linker_flag(C ${run_exports} DQLITE_HAS_DYNAMIC_LIST)
target_link_options(dqlite-run PRIVATE $<IF:$<BOOL:${DQLITE_HAS_DYNAMIC_LIST}>,${run_exports},-rdynamic>)
