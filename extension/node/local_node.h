// The node of one directory in this process: its databases, its consensus, and the lease server through which other
// processes write.
//
// It starts and owns its parts, and node_shutdown.h stops them. It listens for nothing but other members.
// extension/server/process/node_server.h owns it, and adds HTTP, clients and guests. Any thread, after `start` has returned true.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "extension/archive/archiver.h"
#include "extension/node/database_opener.h"
#include "extension/node/formation/formation_driver.h"
#include "extension/node/import/existing_data.h"
#include "extension/node/import/file_survey.h"
#include "extension/node/import/first_files.h"
#include "extension/node/node_health.h"
#include "extension/node/node_location.h"
#include "extension/node/node_replicator.h"
#include "extension/node/node_shutdown.h"
#include "extension/node/start/node_settings.h"
#include "extension/node/start/node_start.h"
#include "extension/node/stored_facts.h"
#include "raft/node.h"
#include "vfs/access/host_access.h"
#include "vfs/replica/node_storage.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

class LeaderBalancer;
class LeaderDialer;
class NodeArchive;
class ReplicatedDatabases;

class LocalNode {
 public:
  // What the node needs from the layers above it. These are called until the node is destroyed.
  struct Hooks {
    vfs::LeaseService& lease_service;
    NodeShutdown::Servers& servers;
    // Opens the port of `http=`. Called before the parameters are stored, so that a wrong address is not.
    std::function<Status(const std::string& address)> listen_for_http;
    std::function<bool()> has_guests;
    std::function<void(raft::net::ClientArrival)> client_arrived;  // see raft::NodeOptions for these two
    std::function<void()> each_second;
    bool may_call_sqlite = false;    // true if a thread of the node may
    bool raises_generation = false;  // true if the caller clears ReadLease::has_earlier_readers after `start`
  };

  // `directory` is a canonical path.
  LocalNode(const std::string& directory, Hooks hooks);
  ~LocalNode();

  // Assembles the node as start_plan.h says. Returns false if another process has the lock.
  Result<bool> start(const vfs::OpenParameters& parameters, StartCaller caller);
  // Set if `start` has stored new parameters. After a failure the caller passes this to `restore_parameters`.
  [[nodiscard]] const std::optional<raft::Identity>& previous_identity() const { return previous_identity_; }

  [[nodiscard]] const std::string& directory() const { return location_.paths().directory; }
  [[nodiscard]] const NodeLocation& location() const { return location_; }
  [[nodiscard]] vfs::NodeStorage& storage() { return *storage_; }
  [[nodiscard]] vfs::DatabaseDirectory& databases() { return storage_->databases(); }
  [[nodiscard]] vfs::HostAccess& access() { return *access_; }
  [[nodiscard]] vfs::LeaseServer& lease_server() { return *lease_server_; }
  [[nodiscard]] raft::Node& consensus() { return *consensus_; }
  [[nodiscard]] FormationDriver& formation() { return *formation_; }
  [[nodiscard]] DatabaseOpener& opener() { return *opener_; }
  [[nodiscard]] FirstFiles& first_files() { return *first_files_; }
  [[nodiscard]] FileSurvey& file_survey() { return *file_survey_; }
  [[nodiscard]] ExistingData& existing_data() { return *existing_data_; }
  // Null without archive=.
  [[nodiscard]] archive::Archiver* archiver();
  [[nodiscard]] StoredFacts& stored_facts() { return stored_facts_; }
  [[nodiscard]] NodeHealth& health() { return health_; }
  [[nodiscard]] NodeShutdown& shutdown() { return shutdown_; }
  [[nodiscard]] const NodeSettings& settings() const { return settings_; }

  // Does the periodic work: deletes what has expired, checks the health, and begins a leadership transfer if another member
  // should lead. One thread at a time. While `is_unused`, the application may be removing the directory.
  void maintain(const std::function<bool()>& is_unused);

 private:
  friend class NodeShutdown;  // must know which parts a failed start has left

  Status assemble(PreparedStart start, const vfs::OpenParameters& parameters, NodeSecurity security);
  Result<RememberedParameters> take_parameters(const PreparedStart& start,
                                               const vfs::OpenParameters& parameters, NodeSecurity security);
  Status start_formation(const PreparedStart& start, const vfs::OpenParameters& parameters,
                         RememberedParameters& remembered);
  Status start_consensus(std::unique_ptr<raft::IdentityFile> file, const StartPlan& plan);
  void start_access(const StartPlan& plan, const std::string& adoption_refusal);

  const Hooks hooks_;

  // Constant after `start`.
  NodeLocation location_;
  NodeSettings settings_;
  std::optional<raft::Identity> previous_identity_;

  NodeHealth health_{*this};
  NodeShutdown shutdown_{*this};
  StoredFacts stored_facts_{location_};

  // Members in the order in which they are created; each uses those above it.
  std::unique_ptr<vfs::SharedReadLease> read_lease_;
  NodeReplicator replicator_;
  std::unique_ptr<vfs::NodeStorage> storage_;
  std::unique_ptr<FormationDriver> formation_;  // uses the consensus, too
  std::unique_ptr<FirstFiles> first_files_;
  std::unique_ptr<FileSurvey> file_survey_;
  std::unique_ptr<ExistingData> existing_data_;  // its thread uses the consensus and the opener, too
  std::unique_ptr<ReplicatedDatabases> state_machine_;
  std::unique_ptr<NodeArchive> archive_;  // null without archive=; its thread uses the consensus, too
  std::unique_ptr<raft::Node> consensus_;
  std::unique_ptr<LeaderDialer> leader_dialer_;
  std::unique_ptr<vfs::HostAccess> access_;
  std::unique_ptr<DatabaseOpener> opener_;
  std::unique_ptr<vfs::LeaseServer> lease_server_;
  std::unique_ptr<LeaderBalancer> leader_balancer_;
};

// Stores the parameters of `before` again, so that a node that cannot start with new ones starts with the old ones.
// Called after the failed LocalNode is destroyed, because that holds the directory's lock.
void restore_parameters(const std::string& node_directory, const raft::Identity& before);

}  // namespace dqlite::extension
