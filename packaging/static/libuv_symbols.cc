// Three variables of the C library, under names that libuv inside a shared library can use.
//
// The archive that distributions have of libuv is made for programs: its objects name these variables directly, which the
// linker refuses in a shared library. libraries.cmake renames them in a copy of the archive.
#include <netinet/in.h>
#include <unistd.h>

#include <cstdio>

extern "C" {
char** dqlite_uv_environ = nullptr;     // used by uv_os_environ and uv_spawn
std::FILE* dqlite_uv_stderr = nullptr;  // used by uv_print_all_handles and before an abort
extern const in6_addr dqlite_uv_in6addr_any;
const in6_addr dqlite_uv_in6addr_any = IN6ADDR_ANY_INIT;
}

namespace {

__attribute__((constructor)) void set_symbols() {
  dqlite_uv_environ = environ;
  dqlite_uv_stderr = stderr;
}

}  // namespace
