// What code needs to keep working in a forked child [B6, G17, G19].
//
// A child has one thread, and a copy of every mutex and container in whatever state another thread had it. So
// it uses none of its parent's objects, and does not destroy them either. extension/server/process/process_handlers.h calls the
// three functions around fork(); any thread may use the classes.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

namespace dqlite::base {

// Waits until no thread has a NoFork, and keeps new ones waiting.
void begin_fork();
void end_fork_in_parent();
void end_fork_in_child();

// The number of forks between the process that loaded the library and this one.
inline std::atomic<uint32_t> fork_generation{0};

// Makes fork() on other threads wait while it exists, as from the creation of a descriptor until it is listed
// for the child to close. May be nested. Its owner must wait for no thread of the application. Keeps errno.
class NoFork {
 public:
  NoFork();
  ~NoFork();
  NoFork(const NoFork&) = delete;
  NoFork& operator=(const NoFork&) = delete;
};

// A static object of which each process has its own, made at its first use. It is never destroyed, since
// threads may use it while the process exits. Unlike a function's static it has no lock that a child could
// inherit.
template <typename T>
class ProcessLocal {
 public:
  T& get() {
    Instance* found = instance_.load(std::memory_order_acquire);
    const bool is_own =
        found != nullptr && found->generation == fork_generation.load(std::memory_order_relaxed);
    return is_own ? found->value : replace(found);
  }

 private:
  struct Instance {
    T value{};
    uint32_t generation = fork_generation.load();
  };

  T& replace(Instance* found) {
    auto made = std::make_unique<Instance>();
    return instance_.compare_exchange_strong(found, made.get()) ? made.release()->value : found->value;
  }

  std::atomic<Instance*> instance_{nullptr};
};

}  // namespace dqlite::base
