// The node of one directory in this process: its databases, its consensus, and the lease server through which other
// processes write.
//
// It listens for nothing but other members. extension/server/process/node_server.h owns it, adds HTTP, clients and guests, and
// decides how it stops. Any thread, after `start` has returned true.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "extension/node/database_opener.h"
#include "extension/node/formation/formation_driver.h"
#include "extension/node/import/existing_data.h"
#include "extension/node/import/file_survey.h"
#include "extension/node/import/first_files.h"
#include "extension/node/leader_dialer.h"
#include "extension/node/leader_policy.h"
#include "extension/node/member_versions.h"
#include "extension/node/node_archive.h"
#include "extension/node/node_monitor.h"
#include "extension/node/node_replicator.h"
#include "extension/node/replicated_databases.h"
#include "extension/node/start/node_start.h"
#include "extension/node/start/remembered_parameters.h"
#include "extension/node/stored_lock_history.h"
#include "raft/node.h"
#include "vfs/access/host_access.h"
#include "vfs/replica/database_set.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

// The limits for clients of the gateway, and the figures that the gateway reports to dqlite_status and HTTP. Any thread.
struct ClientLimits {
  int clients = 500;    // at the same time; 0: no client is served
  int idle_ms = 10000;  // how long a transaction, a request or an answer may wait for its client
};

class ClientCounts {
 public:
  [[nodiscard]] size_t connected() const { return connected_; }
  void set_connected(size_t count) { connected_ = count; }

  // Returns why no clients are served, or why some were refused; otherwise an empty text.
  [[nodiscard]] std::string problem() {
    const MutexLock lock(mutex_);
    return problem_;
  }
  void set_problem(std::string problem) {
    const MutexLock lock(mutex_);
    problem_ = std::move(problem);
  }

 private:
  std::atomic<size_t> connected_{0};
  Mutex mutex_;
  std::string problem_ DQLITE_GUARDED_BY(mutex_);
};

class LocalNode {
 public:
  // What the node needs from the layers above it. These are called until the node is destroyed.
  struct Hooks {
    vfs::LeaseService& lease_service;
    // Opens the port of `http=`. Called before the parameters are stored, so that a wrong address is not.
    std::function<Status(const std::string& address)> listen_for_http;
    std::function<bool()> has_guests;
    std::function<void(raft::net::ClientArrival)> client_arrived;  // see raft::NodeOptions for these two
    std::function<void()> each_second;
    bool may_call_sqlite = false;  // true if a thread of the node may
  };

  // `directory` is a canonical path.
  LocalNode(const std::string& directory, Hooks hooks)
      : paths_{directory, directory + "/dqlite-node"}, hooks_(std::move(hooks)) {}
  ~LocalNode();

  // Assembles the node as start_plan.h says. Returns false if another process has the lock.
  Result<bool> start(const vfs::OpenParameters& parameters, StartCaller caller);
  // Set if `start` has stored new parameters. After a failure the caller passes this to `restore_parameters`.
  [[nodiscard]] const std::optional<raft::Identity>& previous_identity() const { return previous_identity_; }

