#include "vfs/sqlite/open_mark.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdint>

#include "codec/base/fork.h"
#include "codec/base/io/lock_range.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/checksum.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {
namespace {

std::string marks_path(const std::string& directory) {
  return base::node_file_in(directory, "open");
}

// If two names share a byte, a deleted file may be restored without need, but none is dropped by mistake.
off_t mark_offset(const std::string& name) {
  return static_cast<off_t>(codec::checksum(as_bytes(name)) >> 2);
}

std::string note_path_of(const base::Path& database) {
  return marks_path(database.directory) + "-" + std::to_string(mark_offset(database.name));
}

}  // namespace

Status OpenMark::enable(const std::string& directory, bool is_enabled) {
  const std::string path = marks_path(directory);
  return is_enabled ? posix_files().open(path, true).status() : posix_files().remove(path);
}

bool OpenMark::is_enabled(const std::string& directory) {
  return base::inode_at(marks_path(directory)) != 0;
}

// The lock is tested first, because a connection leaves its note before it unlocks.
bool OpenMark::is_set(const base::Path& database) {
  struct flock range = base::lock_range(F_WRLCK, mark_offset(database.name), 1);
  const int marks = base::open_file(marks_path(database.directory), O_RDONLY | O_NOFOLLOW);
  if (marks < 0) return true;
  const bool is_locked = ::fcntl(marks, F_OFD_GETLK, &range) != 0 || range.l_type != F_UNLCK;
  base::close_file(marks);
  return is_locked || base::inode_at(note_path_of(database)) != 0;
}

void OpenMark::clear(const base::Path& database) {
  base::remove_file(note_path_of(database));
}

OpenMark::OpenMark(const base::Path& database) {
  if (!is_enabled(database.directory)) return;
  database_path_ = database.directory + "/" + database.name;
  note_path_ = note_path_of(database);
  const base::NoFork no_fork;  // a child with this descriptor would keep the lock alive
  const int marks = base::open_file(marks_path(database.directory), O_RDONLY | O_NOFOLLOW);
  if (marks < 0) return;
  file_.emplace(marks);
  struct flock range = base::lock_range(F_RDLCK, mark_offset(database.name), 1);
  (void)::fcntl(marks, F_OFD_SETLK, &range);
}

OpenMark::~OpenMark() {
  if (!file_ || !file_->is_ours()) return;
  if (::access(database_path_.c_str(), F_OK) != 0) {
    const base::TrustedName name(note_path_);
    const int note = name ? ::openat(name.directory(), name.name(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                     S_IRUSR | S_IWUSR)
                          : -1;
    if (note >= 0) ::close(note);
  }
  // A child that was just forked may not have closed its copy of the descriptor yet.
  struct flock all = base::lock_range(F_UNLCK, 0, 0);
  (void)::fcntl(file_->number(), F_OFD_SETLK, &all);
}

}  // namespace dqlite::vfs
