// The directory of a node with its subdirectories, as a file system. All files of the databases are accessed through it.
//
// - No name leaves the directory. A call that opens or changes a file in a subdirectory returns kRefused if the way there
//   leads through a symbolic link, a file, or the directory of another node. The check and the call are two steps: this
//   guards against names, and not against a local user who may write the directory.
// - Creating a database file, or renaming a file, creates the subdirectories that are missing. Each gets the mode that it
//   had last or that `expect_modes` has named, or else that of its parent without write permission for others.
//   DatabaseFile makes them durable.
//
// All other paths are passed on unchanged. Any thread; calls block on the disk.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// Creates or removes the marker files of codec/base/io/database_path.h, durably.
Status mark_subdirectories(Files& files, const std::string& directory, bool are_included);

class DirectoryTree final : public Files {
 public:
  using Modes = std::vector<uint32_t>;  // of the subdirectories in a name, the outermost first

  DirectoryTree(Files& below, const std::string& directory) : below_(below), prefix_(directory + "/") {}

  // Returns kRefused if the file of the database cannot be reached within the directory.
  Status check_name(const std::string& name) { return check(prefix_ + name); }
  // Returns the modes of the subdirectories in the name, as far as they exist.
  Result<Modes> modes_of(const std::string& name) { return examine(subdirectories_of(prefix_ + name)); }
  void expect_modes(const std::string& name, const Modes& modes);
  // Called after a drop. If the node has deleted the file, removes the subdirectories that this left empty. Best effort.
  void forget(const std::string& name, bool has_deleted_file);

  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override;
  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override;
  Result<std::shared_ptr<DataFile>> create_new(const std::string& path) override;
  Status copy_owner(const std::string& from, const std::string& to) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status rename_new(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove(const std::string& path) override;
  // Ok for a subdirectory that is gone, just as the removal of a file that is gone.
  Status sync_directory(const std::string& path) override;

  Result<std::shared_ptr<DataFile>> create_private(const std::string& path) override {
    return below_.create_private(path);
  }
  bool is_forbidden(const std::string& path) override { return below_.is_forbidden(path); }
  Result<bool> exists(const std::string& path) override { return below_.exists(path); }
  Result<FileInfo> path_info(const std::string& path) override { return below_.path_info(path); }
  Result<uint32_t> mode_at(const std::string& path) override { return below_.mode_at(path); }
  Result<std::vector<std::string>> list(const std::string& directory) override {
    return below_.list(directory);
  }
  Result<uint64_t> free_bytes(const std::string& path) override { return below_.free_bytes(path); }
  bool may_compress(const std::string& path) override { return below_.may_compress(path); }
  Status make_directory(const std::string& path) override { return below_.make_directory(path); }
  Status make_subdirectory(const std::string& path, uint32_t mode) override {
    return below_.make_subdirectory(path, mode);
  }
  Status remove_directory(const std::string& path) override { return below_.remove_directory(path); }
  void close_after_fork() override { below_.close_after_fork(); }

 private:
  using Paths = std::vector<std::string>;

  [[nodiscard]] Paths subdirectories_of(const std::string& path) const;
  Result<Modes> examine(const Paths& subdirectories);
  Status check(const std::string& path) { return examine(subdirectories_of(path)).status(); }
  Status make_subdirectories(const std::string& path);
  Status prepare_rename(const std::string& from, const std::string& to);

  Files& below_;
  const std::string prefix_;
  Mutex mutex_;
  std::map<std::string, uint32_t> modes_ DQLITE_GUARDED_BY(mutex_);  // by the path of a subdirectory
};

}  // namespace dqlite::vfs
