// The table of all descriptors that the library holds in an application's process [G43].
//
// A daemon may close all descriptors, and then gets their numbers again for its own files. That is called a loss here, and each
// loss begins a new epoch. The library then must not read, write or close those numbers. So each of its descriptors passes
// through `keep_descriptor` when it is created, and through `close_descriptor` at its end.
//
// - Descriptors are moved to high numbers. The application gets those last, and select() cannot use them anyway.
// - The lowest of them is a pipe without another purpose, the sentinel. While it is open, so are those above it. A descriptor
//   that had to stay below the sentinel is compared with its inode before each use.
// - The number of a lost descriptor is not used again until its owner has closed it. Otherwise a node that has not stopped yet
//   could write into another file of the library.
//
// The table is empty until `watch_descriptors` is called, which the programs never do. A descriptor that is not in the table
// counts as open. Any thread. Takes no lock and allocates nothing, so a forked child may call these functions too.
#pragma once

#include <cstdint>

namespace dqlite::base {

// Opens the sentinel unless it is open, and returns the epoch. Must be called by a thread of the application, because another
// thread might open the sentinel behind a loop that is still closing descriptors.
uint32_t watch_descriptors();
// Checks the sentinel with one system call, and returns the epoch. Keeps errno.
uint32_t descriptor_epoch();
// Returns the epoch without a check.
uint32_t known_descriptor_epoch();

// Returns the lowest number that descriptors are moved to, if RLIMIT_NOFILE is `limit`.
int first_high_descriptor(uint64_t limit);

// kInPlace is for a database file, because a move closes a descriptor, and that releases the application's locks on the file
// [V-C6]. Such a descriptor is only moved away from a standard stream and from a lost number.
enum class Placement : uint8_t { kHigh, kInPlace };

// Enters a new descriptor, and returns its new number, which is close-on-exec. It stays where it is if no high number is free.
// `epoch` was read before the descriptor was created. After a loss since then, the result is -1 with EBADF. Passes a failed open on,
// with its errno.
int keep_descriptor(int descriptor, uint32_t epoch, Placement placement = Placement::kHigh);

// Calls `open`, which returns a descriptor or -1 with errno, and keeps the result.
template <typename Open>
int open_descriptor(Open&& open, Placement placement = Placement::kHigh) {
  const uint32_t epoch = descriptor_epoch();
  return keep_descriptor(open(), epoch, placement);
}

// These three behave as socket(), as socketpair() for a Unix stream, and as pipe2(), with close-on-exec.
int open_socket(int family, int type, int protocol = 0);
int open_socket_pair(int flags, int* ends);
int open_pipe(int flags, int* ends);
// Behaves as accept(). The new socket does not block.
int accept_socket(int listener);

// True if a descriptor is in the table, and below the sentinel.
bool is_low_descriptor(int descriptor);
// Moves such a descriptor as `keep_descriptor` does.
int raise_descriptor(int descriptor);

// Removes a descriptor from the table. Returns true if its number still belongs to it, so that the caller must close it.
bool release_descriptor(int descriptor);
// Closes a descriptor unless its number may be the application's by now. Keeps errno.
void close_descriptor(int descriptor);

// These two return `descriptor`, or else -1, with which every system call fails with EBADF. They keep errno.
// The first one knows only the losses that were noticed, and usually makes no system call.
int readable_descriptor(int descriptor);
// The second one is for every call that changes something. It also fails unless `may_change_files`.
int writable_descriptor(int descriptor);

// Counts the node directories that this process has locked. A loss releases those locks, and another process may then run the
// nodes. So no file may be changed, and no directory locked, until all nodes of the earlier epoch have stopped.
// `add_locked_directory` returns false with EBADF during that time.
bool add_locked_directory();
void remove_locked_directory();
void forget_locked_directories_after_fork();
// Checks the sentinel. Returns false with EBADF during that time.
bool may_change_files();

// The cause and the remedy of such a failure, for messages.
constexpr const char* kLostDescriptorsText =
    "the program has closed the node's file descriptors; open the database again";

}  // namespace dqlite::base
