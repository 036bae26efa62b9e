// Settings of ThreadSanitizer for this test program.
#include "tests/lib/sanitizers.h"

#if defined(DQLITE_THREAD_SANITIZER)
// The first two are explained in tests/raft/node/thread_sanitizer.cc. NoFork is the read side of a lock whose
// readers pass a waiting writer, so it forms no cycle with a mutex. A forked child constructs a new registry over
// the inherited one, and the sanitizer does not know that the threads which used it do not exist in the child.
extern "C" const char* __tsan_default_suppressions();
extern "C" const char* __tsan_default_suppressions() {
  return "called_from_lib:libuv.so\nrace:dqlite::raft::net::Listener::accept_all\n"
         "deadlock:dqlite::base::NoFork::NoFork\nrace:construct_at<dqlite::extension::NodeRegistry>\n";
}

// The registry never destroys a node that has stopped, so its threads exit without being joined.
extern "C" const char* __tsan_default_options();
extern "C" const char* __tsan_default_options() {
  return "report_thread_leaks=0";
}
#endif
