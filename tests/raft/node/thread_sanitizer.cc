// libuv closes descriptors with a system call that ThreadSanitizer does not see. If the number is used again
// for another file, that looks like a race with the old file's owner: libuv, or the listener that accepted
// it.
#include "tests/lib/sanitizers.h"

#if defined(DQLITE_THREAD_SANITIZER)
extern "C" const char* __tsan_default_suppressions();
extern "C" const char* __tsan_default_suppressions() {
  return "called_from_lib:libuv.so\nrace:dqlite::raft::net::Listener::accept_all\n";
}
#endif
