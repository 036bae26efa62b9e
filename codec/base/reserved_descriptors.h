// A reserve of file descriptors, for what a node must open while its process has used up its own
// (RLIMIT_NOFILE).
//
// One of them is closed to make room for the new file. The next file that a node closes refills the reserve,
// in one step, so that no other application thread can take the descriptor in between. So a log segment, a
// checkpoint's journal or a record is not refused because many requests came at once. When the reserve is
// used up, too, opening fails as ever, and the caller waits as it does for a full disk. Any thread may call
// these functions; they take no lock.
#pragma once

namespace dqlite::base {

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

// Moves a new descriptor away from 0, 1 and 2. A daemon closes those, and what it then prints would end up in the
// file. Passes a failed open on, with its errno.
int above_standard_streams(int descriptor);

// Closes the file, and keeps its descriptor if the reserve has a gap.
void close_file(int descriptor);

// Fills the reserve, unless the application has few descriptors left itself.
void fill_reserve();

// True if the process could open that many more files at this moment.
bool can_open(int count);

// In a forked child: closes the inherited reserve. The parent keeps its own.
void close_reserve_after_fork();

}  // namespace dqlite::base
