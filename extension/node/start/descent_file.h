// The file `descent` in a node's directory, which holds an archive::Descent. Any thread.
//
// It has a row in raft/log/node_files.h. Its body has the fields of `Record`. Without the file, a
// cluster is unrelated to the others in its archive: `latest` is then refused, and never wrong.
#pragma once

#include <string>

#include "codec/base/threads/mutex.h"
#include "extension/archive/descent.h"
#include "raft/log/identity.h"

namespace dqlite::extension {

class DescentFile {
 public:
  explicit DescentFile(std::string node_directory) : node_directory_(std::move(node_directory)) {}

  // A corrupt file is ignored.
  Status load();
  // Without `cluster` it is for the next cluster that this node creates: the one after `descent.former`, or else its first.
  Status store(const archive::Descent& descent, const raft::ClusterId& cluster = {});
  // Notes that the node's next cluster replaces `former` and the others in the archive.
  Status expect_new_cluster(const raft::ClusterId& former);
  Status end_duty();
  // Returns an empty one if the file is for another cluster. Never waits for the disk.
  [[nodiscard]] archive::Descent of(const raft::Identity& identity);

 private:
  struct Record;

  const std::string node_directory_;
  Mutex storing_;
  Mutex mutex_;
  raft::ClusterId cluster_ DQLITE_GUARDED_BY(mutex_);
  archive::Descent descent_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
