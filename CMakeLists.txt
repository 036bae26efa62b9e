cmake_minimum_required(VERSION 4.4)
project(dqlite VERSION 0.42.0 LANGUAGES C CXX)

# DQLITE_SANITIZE is empty, "address" (which includes undefined behaviour) or "thread".
set(DQLITE_SANITIZE "" CACHE STRING "Sanitizer build: address or thread")
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()

# Clang is for the sanitizers, and as part of zig for musl. The cross compiler of packaging/toolchain.sh may be one version older.
set(oldest_GNU 16)
set(oldest_Clang 20)
if(NOT CMAKE_CROSSCOMPILING AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS "${oldest_${CMAKE_CXX_COMPILER_ID}}")
  message(FATAL_ERROR "Cannot build with ${CMAKE_CXX_COMPILER} ${CMAKE_CXX_COMPILER_VERSION}: GCC 16 or later is needed; "
    "packaging/toolchain.sh installs it")
endif()

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and the scan would turn unity builds off
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_CXX_VISIBILITY_PRESET hidden)
set(CMAKE_VISIBILITY_INLINES_HIDDEN ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
# -g1 gives stack traces their line numbers.
set(CMAKE_C_FLAGS_RELEASE "-O2")
set(CMAKE_CXX_FLAGS_RELEASE "-O2")
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -g1")

add_compile_options(-Wall -Wextra -Wpedantic -Wshadow $<$<COMPILE_LANGUAGE:CXX>:-Wnon-virtual-dtor>
  $<$<COMPILE_LANGUAGE:CXX>:-Woverloaded-virtual>)
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wthread-safety> -Wno-c2y-extensions)  # every compiler has __COUNTER__
endif()
if(DQLITE_SANITIZE STREQUAL "address")
  add_compile_options(-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
  add_link_options(-fsanitize=address,undefined)
elseif(DQLITE_SANITIZE STREQUAL "thread")
  add_compile_options(-fsanitize=thread)
  add_link_options(-fsanitize=thread)
elseif(DQLITE_SANITIZE)
  message(FATAL_ERROR "DQLITE_SANITIZE is '${DQLITE_SANITIZE}': expected address, thread or nothing")
endif()

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
include(packaging/build_time.cmake)
# The calls of libuv that go to raft/net/libuv_calls.cc.
set(DQLITE_LIBUV_CALLS close epoll_create1 epoll_ctl epoll_pwait epoll_wait eventfd open pipe2 pthread_atfork read socket syscall write writev)
list(TRANSFORM DQLITE_LIBUV_CALLS REPLACE "^(.+)$" "\\1=dqlite_uv_\\1")
list(APPEND DQLITE_LIBUV_CALLS open64=dqlite_uv_open __open_2=dqlite_uv_open __open64_2=dqlite_uv_open)
include(packaging/static/libraries.cmake)  # the targets uv, lz4, expat, openssl and cxx_runtime
# xxHash is used as a header only (codec/checksum.cc). Before 0.8 its function returned other values.
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash>=0.8)
pkg_check_modules(SQLITE REQUIRED IMPORTED_TARGET sqlite3>=3.35)  # only tests link it

