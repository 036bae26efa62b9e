#include "vfs/sqlite/lock_mark.h"

#include <fcntl.h>

#include <cerrno>
#include <system_error>

#include "codec/base/fork.h"
#include "codec/base/io/lock_range.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"

namespace dqlite::vfs {
namespace {

// Locks on the bytes below have other meanings.
constexpr uint64_t kFirstMarkByte = 1024;

std::string marked_path(const std::string& directory) {
  return base::node_file_in(directory, base::kGenerationFile);
}

int open_marked_file(const std::string& directory) {
  return base::open_file(marked_path(directory), O_RDONLY | O_NOFOLLOW);
}

struct flock byte_of_mark(int type, uint64_t number) {
  return base::lock_range(type, static_cast<off_t>(kFirstMarkByte + (number >> 2)),
                          1);  // an offset is signed
}

}  // namespace

std::optional<bool> LockMark::is_set(const std::string& directory, uint64_t number) {
  const int descriptor = open_marked_file(directory);
  if (descriptor < 0) return std::nullopt;

  struct flock range = byte_of_mark(F_WRLCK, number);
  const bool is_known = ::fcntl(descriptor, F_OFD_GETLK, &range) == 0;
  base::close_file(descriptor);
  if (!is_known) return std::nullopt;
  return range.l_type != F_UNLCK;
}

Status LockMark::set(const std::string& directory, uint64_t number) {
  if (file_) return Status::ok();

  const base::NoFork no_fork;  // a child with this descriptor would keep the mark
  const int descriptor = open_marked_file(directory);
  if (descriptor < 0 && errno == ENOENT) return Status::ok();  // `is_set` cannot tell then
  if (descriptor < 0) {
    const std::string cause = std::generic_category().message(errno);
    return {Code::kRefused, formatted("cannot open {}: {}", marked_path(directory), cause)};
  }
  file_.emplace(descriptor);

  // On a file system that refuses this, `is_set` cannot tell either.
  struct flock range = byte_of_mark(F_RDLCK, number);
  (void)::fcntl(descriptor, F_OFD_SETLK, &range);
  return Status::ok();
}

LockMark::~LockMark() {
  if (!file_ || !file_->is_ours()) return;

  // A child that was just forked may not have closed its copy of the descriptor yet.
  struct flock all = base::lock_range(F_UNLCK, 0, 0);
  (void)::fcntl(file_->number(), F_OFD_SETLK, &all);
}

}  // namespace dqlite::vfs