  [[nodiscard]] const std::string& directory() const { return paths_.directory; }
  [[nodiscard]] const std::string& node_directory() const { return paths_.node_directory; }
  [[nodiscard]] vfs::DatabaseSet& databases() { return *databases_; }
  [[nodiscard]] vfs::HostAccess& access() { return *access_; }
  [[nodiscard]] vfs::LeaseServer& lease_server() { return *lease_server_; }
  [[nodiscard]] raft::Node& consensus() { return *consensus_; }
  [[nodiscard]] FormationDriver& formation() { return *formation_; }
  [[nodiscard]] DatabaseOpener& opener() { return *opener_; }
  [[nodiscard]] DescentFile& descent() { return descent_; }
  [[nodiscard]] FirstFiles& first_files() { return *first_files_; }
  [[nodiscard]] FileSurvey& file_survey() { return *file_survey_; }
  [[nodiscard]] ExistingData& existing_data() { return *existing_data_; }
  // Null without archive=.
  [[nodiscard]] archive::Archiver* archiver() { return archive_ ? &archive_->archiver() : nullptr; }
  [[nodiscard]] StoredLockHistory& lock_history() { return lock_history_; }
  [[nodiscard]] MemberVersions& member_versions() { return member_versions_; }
  [[nodiscard]] NodeMonitor& monitor() { return monitor_; }
  [[nodiscard]] ClientCounts& clients() { return clients_; }
  [[nodiscard]] const ClientLimits& client_limits() const { return client_limits_; }
  [[nodiscard]] const std::string& listen() const { return listen_; }
  [[nodiscard]] const NodeSecurity& security() const { return security_; }
  [[nodiscard]] const NodeAddresses& addresses() const { return addresses_; }
  [[nodiscard]] int timeout_ms() const { return timeout_ms_; }
  // Returns the end of the node's time-out, counted from now.
  [[nodiscard]] Deadline deadline() const { return Clock::now() + std::chrono::milliseconds(timeout_ms_); }
  // True if the URI of this start has join=.
  [[nodiscard]] bool is_meant_to_join() const { return is_meant_to_join_; }
  [[nodiscard]] bool is_standby() const { return replica_.is_standby; }
  [[nodiscard]] vfs::Members members();
  // True if this machine had a database of its own when it became a member. Unset if it has founded the cluster without a
  // list of machines, or became a member before 0.25.
  [[nodiscard]] std::optional<bool> has_brought_data();
  // True if guests of an earlier host were there at the start.
  [[nodiscard]] bool inherits_guests() const { return inherits_guests_; }
  // False if the directory was removed. A directory of that name then belongs to another node [G33].
  [[nodiscard]] bool has_original_directory() const;

  // Checks that the URI of a further open, in this process or in a guest, fits the running node.
  Status check_parameters(const vfs::OpenParameters& parameters, vfs::Origin origin);
  // Makes this node a cluster of one: see raft::Node::recover.
  Result<std::string> recover(bool force, Deadline deadline, const std::string& damage);

  // Logs an event of this start. The first one stays a warning of the node.
  void add_notice(const std::string& notice);
  enum class HealthUse : uint8_t {
    kReadiness,  // a new node first listens for an address conflict, until 300 ms after its start
    kWarnings,   // omits that wait, because a conflict is also among the warnings of the consensus
    kPeriodic,   // as kWarnings, but the consensus is not woken, and its status may be one tick old
  };
  // Never waits for a disk or for a reply of another member. With kReadiness, a new node may wait as stated there.
  [[nodiscard]] HealthFacts health_facts(HealthUse use = HealthUse::kReadiness);
  // Checks the node's files, tells the consensus whether the node is fit to lead, logs new warnings, and begins a
  // leadership transfer if another member should lead.
  void check_health();

  // True if only processes of this machine can notice whether the node runs: it has no address and no archive.
  [[nodiscard]] bool is_private() const {
    return listen_.empty() && addresses_.http_port.empty() && !archive_;
  }
  // Count the users in this process, such as connections. The last user of a private node without guests waits until the
  // node creates no more files, because the application may remove the directory next.
  void add_user();
  void remove_user() noexcept;
  // True if the node is private and unused, and a stop would have nothing to write or to report.
  [[nodiscard]] bool is_idle();

