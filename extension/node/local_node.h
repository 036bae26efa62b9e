// One node of this process: a directory with its databases and the consensus. They are opened, joined and
// ended together.
//
// The registry creates it at the first open of a database of the directory, and never destroys it: threads of
// the host may use it until the process is gone. Any thread.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/gateway/gateway.h"
#include "extension/http/endpoints.h"
#include "extension/http/server.h"
#include "extension/node/client_counts.h"
#include "extension/node/cluster_bootstrap.h"
#include "extension/node/leader_dialer.h"
#include "extension/node/node_addresses.h"
#include "extension/node/node_monitor.h"
#include "extension/node/node_replicator.h"
#include "extension/node/node_security.h"
#include "extension/node/replicated_databases.h"
#include "extension/sharing/guest_listener.h"
#include "extension/sharing/host_review.h"
#include "extension/sharing/lease_service.h"
#include "raft/node.h"
#include "vfs/access/host_access.h"
#include "vfs/replica/database_set.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

class LocalNode {
 public:
  enum class Start : uint8_t {
    kExisting,
    kCreate,    // a directory without a node becomes one
    kTakeOver,  // by a guest, on a thread that may not call SQLite
  };

  // Starts the node of `directory`, a canonical path. Null: another process has the directory's lock. After a
  // failure nothing is open, locked or stored, and the sentence says what to do.
  static Result<std::unique_ptr<LocalNode>> open(const std::string& directory,
                                                 const vfs::OpenParameters& parameters, Start how);
  ~LocalNode();

  [[nodiscard]] const std::string& directory() const { return directory_; }
  [[nodiscard]] vfs::DatabaseSet& databases() { return *databases_; }
  [[nodiscard]] vfs::HostAccess& access() { return *access_; }
  [[nodiscard]] vfs::LeaseServer& lease_server() { return *lease_server_; }
  [[nodiscard]] raft::Node& consensus() { return *consensus_; }
  [[nodiscard]] const std::string& listen() const { return listen_; }
  [[nodiscard]] const NodeSecurity& security() const { return security_; }
  [[nodiscard]] const NodeAddresses& addresses() const { return addresses_; }
  [[nodiscard]] NodeMonitor& monitor() { return monitor_; }
  [[nodiscard]] const ClientLimits& client_limits() const { return client_limits_; }
  [[nodiscard]] ClientCounts& clients() { return clients_; }
  [[nodiscard]] int timeout_ms() const { return timeout_ms_; }
  // True if the URI of this start has join=.
  [[nodiscard]] bool is_meant_to_join() const { return is_meant_to_join_; }

  // Checks the URI of a further open, in this process or in a guest: it must fit the node that runs.
  Status check_parameters(const vfs::OpenParameters& parameters, vfs::Origin origin);
  // Never waits for a disk or for another member.
  [[nodiscard]] HealthFacts health_facts();
  // Checks the node's files, tells the consensus whether the node is fit to lead, and logs new warnings. Called once a second.
  void check_health();
  // Opens a database of this node: adopts the content of its file if that is new [B8], and joins the cluster
  // that the URI names. Waits for the join up to the node's time-out; then it goes on in the background.
  Result<vfs::OpenedNode> open_database(const vfs::OpenRequest& request, bool create);
  [[nodiscard]] ClusterBootstrap& cluster_bootstrap() { return *cluster_bootstrap_; }
  [[nodiscard]] Gateway& gateway() { return *gateway_; }

  // Makes this node a cluster of one: see raft::Node::recover.
  Result<std::string> recover(bool force, Deadline deadline);
  // Ends the node in this process by `deadline`: lets transactions of other processes finish, ends the
  // consensus, wakes whoever waits for it, sends clients to other members, and unlocks the directory. Unless a
  // guest goes on with the node, it also hands leadership over, and moves committed transactions into the
  // database files. Does nothing when called again.
  void stop(Deadline deadline);
  [[nodiscard]] bool is_stopped() const { return stopped_.load(std::memory_order_acquire); }
  // True if this process has stopped the node, and does not go on as a guest.
  [[nodiscard]] bool has_left() const { return is_stopped() && access_->successor() == nullptr; }

  // Closes the node's descriptors in a forked child. Takes no lock.
  void close_after_fork() {
    consensus_->close_after_fork();
    gateway_->close_after_fork();
  }

  LocalNode* next = nullptr;  // the registry's list; set before the node can be found

 private:
  LocalNode(std::string directory, Start how) : directory_(std::move(directory)), how_(how) {}

  Status start(std::unique_ptr<raft::IdentityFile> file, const vfs::OpenParameters& parameters);
  Status remember_parameters(raft::IdentityFile& file, const vfs::OpenParameters& parameters);
  Status start_consensus(std::unique_ptr<raft::IdentityFile> file, RememberedParameters& remembered,
                         const std::optional<std::string>& join);
  void start_lease_server();
  Status open_guest_listener();
  Status database_opened(vfs::Database& database, const vfs::OpenParameters& parameters);
  void stop_sharing(Deadline deadline);
  void stop_as_last(Deadline deadline);
  void release_locks(Deadline deadline);
  void connection_arrived(raft::net::ClientArrival arrival);
  void note_start();
  // Joins the cluster of `join`, or tells a member where to look for the others.
  Status find_cluster(const vfs::OpenParameters& parameters);
  void note_parameter_error(const vfs::OpenParameters& parameters);
  [[nodiscard]] bool has_original_directory() const;
  [[nodiscard]] Deadline deadline() const;
  [[nodiscard]] std::string node_directory() const;

  const std::string directory_;
  const Start how_;
  uint64_t inode_ = 0;  // of the node's directory
  bool inherits_guests_ = false;
  bool is_meant_to_join_ = false;
  std::string listen_;
  NodeAddresses addresses_;
  NodeSecurity security_;
  ClientLimits client_limits_;
  int timeout_ms_ = 0;
  std::string notice_;
  std::mutex mutex_;  // guards parameter_error_
  std::string parameter_error_;
  std::optional<raft::Identity>
      previous_identity_;  // the identity whose parameters this open has changed, if any

  // Members in the order in which they are created; each uses those above it.
  ClientCounts clients_;
  NodeMonitor monitor_;
  HostReview review_;
  http::Endpoints endpoints_{*this};
  http::Server http_{[this](const http::Request& request) { return endpoints_.answer(request); }};
  NodeReplicator replicator_;
  std::unique_ptr<vfs::DatabaseSet> databases_;
  std::unique_ptr<FoundingGate> founding_gate_;
  std::unique_ptr<ReplicatedDatabases> state_machine_;
  std::unique_ptr<Gateway> gateway_;  // consensus_ hands clients over; served once the objects below exist
  std::unique_ptr<raft::Node> consensus_;
  std::unique_ptr<ClusterBootstrap> cluster_bootstrap_;
  std::unique_ptr<LeaderDialer> leader_dialer_;
  std::unique_ptr<vfs::HostAccess> access_;
  NodeLeaseService lease_service_{*this};
  std::unique_ptr<vfs::LeaseServer> lease_server_;
  std::unique_ptr<GuestListener> guest_listener_;  // null: guests cannot come in
  std::atomic<bool> grants_leases_{false};         // lease_server_ is there, for the loop thread
  std::atomic<bool> stopped_{false};
};

}  // namespace dqlite::extension
