// Which stored version each file on this machine had last. It is a plain SQLite file, and losing any of it is safe: files are
// then read again, or moved aside instead of being deleted. One thread.
#pragma once

#include <optional>
#include <string>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

struct AppliedVersion {
  uint64_t digest = 0;
  // That of the file when it had this content on the disk. 0 if the content must be read, as after the program has written it.
  uint64_t signature = 0;

  bool operator==(const AppliedVersion&) const = default;
};

class AppliedState {
 public:
  // Replaces a corrupt file or a link.
  static Result<AppliedState> open(const std::string& path);

  [[nodiscard]] SqlDatabase& database() { return database_; }
  Result<Position> position();
  Status set_position(const Position& position);

  // The start of the last comparison of all files. 0 if the next one must read all extended attributes: because there was none, because
  // an ACL names somebody whom this machine does not know, or because version 0.30.0, which ignores them, has set the position since.
  Result<int64_t> compared_ns();
  Status set_compared_ns(int64_t time_ns);

  Result<std::optional<AppliedVersion>> find(const std::string& key);
  Status set(const std::string& key, const std::optional<AppliedVersion>& version);
  // In the order of the keys.
  Status list(const std::function<void(const std::string&, const AppliedVersion&)>& take);
  Status forget_files() { return database_.run("DELETE FROM file"); }

  // True from the first change of an update until all files have their stored versions. Files may be missing meanwhile.
  Result<bool> has_unfinished_update();
  Status set_unfinished_update(bool is_unfinished);

  // Returns ChoiceEvidence::base for a file that was moved aside with this content. That is 0 without a record.
  Result<uint64_t> base_of_aside(const std::string& key, uint64_t digest);
  Status set_base_of_aside(const std::string& key, uint64_t digest, uint64_t base);
  Status forget_aside() { return database_.run("DELETE FROM aside"); }

  // dqlite-ctl learns the launcher's options from this, also while neither the launcher nor its node runs.
  Result<std::optional<Tree::Description>> tree_description();
  Status set_tree_description(const Tree::Description& description);

  // Remembers the mount points. Fails if a selected directory was one before, and is none now.
  Status check_mounts(const Tree& tree);
  Result<bool> was_mount_point(const std::string& path);
  // Lets the messages of a copy name the original file.
  void set_shown_path(std::string path) { path_ = std::move(path); }

 private:
  AppliedState(SqlDatabase database, std::string path)
      : database_(std::move(database)), path_(std::move(path)) {}

  static Result<AppliedState> open_once(const std::string& path);

  SqlDatabase database_;
  std::string path_;
};

}  // namespace dqlite::launcher::files
