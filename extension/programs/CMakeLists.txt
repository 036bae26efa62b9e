# dqlite-run, dqlite-ctl, and the library that dqlite-run loads into programs. The directories are targets, which the tests link too.

# dqlite_program_part(NAME [HOT] DIRECTORY... LINK LIBRARY...): the C++ sources of these directories as a library. The quick build
# optimizes it fully only if it is HOT.
function(dqlite_program_part name)
  cmake_parse_arguments(PARSE_ARGV 1 part HOT "" LINK)
  dqlite_find_sources(sources ${part_UNPARSED_ARGUMENTS})
  add_library(${name} STATIC ${sources})
  target_link_libraries(${name} PUBLIC ${part_LINK})
  if(part_HOT AND NOT DQLITE_SANITIZE)
    dqlite_use_headers(${name} product_headers)
  else()
    dqlite_cold(${name})
  endif()
endfunction()

# dqlite_c_part(NAME TYPE DIRECTORY): the C sources of a directory as a library.
function(dqlite_c_part name type directory)
  file(GLOB sources CONFIGURE_DEPENDS ${directory}/*.c)
  add_library(${name} ${type} ${sources})
  set_target_properties(${name} PROPERTIES UNITY_BUILD OFF)
  # -O2: dlopen() is left by a jump. ISO C does not know what dlsym() returns for functions.
  target_compile_options(${name} PRIVATE -O2 -Wno-pedantic)
  target_compile_definitions(${name} PRIVATE _GNU_SOURCE)
  target_include_directories(${name} PUBLIC ${CMAKE_SOURCE_DIR} ${SQLITE_INCLUDE_DIRS})
endfunction()

# dqlite_command(NAME SOURCE PART): a program that loads SQLite and the extension at run time.
function(dqlite_command name source part)
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ${part} cxx_runtime)
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
  dqlite_cold(${name})
  if(NOT DQLITE_SANITIZE)
    target_link_options(${name} PRIVATE -Wl,--gc-sections)
    dqlite_runs_on_old_glibc(${name} DQLITE_PROGRAM)
  endif()
endfunction()

dqlite_c_part(binaries STATIC common/binaries)
dqlite_program_part(command_support common LINK binaries extension_support ${CMAKE_DL_LIBS})
target_compile_definitions(command_support PUBLIC DQLITE_VERSION="${PROJECT_VERSION}" DQLITE_LIBRARY_FOLDER="${CMAKE_INSTALL_LIBDIR}")

dqlite_c_part(dqlite_preload MODULE preload)
target_link_libraries(dqlite_preload PRIVATE binaries)
set_target_properties(dqlite_preload PROPERTIES PREFIX "" SUFFIX ".so" OUTPUT_NAME dqlite-preload
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
if(NOT DQLITE_SANITIZE)
  dqlite_runs_on_old_glibc(dqlite_preload DQLITE_DL_ALONE)
endif()

# The part of --files that needs no supervisor. dqlite-ctl links it too. A takeover runs it for each file.
dqlite_program_part(replicated_files HOT files/tree files/store files/local files/holder files/waiter LINK command_support)
dqlite_program_part(run run run/supervisor run/single run/unit run/files run/tool LINK replicated_files tls)
dqlite_command(dqlite-run dqlite_run.cc run)

dqlite_program_part(ctl ctl ctl/terminal ctl/setup/record ctl/contact ctl/setup ctl/shell ctl/commands LINK replicated_files)
dqlite_command(dqlite-ctl dqlite_ctl.cc ctl)

# The extension finds these functions of dqlite-run by their names. The linker for musl has no option that exports only some.
file(CONFIGURE OUTPUT dqlite-run.exports CONTENT "{ dqlite_run_report; dqlite_run_take_planner_v3; };\n")
set(run_exports LINKER:--dynamic-list=${CMAKE_CURRENT_BINARY_DIR}/dqlite-run.exports)
include(CheckLinkerFlag)
check_linker_flag(C ${run_exports} DQLITE_HAS_DYNAMIC_LIST)
target_link_options(dqlite-run PRIVATE $<IF:$<BOOL:${DQLITE_HAS_DYNAMIC_LIST}>,${run_exports},-rdynamic>)
