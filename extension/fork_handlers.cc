#include "extension/fork_handlers.h"

#include <pthread.h>

#include <atomic>

#include "codec/base/fork.h"
#include "vfs/link/held_descriptor.h"
#include "vfs/sqlite/connection_registry.h"

namespace dqlite::extension {
namespace {

void prepare_fork() {
  base::begin_fork();
  vfs::ConnectionRegistry::before_fork();
}

void resume_parent() {
  vfs::ConnectionRegistry::after_fork_in_parent();
  base::end_fork_in_parent();
}

void begin_child() {
  vfs::ConnectionRegistry::after_fork_in_child();
  vfs::HeldDescriptor::close_all_after_fork();
  base::end_fork_in_child();
}

}  // namespace

void install_fork_handlers() {
  static std::atomic<bool> are_installed{false};
  if (!are_installed.exchange(true)) pthread_atfork(prepare_fork, resume_parent, begin_child);
}

}  // namespace dqlite::extension
