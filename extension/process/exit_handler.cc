#include "extension/process/exit_handler.h"

#include <unistd.h>

#include <atomic>
#include <cstdlib>

#include "codec/base/clock.h"
#include "codec/base/event_log.h"
#include "extension/process/node_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

constexpr std::chrono::milliseconds kLastLinesTime{250};

std::atomic<pid_t> owner{0};  // the process that has the nodes: a child inherits the exit handler

void at_exit() {
  try {
    if (::getpid() != owner) return;
    vfs::end_log();
    node_registry().stop_all(Clock::now() + kExitTime);
    base::flush_events(Clock::now() + kLastLinesTime, true);
  } catch (...) {
    // Memory has run out: the process exits as if it was killed, and loses nothing.
  }
}

}  // namespace

void install_exit_handler() {
  // If this fails, exit() runs without the handler: like a kill, which loses nothing.
  if (owner.exchange(::getpid()) == 0) std::atexit(at_exit);
}

}  // namespace dqlite::extension
