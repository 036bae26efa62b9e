// A list of the descriptors that a node holds, so that a forked child can close them.
//
// A child inherits sockets, the listening port, the epoll set and files, and keeps them alive after the
// parent died [B6]. It cannot ask their owners: an ordinary list may be in the middle of a change at the
// moment of the fork, under a lock that nobody will ever release. So this list is lock-free: it only grows,
// and its empty slots are used again. `close_all` is called in the child alone, the rest by any thread.
#pragma once

#include <atomic>
#include <cstdint>

namespace dqlite::base {

class Descriptors {
 public:
  class Slot {
   public:
    // Negative after `close_all`, and while the slot is empty.
    [[nodiscard]] int descriptor() const { return descriptor_.load(std::memory_order_relaxed); }
    [[nodiscard]] bool is_closed_by_fork() const { return descriptor() == kClosedByFork; }

   private:
    friend class Descriptors;
    std::atomic<int> descriptor_{kEmpty};
    std::atomic<uint64_t> inode_{0};
    Slot* next_ = nullptr;
  };

  Descriptors() = default;
  ~Descriptors();
  Descriptors(const Descriptors&) = delete;
  Descriptors& operator=(const Descriptors&) = delete;

  // With an `inode`, the child leaves the descriptor open if it has become another file's [G43].
  Slot& add(int descriptor, uint64_t inode = 0);
  // Must be called before the descriptor is closed: after that its number may be another file's.
  static void remove(Slot& slot);
  void remove(int descriptor);
  void close_all();

 private:
  static constexpr int kEmpty = -1;
  static constexpr int kClosedByFork = -2;

  std::atomic<Slot*> slots_{nullptr};
};

}  // namespace dqlite::base
