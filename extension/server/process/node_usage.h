// Counts the users of a node in this process, such as connections, and tells when the node is not needed.
//
// Only a private node (NodeSettings::is_private) can be unused. Any thread.
#pragma once

#include <atomic>

#include "extension/node/node_shutdown.h"
#include "extension/node/start/node_settings.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

class NodeUsage {
 public:
  NodeUsage(const NodeSettings& settings, raft::Node& consensus, vfs::LeaseServer& lease_server,
            const NodeShutdown& shutdown)
      : settings_(settings), consensus_(consensus), lease_server_(lease_server), shutdown_(shutdown) {}

  // The last user of a private node without guests waits until the node creates no more files, because the application may
  // remove the directory next.
  void add_user();
  void remove_user() noexcept;

  // True for a private node without users and guests.
  [[nodiscard]] bool is_unused() const;
  // True if the node is private and has no guests, and a stop would have nothing to write or to report.
  [[nodiscard]] bool is_idle() const;

 private:
  const NodeSettings& settings_;
  raft::Node& consensus_;
  vfs::LeaseServer& lease_server_;
  vfs::NodeStorage& storage_ = lease_server_.node().storage();
  const NodeShutdown& shutdown_;
  std::atomic<int> users_{0};
};

}  // namespace dqlite::extension
