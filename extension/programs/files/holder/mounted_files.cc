#include "extension/programs/files/holder/mounted_files.h"

#include <utility>

#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

Status MountedFiles::begin(ChangeWatch& watch, const Marks& stored) {
  for (const auto& [key, mount] : tree_.unstored_mounts()) {
    if (!mount.is_file) continue;

    if (const auto mark = stored.find(key); mark != stored.end()) {
      add_mark(key);
      if (mark->second.cause == Cause::kMountedFile) marks_.at(key).detail = mark->second.detail;
    }

    // A device or a socket has no content to lose.
    const std::optional<Tree::Found> found = mount.is_read_only ? std::nullopt : tree_.find(key);
    if (found && S_ISREG(found->info.st_mode)) DQLITE_TRY(watch.watch_first_write(key));
  }
  return Status::ok();
}

// A commit may be in the WAL only, whereas a mere reader writes the -shm file. The node's key is never stored anyway.
bool MountedFiles::note_write(const std::string& key) {
  const std::string* file = tree_.is_mounted_file(key) ? &key : tree_.unstored_mount_of(key);
  if (file == nullptr || tree_.unstored_mounts().at(*file).is_read_only) return false;
  if (key.ends_with("-shm") || tree_.secrets().contains(key)) return false;

  return add_mark(*file);
}

// The detail is the start of the last run in which the file was written. `has_marked_file` reads it.
bool MountedFiles::add_mark(const std::string& key) {
  const codec::UnprotectedPath mark{tree_.path_of(key), Cause::kMountedFile, std::to_string(began_ns_)};
  return std::exchange(marks_[key], mark) != mark;
}

bool MountedFiles::find_writes() {
  const Marks former = marks_;
  for (const auto& [key, mount] : tree_.unstored_mounts()) {
    if (mount.is_read_only) continue;

    for (const std::string& member : database_files_of(key)) {
      const std::optional<Tree::Found> found = tree_.find(member);
      if (found && S_ISREG(found->info.st_mode) && ctime_ns_of(found->info) >= began_ns_) note_write(member);
    }
  }
  return marks_ != former;
}

}  // namespace dqlite::launcher::files
