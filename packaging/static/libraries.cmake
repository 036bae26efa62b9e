# The libraries that the extension uses: targets `uv`, `lz4`, `expat`, `openssl` and `cxx_runtime`.
#
# One rule serves all of them. A library is linked statically, with the archives that `pkg-config --static` names, if a trial link
# succeeds. Its symbols are then hidden, so the extension uses nothing that the application exports: Node.js, for example, has its own
# libuv and OpenSSL. Otherwise the shared library is used, and one line says what that costs.
option(DQLITE_SHARED_LIBS "Link the system's shared libuv, lz4, expat and OpenSSL, for distributions" OFF)
set(DQLITE_LINKED_DYNAMICALLY "" CACHE INTERNAL "The libraries that are not inside the extension; read by build.sh and by tests")
set(DQLITE_ARCHIVES "")  # those that are inside it, as files or as the target libc_variables

set(DQLITE_STATIC_DIR ${CMAKE_BINARY_DIR}/static)
include(${CMAKE_CURRENT_LIST_DIR}/archive_copies.cmake)
file(CONFIGURE OUTPUT ${DQLITE_STATIC_DIR}/trial.map CONTENT "{ global: trial; local: *; };\n")
add_library(libc_variables STATIC ${CMAKE_CURRENT_LIST_DIR}/libc_variables.cc)
target_link_options(libc_variables INTERFACE -Wl,--undefined=dqlite_libc_stderr)  # CMake may list it before an archive that needs it

# dqlite_try_link(RESULT NAME ITEM...): sets RESULT to true if these archives and options link into a shared library. The result is not
# cached, so an archive that is installed later is used after the next configuration.
function(dqlite_try_link result name)
  set(CMAKE_POSITION_INDEPENDENT_CODE OFF)  # it would add -fPIE
  try_compile(links
    SOURCES ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/libc_variables.cc
    SOURCE_FROM_CONTENT trial.cc "extern \"C\" void trial() { throw 0; }\n"
    COMPILE_DEFINITIONS -fPIC
    LINK_OPTIONS -shared -Wl,--no-undefined -Wl,--version-script=${DQLITE_STATIC_DIR}/trial.map
    LINK_LIBRARIES ${ARGN} Threads::Threads ${CMAKE_DL_LIBS}
    NO_CACHE OUTPUT_VARIABLE output)
  file(WRITE ${DQLITE_STATIC_DIR}/${name}.log "${output}")
  set(${result} ${links} PARENT_SCOPE)
endfunction()

# dqlite_try_archives(RESULT NAME ARCHIVE [DEPENDENCY...]): a trial link of every object in ARCHIVE.
function(dqlite_try_archives result name archive)
  dqlite_try_link(links ${name} -Wl,--whole-archive ${archive} -Wl,--no-whole-archive ${ARGN})
  set(${result} ${links} PARENT_SCOPE)
endfunction()

# dqlite_find_archives(RESULT PREFIX): sets RESULT to the archive of a pkg-config module and those of its dependencies, or to nothing.
# The module's archive must be in the module's directory, because an archive elsewhere may not match the headers.
function(dqlite_find_archives result prefix)
  set(names ${${prefix}_STATIC_LIBRARIES})
  list(REMOVE_ITEM names c dl m pthread rt)  # parts of the C library
  set(archives "")
  set(restriction NO_DEFAULT_PATH)
  foreach(name IN LISTS names)
    set(archive archive-NOTFOUND)
    find_library(archive NAMES lib${name}_a.a lib${name}.a NAMES_PER_DIR
      HINTS ${${prefix}_LIBDIR} ${${prefix}_STATIC_LIBRARY_DIRS} NO_CACHE ${restriction})
    if(archive)
      list(APPEND archives ${archive})
    elseif(restriction)
      break()
    endif()
    set(restriction "")
  endforeach()
  set(${result} "${archives}" PARENT_SCOPE)
endfunction()

# dqlite_follow_archives(TARGET ORIGINALS LINKED RENAMES_VARIABLES CALLS): what links TARGET is linked again when the content of an original
# archive changes. Dates would not show that, because dpkg gives a file the date on which its package was made.
function(dqlite_follow_archives target originals linked renames_variables calls)
  set(hashes ${DQLITE_STATIC_DIR}/${target}.sha256)
  set(copies "")
  foreach(archive IN LISTS linked)
    if(NOT archive IN_LIST originals AND NOT TARGET ${archive})
      list(APPEND copies ${archive})
    endif()
  endforeach()

  add_custom_target(${target}_archives VERBATIM BYPRODUCTS ${hashes} ${copies} COMMENT "Checking the archives of ${target}"
    COMMAND ${CMAKE_COMMAND} -DHASHES=${hashes} "-DARCHIVES=${originals}" -DRENAMES_VARIABLES=${renames_variables} "-DCALLS=${calls}"
      -DCMAKE_OBJCOPY=${CMAKE_OBJCOPY} -DDQLITE_STATIC_DIR=${DQLITE_STATIC_DIR} -P ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/check_archives.cmake)
  add_dependencies(${target} ${target}_archives)
  set_property(TARGET ${target} PROPERTY INTERFACE_LINK_DEPENDS ${hashes})
endfunction()

