// Keeps the node's own directory open to exactly those users who may write every database of the node.
//
// The Raft log holds pages of all databases, and whoever reaches the socket beside it can write them. So owner,
// group and mode of the directory and its files follow the database files, as those of SQLite's -wal do. Only
// the directory's owner and root can change them; `warning` tells if that leaves the directory too open. Any
// thread; calls block on the disk.
//
// A store of --files (codec/file_store.h) contains files of any mode. So it follows the other databases as that directory does,
// and nobody else may read it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "codec/base/io/directory_owner.h"
#include "codec/base/io/file_access.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/bytes.h"
#include "vfs/commit/replicator.h"
#include "vfs/file/directory_tree.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {

class NodePermissions {
 public:
  NodePermissions(std::string directory, std::string node_directory)
      : directory_(std::move(directory)), node_directory_(std::move(node_directory)) {}

  // Called at the start of the node. From then on, `refresh` also follows the owner of the databases' directory.
  void start(bool has_databases);
  // Counts a database from the next `refresh` on.
  void remember(const std::string& name);
  // Counts a database at once. If the node has just created its file, that file gets the writers of the
  // others, who would otherwise be locked out.
  void follow(const std::string& name, bool is_new);
  // Gives a file that replaces a deleted database to the users of the node's directory, and to nobody else.
  void restore(const std::string& name) const;
  void forget(const std::string& name);
  // Follows changes of the database files. Without any, a directory that a group shares takes their place. Examines
  // at most `count` files, and the next call continues after them. Access is restricted at once, but extended only
  // when all files have been examined.
  static constexpr size_t kFilesPerSecond = 32;
  void refresh(size_t count = SIZE_MAX);
  [[nodiscard]] std::string warning();

 private:
  // Returns nothing if no file and no shared directory tells who the node's users are.
  [[nodiscard]] std::optional<base::Writers> users() const DQLITE_REQUIRES(mutex_);
  void hand_over(const base::Writers& successor) DQLITE_REQUIRES(mutex_);
  void follow_store(const std::string& name, bool is_new) DQLITE_REQUIRES(mutex_);
  // Returns a warning if a store stays readable by other users.
  std::string protect_stores(const base::Writers& writers) DQLITE_REQUIRES(mutex_);
  void apply(const base::Writers& writers) DQLITE_REQUIRES(mutex_);

  const std::string directory_;
  const std::string node_directory_;
  Mutex mutex_;                                            // held over disk calls
  std::set<std::string> names_ DQLITE_GUARDED_BY(mutex_);  // without the stores
  // Each store's permissions as `protect_stores` has left them.
  std::map<std::string, std::optional<Ownership>> stores_ DQLITE_GUARDED_BY(mutex_);
  std::optional<base::Writers> of_databases_ DQLITE_GUARDED_BY(mutex_);
  std::string last_examined_ DQLITE_GUARDED_BY(mutex_);  // empty between two passes over `names_`
  std::optional<base::Writers> of_examined_ DQLITE_GUARDED_BY(mutex_);
  std::optional<base::Writers> applied_ DQLITE_GUARDED_BY(mutex_);
  base::DirectoryOwner directory_owner_ DQLITE_GUARDED_BY(mutex_){directory_};
  Mutex warning_mutex_;
  std::string warning_ DQLITE_GUARDED_BY(warning_mutex_);
};

// Returns kRefused, with the remedy, if this process may not write the database, and kBusy if it may not use
// the node's directory: the process that has just created that directory is about to open it to others.
Status check_permissions(const std::string& database_path, const std::string& node_directory);

// True if this user owns the databases' directory but not the node's, which a running node may be about to change.
bool may_get_node(const std::string& directory, const std::string& node_directory);

// Gives the permissions of `node_directory` to those of its files that this process cannot read or write. Best effort:
// only the owner of a file can do that. A read-only directory is left as it is.
void restore_access(const std::string& node_directory);

// Keeps each copy of a database from being readable by more users than the file in which it was first written.
//
// The Raft log holds no file mode, so the leader is asked. A follower that writes a new database first tells
// the leader the mode of its file. Every other node asks for the leader's when it creates its copy, before that
// has a page. If the original is not readable by its group or by others, the copy gives that class nothing.
// Without an answer, only the copy's writers may read it.
//
// Question: u16 kCopyModeTag, u32 mode of the original (0777 if the asker only has a copy), text name.
// Answer: u32 mode. The question about an original, and each answer, end with a u32 mode for each subdirectory in the name.
// A node gives these to the subdirectories that it creates. If existing ones admit a class that those of the original keep
// out, the copy gives that class nothing. Any thread.
class CopyModes {
 public:
  struct Modes {
    uint32_t file = base::kPermissionBits;
    DirectoryTree::Modes subdirectories{};
  };

  CopyModes(DirectoryTree& tree, std::string directory) : tree_(tree), directory_(std::move(directory)) {}

  // Called on a follower before it sends the first transaction of a database. Waits for the leader.
  void announce_original(const std::string& name, Replicator& replicator);
  // Called on the leader when it has created the file for that transaction.
  void apply_announced(const std::string& name);
  // Called before the file of a database that another node has proposed is created here. Waits for the leader if a
  // subdirectory is missing. `replicator` is null while the node starts.
  void expect_subdirectories(const std::string& name, Replicator* replicator);
  // Called when the file of any new database exists, before it has a page. May wait for the leader.
  void restrict_copy(const std::string& name, bool is_own_proposal, Replicator* replicator);
  void forget(const std::string& name);  // called when the database is dropped

  static bool is_question(ByteView question);
  [[nodiscard]] Result<Bytes> answer(ByteView question);

 private:
  std::optional<Modes> announced(const std::string& name);
  void restrict_to(const std::string& name, const Modes& original);

  DirectoryTree& tree_;
  const std::string directory_;
  Mutex mutex_;
  std::set<std::string> originals_ DQLITE_GUARDED_BY(mutex_);  // announced, and not created yet
  std::map<std::string, Modes> announced_
      DQLITE_GUARDED_BY(mutex_);  // modes of originals whose copy is not created yet
};

}  // namespace dqlite::vfs