# dqlite_find_sources(VARIABLE PATH...): the C++ sources in these directories, without their subdirectories. A path may also be a source.
function(dqlite_find_sources variable)
  set(patterns ${ARGN})
  list(TRANSFORM patterns APPEND /*.cc REGEX "^[^.]*$")
  file(GLOB sources CONFIGURE_DEPENDS ${patterns})
  set(${variable} ${sources} PARENT_SCOPE)
endfunction()

# dqlite_module(NAME TYPE HOT PATH... [COLD PATH...] [LINK LIBRARY...]): a module as a STATIC or OBJECT library. It may include only the
# modules that it links, which tests/lib/layers.py checks.
#
# COLD has the code that does not run for each row or page, or spends its time in system calls. The quick build optimizes it less.
# tests/bench/counts.py notices if a commit becomes more expensive.
function(dqlite_module name type)
  cmake_parse_arguments(PARSE_ARGV 2 module "" "" "HOT;COLD;LINK")
  set(cold_sources "")
  if(module_COLD AND (DQLITE_QUICK_BUILD OR DQLITE_SANITIZE))
    dqlite_find_sources(sources ${module_HOT})
    dqlite_find_sources(cold_sources ${module_COLD})
  else()
    dqlite_find_sources(sources ${module_HOT} ${module_COLD})  # fewer units compile faster
  endif()

  add_library(${name} ${type} ${sources})
  target_include_directories(${name} PUBLIC ${CMAKE_SOURCE_DIR})
  target_link_libraries(${name} PUBLIC Threads::Threads ${module_LINK})
  dqlite_use_headers(${name} product_headers)
  if(NOT cold_sources)
    return()
  endif()
  # A target of their own, because sources with options of their own are left out of unity builds.
  add_library(${name}_cold OBJECT ${cold_sources})
  target_include_directories(${name}_cold PRIVATE $<TARGET_PROPERTY:${name},INCLUDE_DIRECTORIES>)
  target_compile_definitions(${name}_cold PRIVATE $<TARGET_PROPERTY:${name},COMPILE_DEFINITIONS>)
  target_link_libraries(${name}_cold PRIVATE Threads::Threads)
  dqlite_cold(${name}_cold)
  if(type STREQUAL "STATIC")
    target_sources(${name} PRIVATE $<TARGET_OBJECTS:${name}_cold>)
  else()
    target_sources(${name} INTERFACE $<TARGET_OBJECTS:${name}_cold>)
  endif()
endfunction()

dqlite_module(base STATIC HOT codec/base codec/base/text codec/base/threads codec/base/io codec/base/system codec/base/net codec/base/log)
dqlite_module(codec STATIC HOT codec codec/options codec/node LINK base lz4)
target_include_directories(codec PRIVATE ${XXHASH_INCLUDE_DIRS})
set_source_files_properties(codec/checksum_avx2.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  set_source_files_properties(codec/checksum_avx2.cc PROPERTIES COMPILE_OPTIONS -mavx2)
  target_compile_definitions(codec PRIVATE DQLITE_HAS_AVX2_FILE)
endif()
# dqlite-run links this part of raft too, for --forward.
dqlite_module(tls STATIC HOT raft/tls LINK codec openssl)
dqlite_module(raft STATIC
  HOT raft/core raft/log raft/loop raft/node raft/pipeline raft/reads
  COLD raft/bootstrap raft/locks raft/membership raft/net raft/recovery
  LINK tls uv)
target_compile_definitions(raft PRIVATE DQLITE_VERSION="${PROJECT_VERSION}")
dqlite_module(vfs STATIC
  HOT vfs/access vfs/commit vfs/database vfs/file vfs/lock vfs/options vfs/os vfs/pages vfs/sharing vfs/sqlite
  COLD vfs/link vfs/replica
  LINK codec)
target_include_directories(vfs PUBLIC ${SQLITE_INCLUDE_DIRS})

# The part of the extension that the programs link too. It depends on neither vfs nor raft.
dqlite_find_sources(support_sources extension/archive/settings extension/node/advice extension/node/report)
add_library(extension_support STATIC ${support_sources})
target_link_libraries(extension_support PUBLIC codec)
dqlite_cold(extension_support)

# The loadable library and test_extension link the same objects. Only the library replaces `new` and pthread_create, and only
# without a sanitizer.
dqlite_module(extension OBJECT
  HOT extension/archive/history extension/server/gateway
  COLD extension/dqlite.cc extension/application_sqlite.cc extension/sql extension/client extension/archive extension/archive/store
    extension/node extension/node/formation extension/node/health extension/node/import extension/node/start
    extension/server/admin extension/server/http extension/server/process extension/server/sharing
  LINK extension_support vfs raft expat)
target_compile_definitions(extension PRIVATE DQLITE_VERSION="${PROJECT_VERSION}")
# The linker keeps the first copy of each template, so the objects that are fully optimized come before the cold ones.
add_library(dqlite MODULE $<TARGET_OBJECTS:codec> $<TARGET_OBJECTS:vfs> $<TARGET_OBJECTS:raft> $<TARGET_OBJECTS:tls>)
target_link_libraries(dqlite PRIVATE extension cxx_runtime)
dqlite_runs_on_old_glibc(dqlite)
set_target_properties(dqlite PROPERTIES PREFIX "" SUFFIX ".so" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
target_link_options(dqlite PRIVATE
  -Wl,--version-script=${CMAKE_SOURCE_DIR}/extension/exports.map -Wl,--no-undefined -Wl,-z,nodelete
  -Wl,--gc-sections)
if(DQLITE_STATIC_RUNTIME)  # a shared libstdc++ would pass the blocks of this `new` to free()
  target_sources(dqlite PRIVATE extension/operator_new.cc)
endif()
if(NOT DQLITE_SANITIZE)
  target_sources(dqlite PRIVATE extension/small_footprint.cc)
  # gcc's reference to __cxa_pure_virtual is weak, and would be left to the host.
  target_link_options(dqlite PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wl,--undefined=__cxa_pure_virtual>)
  target_link_options(dqlite PRIVATE -Wl,-wrap,pthread_create)  # see extension/small_footprint.cc
else()
  target_link_options(dqlite PRIVATE -Wl,--undefined-version -Wl,--unresolved-symbols=ignore-all)
endif()

# The part of `dqlite-run --check` that runs in the library. libsqlite-quorum.a and the tests do not have it.
add_library(open_plan OBJECT extension/open_plan.cc)
target_link_libraries(open_plan PRIVATE vfs raft)
dqlite_cold(open_plan)
target_link_libraries(dqlite PRIVATE open_plan)

# `.load dqlite` finds the library by its name only in /usr/lib/<triplet>: in /usr/local/lib the loader expects names
# that begin with "lib".
if(CMAKE_INSTALL_PREFIX_INITIALIZED_TO_DEFAULT)
  set(CMAKE_INSTALL_PREFIX /usr CACHE PATH "Where `cmake --install` puts the extension" FORCE)
endif()
include(GNUInstallDirs)

add_subdirectory(extension/programs)

include(packaging/link/archive.cmake)
include(packaging/hardening.cmake)
dqlite_harden_targets(${CMAKE_SOURCE_DIR})
include(packaging/packages.cmake)

include(CTest)
if(BUILD_TESTING)
  add_subdirectory(tests)
endif()