# dqlite_report_dynamic(NAME CAUSE COST): tests/lib/setup.sh and from_source.sh show this line even if they hide the rest.
function(dqlite_report_dynamic name cause cost)
  set_property(CACHE DQLITE_LINKED_DYNAMICALLY PROPERTY VALUE ${DQLITE_LINKED_DYNAMICALLY} ${name})
  if(NOT DQLITE_SANITIZE)
    message(STATUS "${name} is linked dynamically: ${cause}; dqlite.so needs the shared library at run time, and ${cost}")
  endif()
endfunction()

# dqlite_library(TARGET MODULE COST): defines the target for a pkg-config module. The variable DQLITE_<MODULE>_CALLS may list
# the calls to redirect in its archive.
function(dqlite_library target module cost)
  string(REGEX REPLACE ">=.*" "" name ${module})
  string(TOUPPER ${name} prefix)
  pkg_check_modules(${prefix} REQUIRED IMPORTED_TARGET ${module})
  add_library(${target} INTERFACE)
  dqlite_find_archives(archives ${prefix})

  # The thread sanitizer is told to ignore what libuv.so does with descriptors (tests/raft/node/thread_sanitizer.cc).
  if(DQLITE_SHARED_LIBS OR DQLITE_SANITIZE)
    set(cause "DQLITE_SHARED_LIBS is on")
  elseif(NOT archives)
    set(cause "its static library is not installed")
  else()
    set(originals ${archives})
    set(renames_variables OFF)
    dqlite_try_archives(links ${name} ${archives})
    if(NOT links)
      set(renames_variables ON)
      dqlite_rename_variables(archives ${archives})
      dqlite_try_archives(links ${name} ${archives})
      list(APPEND archives libc_variables)
    endif()
    if(links AND DQLITE_${prefix}_CALLS)
      list(POP_FRONT archives archive)
      dqlite_redirect_calls(archive ${archive} ${DQLITE_${prefix}_CALLS})
      list(PREPEND archives ${archive})
    endif()
    if(links)
      dqlite_follow_archives(${target} "${originals}" "${archives}" ${renames_variables} "${DQLITE_${prefix}_CALLS}")
      set(DQLITE_ARCHIVES ${DQLITE_ARCHIVES} ${archives} PARENT_SCOPE)
      target_include_directories(${target} INTERFACE ${${prefix}_INCLUDE_DIRS})
      target_link_libraries(${target} INTERFACE ${archives} Threads::Threads ${CMAKE_DL_LIBS})
      return()
    endif()
    set(cause "its static library does not link (see ${DQLITE_STATIC_DIR}/${name}.log)")
  endif()

  target_link_libraries(${target} INTERFACE PkgConfig::${prefix})
  dqlite_report_dynamic(${name} "${cause}" "${cost}")
endfunction()

dqlite_library(uv libuv "does not work in programs that export their own libuv, such as Node.js, or that close all descriptors")
dqlite_library(lz4 liblz4 "may fail in programs that export their own lz4")
dqlite_library(expat expat "may fail in programs that export their own expat")
dqlite_library(openssl openssl>=3.0 "does not work in programs that export their own OpenSSL, such as Node.js")
if("openssl" IN_LIST DQLITE_LINKED_DYNAMICALLY)
  set_source_files_properties(${CMAKE_SOURCE_DIR}/raft/tls/openssl.cc PROPERTIES COMPILE_DEFINITIONS DQLITE_SHARED_LIBS)
endif()

add_library(cxx_runtime INTERFACE)
if(NOT DQLITE_SANITIZE)
  dqlite_try_link(DQLITE_STATIC_RUNTIME libstdc++ -static-libstdc++ -static-libgcc)
endif()
if(DQLITE_STATIC_RUNTIME)
  target_link_options(cxx_runtime INTERFACE -static-libstdc++ -static-libgcc
    $<$<CONFIG:Release>:-Wl,--strip-debug>)  # the debug information of those archives would double the size
else()
  dqlite_report_dynamic(libstdc++ "its static library is missing or does not link (see ${DQLITE_STATIC_DIR}/libstdc++.log)"
    "uses more memory after large transactions and more address space for threads")
endif()

# An installed binary still finds shared libraries that are outside the system's directories.
set(CMAKE_INSTALL_RPATH_USE_LINK_PATH ON)

# old_glibc.c compiles from glibc 2.35 on, and covers what was added up to 2.37. A build with another glibc needs that one.
include(CheckCSourceCompiles)
include(CMakeDependentOption)
check_c_source_compiles("#include <features.h>
#if __GLIBC_MINOR__ < 35 || __GLIBC_MINOR__ > 37 || !(defined __x86_64__ || defined __aarch64__)
#error
#endif
int main(void) { return 0; }" DQLITE_KNOWS_GLIBC)
cmake_dependent_option(DQLITE_OLD_GLIBC "Let the extension run from glibc 2.31 on" ON
  "DQLITE_KNOWS_GLIBC;NOT DQLITE_LINKED_DYNAMICALLY" OFF)

# dqlite_runs_on_old_glibc(TARGET [DEFINITION...]): the target needs glibc 2.31. The definitions are of old_glibc.c.
function(dqlite_runs_on_old_glibc target)
  if(NOT DQLITE_OLD_GLIBC)
    return()
  endif()
  add_library(${target}_old_glibc OBJECT ${CMAKE_SOURCE_DIR}/packaging/static/old_glibc.c)
  target_compile_definitions(${target}_old_glibc PRIVATE ${ARGN})
  target_link_libraries(${target} PRIVATE ${target}_old_glibc)
  target_link_options(${target} PRIVATE -Wl,--no-as-needed -l:libpthread.so.0 -l:libdl.so.2)
endfunction()
