#include "vfs/file/directory_tree.h"

#include <sys/stat.h>

#include <algorithm>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kSubdirectoryBits = S_ISGID | S_ISVTX | S_IRWXU | S_IRWXG | S_IRWXO;

Status refuse_link(const std::string& path) {
  return {
      Code::kRefused,
      path + " is a symbolic link, which a node does not follow; remove it, or put its target in its place"};
}

Status refuse_other_node(const std::string& path) {
  return {Code::kRefused,
          path + " has a node of its own; stop that node, and move " + path + "/dqlite-node away"};
}

}  // namespace

Status mark_subdirectories(Files& files, const std::string& directory, bool are_included) {
  bool has_changed = false;
  for (const char* marker : base::kSubdirectoryMarkers) {
    const std::string path = directory + marker;
    DQLITE_TRY_VALUE(const bool exists, files.exists(path));
    if (exists == are_included) continue;
    DQLITE_TRY(are_included ? files.open(path, true).status() : files.remove(path));
    has_changed = true;
  }
  return has_changed ? files.sync_directory(base::node_directory_in(directory)) : Status::ok();
}

DirectoryTree::Paths DirectoryTree::subdirectories_of(const std::string& path) const {
  Paths found;
  const std::string own = std::string(base::kNodeDirectoryName) + "/";
  if (!path.starts_with(prefix_) || path.compare(prefix_.size(), own.size(), own) == 0) return found;
  for (size_t slash = path.find('/', prefix_.size()); slash != path.npos; slash = path.find('/', slash + 1))
    found.push_back(path.substr(0, slash));
  return found;
}

Result<DirectoryTree::Modes> DirectoryTree::examine(const Paths& subdirectories) {
  Modes modes;
  for (const std::string& path : subdirectories) {
    const Result<uint32_t> mode = below_.mode_at(path);
    if (mode.status().code() == Code::kNotFound) break;
    DQLITE_TRY(mode);
    if (S_ISLNK(*mode)) return refuse_link(path);
    if (!S_ISDIR(*mode))
      return Status(Code::kRefused, path + " is a file, but must be a directory; move that file away");
    DQLITE_TRY_VALUE(const bool is_other_node, below_.exists(base::node_directory_in(path)));
    if (is_other_node) return refuse_other_node(path);
    modes.push_back(*mode & kSubdirectoryBits);
    const MutexLock lock(mutex_);
    modes_[path] = modes.back();
  }
  return modes;
}

void DirectoryTree::expect_modes(const std::string& name, const Modes& modes) {
  const Paths subdirectories = subdirectories_of(prefix_ + name);
  const MutexLock lock(mutex_);
  for (size_t i = 0; i < std::min(subdirectories.size(), modes.size()); i++)
    modes_[subdirectories[i]] = modes[i];
}

Status DirectoryTree::make_subdirectories(const std::string& path) {
  const Paths subdirectories = subdirectories_of(path);
  DQLITE_TRY_VALUE(const Modes existing, examine(subdirectories));
  if (existing.size() == subdirectories.size()) return Status::ok();
  DQLITE_TRY_VALUE(uint32_t mode,
                   below_.mode_at(base::split_path(subdirectories[existing.size()]).directory));
  for (size_t i = existing.size(); i < subdirectories.size(); i++) {
    mode &= ~uint32_t{S_ISVTX | S_IWOTH};
    if (const MutexLock lock(mutex_); modes_.contains(subdirectories[i])) mode = modes_[subdirectories[i]];
    DQLITE_TRY(below_.make_subdirectory(subdirectories[i], (mode & kSubdirectoryBits) | S_IRWXU));
  }
  return Status::ok();
}

// A program that has deleted the file itself may be about to remove the subdirectory, or to use it again.
void DirectoryTree::forget(const std::string& name, bool has_deleted_file) {
  const bool removes = has_deleted_file && check_name(name);
  for (Paths left = subdirectories_of(prefix_ + name); !left.empty(); left.pop_back()) {
    if (removes) (void)below_.remove_directory(left.back());
    if (below_.mode_at(left.back())) return;
    const MutexLock lock(mutex_);
    modes_.erase(left.back());
  }
}

Result<std::shared_ptr<DataFile>> DirectoryTree::open_database(const std::string& path, bool create) {
  if (!subdirectories_of(path).empty()) {
    DQLITE_TRY(create ? make_subdirectories(path) : check(path));
    if (const Result<uint32_t> mode = below_.mode_at(path); mode && S_ISLNK(*mode)) return refuse_link(path);
  }
  return below_.open_database(path, create);
}

Result<std::shared_ptr<DataFile>> DirectoryTree::open(const std::string& path, bool create) {
  DQLITE_TRY(check(path));
  return below_.open(path, create);
}

Result<std::shared_ptr<DataFile>> DirectoryTree::create_new(const std::string& path) {
  DQLITE_TRY(check(path));
  return below_.create_new(path);
}

Status DirectoryTree::copy_owner(const std::string& from, const std::string& to) {
  DQLITE_TRY(check(to));
  return below_.copy_owner(from, to);
}

Status DirectoryTree::prepare_rename(const std::string& from, const std::string& to) {
  DQLITE_TRY(check(from));
  return subdirectories_of(from) == subdirectories_of(to) ? Status::ok() : make_subdirectories(to);
}

Status DirectoryTree::rename(const std::string& from, const std::string& to) {
  DQLITE_TRY(prepare_rename(from, to));
  return below_.rename(from, to);
}

Status DirectoryTree::rename_new(const std::string& from, const std::string& to) {
  DQLITE_TRY(prepare_rename(from, to));
  return below_.rename_new(from, to);
}

Status DirectoryTree::link(const std::string& from, const std::string& to) {
  DQLITE_TRY(prepare_rename(from, to));
  return below_.link(from, to);
}

Status DirectoryTree::remove(const std::string& path) {
  DQLITE_TRY(check(path));
  return below_.remove(path);
}

Status DirectoryTree::sync_directory(const std::string& path) {
  Status synced = below_.sync_directory(path);
  if (synced || subdirectories_of(path + "/").empty()) return synced;
  const bool is_gone =
      synced.code() == Code::kNotFound || (synced.code() == Code::kRefused && !check(path + "/"));
  return is_gone ? Status::ok() : synced;
}

}  // namespace dqlite::vfs
