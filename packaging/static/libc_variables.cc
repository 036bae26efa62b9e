// Three variables of the C library, under names that an archive inside a shared library can use.
//
// Distributions compile some archives for programs, such as libuv's and expat's. Their objects name these variables directly,
// which the linker refuses in a shared library. libraries.cmake renames them in a copy of the archive.
#include <netinet/in.h>
#include <unistd.h>

#include <cstdio>

extern "C" {
char** dqlite_libc_environ = nullptr;     // used by uv_os_environ and uv_spawn
std::FILE* dqlite_libc_stderr = nullptr;  // used for debugging output, and before an abort
extern const in6_addr dqlite_libc_in6addr_any;
const in6_addr dqlite_libc_in6addr_any = IN6ADDR_ANY_INIT;
}

namespace {

__attribute__((constructor)) void set_symbols() {
  dqlite_libc_environ = environ;
  dqlite_libc_stderr = stderr;
}

}  // namespace
