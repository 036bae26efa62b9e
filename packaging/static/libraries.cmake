# The libraries that are linked into the extension: targets `uv`, `lz4`, `expat` and `openssl`.
#
# They are inside, with hidden symbols, so that the extension needs the C library alone and uses nothing that the application exports: a
# program may have a libuv and an OpenSSL of its own, and Node.js has.
option(DQLITE_SHARED_LIBS "Link the system's shared libuv, lz4, expat and OpenSSL, for distributions" OFF)

pkg_check_modules(LIBUV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET openssl>=3.0)
add_library(openssl INTERFACE)
add_library(uv INTERFACE)
add_library(lz4 INTERFACE)
add_library(expat INTERFACE)

# dqlite_find_archive(VARIABLE LIBRARY NAME...): a static library beside the shared one.
function(dqlite_find_archive variable library)
  find_library(${variable} NAMES ${ARGN} HINTS ${${library}_LIBRARY_DIRS} ${${library}_LIBDIR})
  if(NOT ${variable})
    message(FATAL_ERROR "There is no static ${ARGV2}: install it (Debian has it in the -dev package), or link the shared "
      "libraries with -DDQLITE_SHARED_LIBS=ON")
  endif()
endfunction()

# The thread sanitizer is told to ignore what libuv.so does with descriptors (tests/raft/node/thread_sanitizer.cc).
if(DQLITE_SHARED_LIBS OR DQLITE_SANITIZE)
  target_link_libraries(uv INTERFACE PkgConfig::LIBUV)
  target_link_libraries(lz4 INTERFACE PkgConfig::LZ4)
  target_link_libraries(expat INTERFACE PkgConfig::EXPAT)
  target_link_libraries(openssl INTERFACE PkgConfig::OPENSSL)
  set_source_files_properties(${CMAKE_SOURCE_DIR}/raft/tls/openssl.cc PROPERTIES COMPILE_DEFINITIONS DQLITE_SHARED_LIBS)
else()
  dqlite_find_archive(SSL_ARCHIVE OPENSSL libssl.a)
  dqlite_find_archive(CRYPTO_ARCHIVE OPENSSL libcrypto.a)
  target_include_directories(openssl INTERFACE ${OPENSSL_INCLUDE_DIRS})
  target_link_libraries(openssl INTERFACE ${SSL_ARCHIVE} ${CRYPTO_ARCHIVE} Threads::Threads ${CMAKE_DL_LIBS})

  dqlite_find_archive(LZ4_ARCHIVE LZ4 liblz4.a)
  target_include_directories(lz4 INTERFACE ${LZ4_INCLUDE_DIRS})
  target_link_libraries(lz4 INTERFACE ${LZ4_ARCHIVE})

  dqlite_find_archive(EXPAT_ARCHIVE EXPAT libexpat.a)
  target_include_directories(expat INTERFACE ${EXPAT_INCLUDE_DIRS})
  target_link_libraries(expat INTERFACE ${EXPAT_ARCHIVE})

  dqlite_find_archive(UV_ARCHIVE LIBUV libuv_a.a libuv.a)
  set(UV_HIDDEN ${CMAKE_BINARY_DIR}/libuv_hidden.a)
  execute_process(COMMAND ${CMAKE_OBJCOPY} --redefine-sym environ=dqlite_uv_environ --redefine-sym stderr=dqlite_uv_stderr
    --redefine-sym in6addr_any=dqlite_uv_in6addr_any ${UV_ARCHIVE} ${UV_HIDDEN} COMMAND_ERROR_IS_FATAL ANY)
  add_library(uv_symbols STATIC ${CMAKE_SOURCE_DIR}/packaging/static/libuv_symbols.cc)
  target_include_directories(uv INTERFACE ${LIBUV_INCLUDE_DIRS})
  target_link_libraries(uv INTERFACE ${UV_HIDDEN} uv_symbols Threads::Threads ${CMAKE_DL_LIBS})
endif()

# old_glibc.c compiles from glibc 2.35 on, and covers what was added up to 2.37. A build with another glibc needs that one.
include(CheckCSourceCompiles)
include(CMakeDependentOption)
check_c_source_compiles("#include <features.h>
#if __GLIBC_MINOR__ < 35 || __GLIBC_MINOR__ > 37 || !(defined __x86_64__ || defined __aarch64__)
#error
#endif
int main(void) { return 0; }" DQLITE_KNOWS_GLIBC)
cmake_dependent_option(DQLITE_OLD_GLIBC "Let the extension run from glibc 2.31 on" ON
  "DQLITE_KNOWS_GLIBC;NOT DQLITE_SHARED_LIBS;NOT DQLITE_SANITIZE" OFF)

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