  // The calls of `flush_archive` in one stop share this object, and so the archive's exit_wait=.
  struct ArchiveFlush {
    Clock::duration waited{};
    std::optional<Status> outcome{};  // unset if the node has no archive, or leaves it to another member
  };
  // Archives what no other member will, unless an earlier call has failed. Called while the consensus runs.
  void flush_archive(ArchiveFlush& flush);
  // Stops the archiver, and reports unarchived transactions on standard error. Called after `begin_stop`. If a guest
  // takes over, the transactions after a successful flush are left to that guest.
  void end_archive(const ArchiveFlush& flush, bool has_successor);
  // A node stops in three steps. First `begin_stop`, which returns false if it was called before.
  bool begin_stop();
  // Waits until the other members allow the end of this step. Returns how long that took, which counts against no deadline.
  Clock::duration await_cluster(raft::LeaveStep step);
  // Then one of these two stops the consensus, and fails all waiting calls. The last process also hands leadership
  // over, and moves committed transactions into the database files. It returns the result of `await_cluster`.
  void stop_for_successor(Deadline deadline);
  Clock::duration stop_as_last(Deadline deadline);
  // Declares that the next stop is that of an idle node. It then recreates no file that is deleted meanwhile.
  void expect_idle_stop() { stops_idle_ = true; }
  // Last, the files and the directory are unlocked when no thread of the node can write any more [G29]. Returns false,
  // and keeps the locks, if a thread still runs at `deadline`.
  bool release_locks(Deadline deadline);
  [[nodiscard]] bool is_stopped() const { return stopped_.load(std::memory_order_acquire); }
  // True if this process has stopped the node, and does not continue as a guest.
  [[nodiscard]] bool has_left() const { return is_stopped() && access_->successor() == nullptr; }

 private:
  Status assemble(PreparedStart start, const vfs::OpenParameters& parameters);
  Result<RememberedParameters> take_parameters(const PreparedStart& start,
                                               const vfs::OpenParameters& parameters);
  Status remember_parameters(raft::IdentityFile& file, const vfs::OpenParameters& parameters);
  Status start_formation(const PreparedStart& start, const vfs::OpenParameters& parameters,
                         RememberedParameters& remembered);
  // Notes that the node's next cluster replaces those in the archive.
  Status expect_new_cluster(const raft::ClusterId& former);
  Status start_consensus(std::unique_ptr<raft::IdentityFile> file, const StartPlan& plan);
  void start_access(const StartPlan& plan, const std::string& adoption_refusal);
  [[nodiscard]] bool will_adopt(const std::string& name);
  [[nodiscard]] std::string address_conflict();
  void log_start();
  void report_risky_options(const vfs::OpenParameters& parameters);
  void remember_archiving_member();
  void remember_brought_data();
  void save_facts_for_launchers();
  bool must_flush_archive();
  // True for a private node without users and guests.
  [[nodiscard]] bool is_unused() const;
  // True if each database file is in its place and has all commits.
  [[nodiscard]] bool has_complete_files();
  void note_parameter_error(const std::string& error);

  const vfs::NodePaths paths_;
  const Hooks hooks_;

  // Constant after `start`.
  uint64_t inode_ = 0;  // of the node's directory
  bool inherits_guests_ = false;
  bool is_meant_to_join_ = false;
  std::string listen_;
  NodeAddresses addresses_;
  raft::ReplicaSettings replica_;
  int file_delay_ms_ = 0;
  NodeSecurity security_;
  ClientLimits client_limits_;
  int timeout_ms_ = 0;
  std::optional<raft::Identity> previous_identity_;

  Mutex mutex_;
  std::string notice_ DQLITE_GUARDED_BY(mutex_);
  std::string parameter_error_ DQLITE_GUARDED_BY(mutex_);  // of the newest URI that had one
  std::string brought_data_ DQLITE_GUARDED_BY(mutex_);     // as it is remembered
  std::atomic<bool> stopped_{false};
  std::atomic<bool> stops_idle_{false};
  std::atomic<int> users_{0};
  DirectoryWatch removal_watch_;  // belongs to the thread of `check_health`

  // Members in the order in which they are created; each uses those above it.
  ClientCounts clients_;
  NodeMonitor monitor_;
  NodeReplicator replicator_;
  DescentFile descent_{paths_.node_directory};
  ParameterWriter parameter_writer_{paths_.node_directory};
  ArchivingMember archiving_member_;
  StoredLockHistory lock_history_;
  MemberVersions member_versions_;
  std::unique_ptr<vfs::DatabaseSet> databases_;
  std::unique_ptr<FoundingRestore> founding_restore_;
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
