// Hands the databases that a node has created as root to a new owner of their directory.
//
// A container's entry point may run `chown app /data` when the node has already created its files there for the former owner. The
// file `directory-owner` in the node's directory has that owner, as "UID GID". It exists only as long as the node has created each
// database of that owner, because an administrator's own file must not be given away.
//
// Best effort, and only for root. One thread at a time; calls block on the disk.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "codec/base/io/file_access.h"

namespace dqlite::base {

class DirectoryOwner {
 public:
  explicit DirectoryOwner(std::string directory) : directory_(std::move(directory)) {}

  // Called at the start of the node. Only a node without databases begins a record.
  void load(bool has_databases);
  // Called for a database that the node has found instead of creating it.
  void note_foreign(const std::string& path);

  // Returns the directory's owner if that is another user now. A change to root does not count, because root needs no files.
  [[nodiscard]] std::optional<Writers> successor() const;
  // Gives a file of the former owner, and that owner's subdirectories on the way to it, to the successor. Follows no link.
  void hand_over(const std::string& name, const Writers& successor) const;
  void record(const Writers& owner);

 private:
  void give(int descriptor, const Writers& successor) const;
  [[nodiscard]] std::optional<Writers> present_owner() const;
  [[nodiscard]] std::string record_path() const;

  const std::string directory_;
  std::optional<Writers> recorded_;
};

}  // namespace dqlite::base
