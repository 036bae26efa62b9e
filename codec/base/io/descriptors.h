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

// A reserve of file descriptors, for what a node must open while its process has used up its own
// (RLIMIT_NOFILE).
//
// One of them is closed to make room for the new file. The next file that a node closes refills the reserve,
// in one step, so that no other application thread can take the descriptor in between. So a log segment, a
// checkpoint's journal or a record is not refused because many requests came at once. When the reserve is
// used up, too, opening fails as ever, and the caller waits as it does for a full disk. Any thread may call
// these functions; they take no lock.

// Makes room for one more descriptor, if errno says that there is none. Returns false if errno says something
// else, or if the reserve is empty. Keeps errno.
bool give_from_reserve();

// `open` returns a descriptor, or -1 with errno. It is called again for each descriptor that the reserve
// gives.
template <typename Open>
int open_with_reserve(Open&& open) {
  int descriptor = open();
  while (descriptor < 0 && give_from_reserve()) descriptor = open();
  return descriptor;
}

// Closes the file, and keeps its descriptor if the reserve has a gap.
void close_file(int descriptor);

// Fills the reserve, unless the application has few descriptors left itself.
void fill_reserve();

// True if the process could open that many more files at this moment.
bool can_open(int count);

// In a forked child: closes the inherited reserve. The parent keeps its own.
void close_reserve_after_fork();

}  // namespace dqlite::base
