// A store in a directory. An object is a file, at most two folders below it.
//
// The directory is never created: if it is missing, its file system is probably not mounted. New files and folders are
// for exactly those who may write the directory, whatever the umask is. If that is everyone, they are for the node's users
// instead, and for the group of a set-group-ID directory.
#pragma once

#include <string>
#include <utility>

#include "codec/base/threads/worker.h"
#include "extension/archive/store/store.h"

namespace dqlite::extension::archive {

class DirectoryStore final : public Store {
 public:
  explicit DirectoryStore(std::string root) : root_(std::move(root)) {}

  Status put(const std::string& name, ByteView bytes, const Cancel& is_cancelled) override;
  Result<Bytes> get(const std::string& name, const Cancel& is_cancelled) override;
  Status remove(const std::string& name, const Cancel& is_cancelled) override;
  // Also removes the temporary files that killed writers have left.
  Status list(const std::string& prefix, const std::string& after, const Visit& visit,
              const Cancel& is_cancelled) override;
  [[nodiscard]] std::string description() const override { return root_; }
  void set_node_directory(const std::string& path) override { node_directory_ = path; }

 private:
  [[nodiscard]] std::string path_of(const std::string& name) const { return root_ + "/" + name; }
  [[nodiscard]] Status check_root() const;

  const std::string root_;
  std::string node_directory_;
};

}  // namespace dqlite::extension::archive
