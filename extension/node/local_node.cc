#include "extension/node/local_node.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>
#include <tuple>

#include "codec/base/event_log.h"
#include "codec/base/fork.h"
#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "codec/base/random.h"
#include "codec/command.h"
#include "extension/archive/store/object_store.h"
#include "extension/node/backoff.h"
#include "extension/node/changed_files.h"
#include "extension/node/nested_nodes.h"
#include "extension/node/network_file_system.h"
#include "extension/node/node_condition.h"
#include "extension/node/replica_parameters.h"
#include "raft/recovery/member_files.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/open_mark.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

using std::chrono::milliseconds;

// Time limit for stopping what a failed open has started.
constexpr std::chrono::seconds kUndoTime{5};
// A replay that takes longer makes checkpoints, whatever guests still read.
constexpr std::chrono::seconds kLongestReplay{10};
constexpr milliseconds kPrintTime{250};

Status shut_down_status() {
  return {Code::kUnknown, "the node was shut down by dqlite_stop() or by process exit"};
}

bool is_directory(const std::string& path) {
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 && S_ISDIR(found.st_mode);
}

// A misspelt `join=` would make the new node found a cluster of its own, and take writes that no other
// node ever sees.
Status refuse_parameter_error(const vfs::OpenParameters& parameters) {
  return {Code::kInvalid, "cannot create a node: " + parameters.parameter_error};
}

Status refuse_copy(const std::string& node_directory) {
  return {Code::kRefused,
          "cannot start the node: " + node_directory +
              " was copied, restored or moved from another location, and two nodes with the same identity "
              "could split the cluster. If the original node still exists, keep using it, and join it from "
              "an empty directory. Otherwise, remove " +
              node_directory +
              " (never the database files next to it); the database files, as of the last checkpoint or "
              "clean shutdown, then become the initial state of a new cluster"};
}

// Makes a copied directory a node of its own. The original belonged to no cluster when it was copied.
Status give_copy_own_identity(raft::IdentityFile& file) {
  DQLITE_TRY_VALUE(uint64_t instance, base::random_number());
  raft::Identity identity = file.identity();
  identity.instance = instance;
  DQLITE_TRY(file.save(identity));
  return file.accept_location();
}

// Returns references to the fields that come from the URI.
auto parameters_of(auto& identity) {
  return std::tie(identity.listen, identity.timeout_ms, identity.voters, identity.standbys, identity.grace_ms,
                  identity.failure_domain, identity.weight);
}

}  // namespace

Result<bool> LocalNode::start(const vfs::OpenParameters& parameters, Start how) {
  DQLITE_TRY(check_addresses(parameters));
  if (how != Start::kCreate && !is_directory(node_directory())) {
    return Status(Code::kNotFound, "no node exists in " + directory() +
                                       " yet, and this open mode cannot create one; "
                                       "open the database once in read-write-create mode");
  }
  if (parameters.is_parameter_error_severe && !is_directory(node_directory()))
    return refuse_parameter_error(parameters);
  DQLITE_TRY(security_.take_from_uri(parameters));
  vfs::restore_access(node_directory());
  const bool is_new = !is_directory(node_directory());
  Result<std::unique_ptr<raft::IdentityFile>> file =
      raft::IdentityFile::open(raft::posix_disk(), node_directory());
  if (file.status().code() == Code::kBusy) return false;
  DQLITE_TRY(file);
  DQLITE_TRY_VALUE(const bool is_new_again, provisional_restore_.settle((*file)->identity(), parameters));
  if (is_new_again) {
    file->reset();
    return start(parameters, how);
  }
  if (parameters.subdirectories == true)
    DQLITE_TRY(vfs::mark_subdirectories(vfs::posix_files(), directory(), true));
  note_nested_node(directory(), is_new, !listen_address(parameters, (*file)->identity().listen).empty());
  DQLITE_TRY(start_locked(std::move(*file), parameters, how));

  if (const std::string warning = network_file_system_warning(node_directory()); !warning.empty()) {
    add_notice(warning);
    if (how != Start::kTakeOver) vfs::report_warning_to_launcher(warning);
  }
  return true;
}

LocalNode::~LocalNode() {
  if (archive_) archiver()->stop();
  if (consensus_) consensus_->stop(Clock::now() + kUndoTime);
  if (archive_) archiver()->join();
  if (deleted_files_) deleted_files_->stop();
  if (databases_) databases_->stop_reading();  // their threads use the node, to ask and answer members
  if (databases_) databases_->checkpointer().stop();
}

bool LocalNode::has_original_directory() const {
  return base::inode_at(node_directory()) == inode_;
}

Status LocalNode::start_locked(std::unique_ptr<raft::IdentityFile> file,
                               const vfs::OpenParameters& parameters, Start how) {
  if (parameters.is_parameter_error_severe && file->identity().belongs_to_nothing())
    return refuse_parameter_error(parameters);
  note_parameter_error(parameters.parameter_error);
  inode_ = file->at_current_location().inode;
  bool is_copy = file->was_copied();
  if (is_copy && file->identity().belongs_to_nothing()) {
    DQLITE_TRY(give_copy_own_identity(*file));
    is_copy = false;
  }
  // A copy of a member is judged by the other members or, if there are none, by its operator: see
  // raft/recovery/member_files.h.
  if (is_copy && file->identity().node_id == 0) return refuse_copy(node_directory());
  DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory()));
  remembered.repair(*file);
  DQLITE_TRY(security_.reconcile(remembered));
  DQLITE_TRY_VALUE(NodeAddresses addresses,
                   choose_addresses(parameters, file->identity().listen, remembered));
  addresses_ = std::move(addresses);
  if (!addresses_.http_port.empty()) DQLITE_TRY(hooks_.listen_for_http(addresses_.http_port));
  DQLITE_TRY(remember_parameters(*file, parameters));
  replica_ = choose_replica_settings(parameters, remembered);
  note_parameter_error(replica_mismatch(parameters, replica_));
  client_limits_.clients = parameters.clients.value_or(client_limits_.clients);
  client_limits_.idle_ms = parameters.idle_ms.value_or(client_limits_.idle_ms);
  is_meant_to_join_ = parameters.join.has_value();

  DQLITE_TRY(descent_.load());
  if (is_copy) DQLITE_TRY(settle_archive_of_copy(*file, parameters, remembered));
  const raft::ClusterId former = file->identity().cluster_id;
  DQLITE_TRY_VALUE(OpenedDatabases opened, open_databases(paths_, *file, how != Start::kTakeOver));
  if (!opened.notice.empty()) add_notice(opened.notice);
  databases_ = std::move(opened.databases);
  databases_->attach(replicator_);  // before anything can fail, because the destructor stops the checkpointer
  adoption_refusal_ = std::move(opened.refusal);
  if (parameters.subdirectories == false && !databases_->has_subdirectories())
    DQLITE_TRY(vfs::mark_subdirectories(databases_->files(), directory(), false));
  founding_restore_ = std::make_unique<FoundingRestore>(
      *databases_, descent_, parameters.archive.value_or(remembered.value(kArchiveParameter)));
  DQLITE_TRY(founding_restore_->begin(file->identity(), parameters));
  if (file->identity().belongs_to_nothing() && !databases_->has_data() && listen_.empty())
    provisional_restore_.allow();
  if (parameters.on_delete) remembered.set("on_delete", parameters.on_delete == "drop" ? "drop" : "");
  const bool drops_deleted = remembered.value("on_delete") == "drop";
  DQLITE_TRY(vfs::OpenMark::enable(directory(), drops_deleted));
  databases_->set_on_delete(drops_deleted ? vfs::OnDelete::kDrop : vfs::OnDelete::kRestore);
  inherits_guests_ = how == Start::kTakeOver || hooks_.has_guests();
  if (inherits_guests_) databases_->checkpointer().wait_for_guests(Clock::now() + kLongestReplay);
  founding_gate_ =
      std::make_unique<FoundingGate>(*databases_, remembered, file->identity().voters, parameters.join);
  state_machine_ = std::make_unique<ReplicatedDatabases>(*databases_, *founding_gate_);
  DQLITE_TRY(configure_archive(parameters, remembered, file->identity().belongs_to_nothing()));
  if (archive_ && file->identity().cluster_id != former) DQLITE_TRY(expect_new_cluster(former));

  DQLITE_TRY(start_consensus(std::move(file)));
  DQLITE_TRY(remembered.save());
  founding_gate_->begin(*consensus_);
  log_start();
  start_lease_server();
  if (archive_) archive_->begin(*consensus_);
  if (!drops_deleted) return Status::ok();
  deleted_files_ = std::make_unique<DeletedFiles>(
      *databases_, [this] { return has_original_directory(); },
      [this](vfs::Database& database) {
        return drop_database(*this, database, DropCause::kInferred, deadline()).status();
      });
  return Status::ok();
}

// A new node refuses invalid settings. A member starts even if they are invalid, and warns.
Status LocalNode::configure_archive(const vfs::OpenParameters& parameters, RememberedParameters& remembered,
                                    bool is_new) {
  if (parameters.archive) remembered.set(kArchiveParameter, *parameters.archive);
  const std::string location = remembered.value(kArchiveParameter);
  if (location.empty()) return Status::ok();
  if (const Status usable = is_new ? archive::ObjectStore::open(location).status() : Status::ok(); !usable)
    return {Code::kInvalid, "cannot create a node with this archive=: " + usable.message()};
  archive_ = std::make_unique<NodeArchive>(location, *databases_, *state_machine_, descent_);
  replicator_.mark_time();
  return Status::ok();
}

// The copy of a sole member becomes a cluster of its own (raft/recovery/member_files.h). It may be an old copy that is only
// inspected, so it writes to the archive of the original only if its URI says so.
Status LocalNode::settle_archive_of_copy(const raft::IdentityFile& file,
                                         const vfs::OpenParameters& parameters,
                                         RememberedParameters& remembered) {
  const std::string location = parameters.archive.value_or(remembered.value(kArchiveParameter));
  if (location.empty() || !file.was_copied_here()) return Status::ok();
  raft::NodeOptions options;
  options.directory = node_directory();
  const Result<raft::OfflineLog> log = raft::read_offline_log(
      raft::posix_disk(), options, file.identity(), [](const raft::Entry&) { return Status::ok(); });
  if (log && !log->is_alone) return Status::ok();
  // The copy has the same Raft log, and so the same origin.
  DQLITE_TRY(descent_.store({.origin = descent_.of(file.identity()).origin,
                             .duty = archive::Descent::Duty::kCloseFormer,
                             .time = archive::utc_now(),
                             .former = {file.identity().cluster_id, log ? log->last : raft::EntryId()}}));
  if (parameters.archive) return Status::ok();
  remembered.set(kArchiveParameter, "");
  add_notice("this node no longer writes to the archive " + location + ", because " + node_directory() +
             " was copied or moved; if it replaces the original, start it with archive=");
  return remembered.save();
}

Status LocalNode::expect_new_cluster(const raft::ClusterId& former) {
  return descent_.store(
      {.duty = archive::Descent::Duty::kClose, .time = archive::utc_now(), .former = {former}});
}

void LocalNode::start_lease_server() {
  leader_dialer_ = std::make_unique<LeaderDialer>(*consensus_, security_.settings());
  access_ = std::make_unique<vfs::HostAccess>(*databases_);
  access_->lease_from(*leader_dialer_, milliseconds(client_limits_.idle_ms));
  if (inherits_guests_) access_->expect_guests();
  adopter_ = std::make_unique<vfs::Adopter>(
      *access_, [this](vfs::Database& database) { return cluster_bootstrap_->adopt(database, deadline()); });
  lease_server_ = std::make_unique<vfs::LeaseServer>(*access_, hooks_.lease_service);
  leader_balancer_ = std::make_unique<LeaderBalancer>(*consensus_, *lease_server_);
}

void LocalNode::log_start() {
  const raft::NodeStatus status = consensus_->status();
  base::log_event(base::Level::kInfo, "node started",
                  {{"version", DQLITE_VERSION},
                   {"listen", status.listening_on},
                   {addresses_.is_guessed ? "guessed_address" : "address", status.address},
                   {"http", addresses_.http_port},
                   {"node", directory()}});
  if (security_.settings().keyring || !status.is_on_network) return;
  base::queue_log("encryption is " + security_.description(status.listening_on));
}

Status LocalNode::remember_parameters(raft::IdentityFile& file, const vfs::OpenParameters& parameters) {
  raft::Identity identity = file.identity();
  listen_ = listen_address(parameters, identity.listen);
  timeout_ms_ = parameters.timeout_ms.value_or(identity.timeout_ms);
  raft::Identity wanted = identity;
  wanted.listen = listen_;
  wanted.timeout_ms = timeout_ms_;
  const auto take = [](uint32_t& kept, const std::optional<int>& given) {
    if (given) kept = static_cast<uint32_t>(*given);
  };
  take(wanted.voters, parameters.voters);
  take(wanted.standbys, parameters.standbys);
  take(wanted.grace_ms, parameters.grace_ms);
  take(wanted.weight, parameters.weight);
  wanted.failure_domain = parameters.failure_domain.value_or(identity.failure_domain);
  if (parameters_of(wanted) == parameters_of(identity)) return Status::ok();
  previous_identity_ = identity;
  return file.save(wanted);
}

Status LocalNode::start_consensus(std::unique_ptr<raft::IdentityFile> file) {
  raft::NodeOptions options;
  options.directory = node_directory();
  options.listen = listen_;
  options.advertise = addresses_.advertise;
  options.url = addresses_.url;
  options.each_second = hooks_.each_second;
  const raft::Identity& identity = file->identity();
  options.roles.voters = identity.voters;
  if (identity.standbys != raft::Identity::kNoLimit) options.roles.standbys = identity.standbys;
  options.roles.grace_ms = identity.grace_ms;
  options.failure_domain = identity.failure_domain;
  options.weight = identity.weight;
  options.replica = replica_;
  options.security = security_.settings();
  options.first_state = founding_restore_.get();
  options.client_arrived = hooks_.client_arrived;
  options.serves_http =
      addresses_.http_at_listen && (!options.security.keyring || options.security.allows_plaintext);
  options.log_leaves_free = [databases = databases_.get()] { return databases->checkpoint_space(); };
  if (archive_) options.log_hold = [archive = archive_.get()] { return archive->hold(); };
  const bool is_new = file->identity().node_id == 0 && file->identity().join_target.empty();
  const raft::ClusterId cluster = file->identity().cluster_id;
  DQLITE_TRY_VALUE(std::unique_ptr<raft::Node> node,
                   raft::Node::open(options, std::move(file), *state_machine_));
  consensus_ = std::move(node);
  if (const raft::ClusterId now = consensus_->status().identity.cluster_id; now != cluster) {
    base::queue_log(
        node_directory() +
        " was copied or moved on this machine; the node keeps its data and continues as a separate "
        "cluster with the new ID " +
        now.text());
  }
  cluster_bootstrap_ = std::make_unique<ClusterBootstrap>(*consensus_, *databases_, *founding_gate_,
                                                          *founding_restore_, listen_);
  replicator_.connect(*consensus_, *cluster_bootstrap_);
  databases_->begin_reading(cluster.is_set() ? members() : vfs::Members::kAlone);
  // An adoption was cut off after the checkpoint record was written, and before the cluster was founded.
  if (is_new && databases_->has_data()) return cluster_bootstrap_->found(deadline());
  return Status::ok();
}

Status LocalNode::check_parameters(const vfs::OpenParameters& parameters, vfs::Origin origin) {
  DQLITE_TRY(check_addresses(parameters));
  note_parameter_error(archive_mismatch(parameters.archive, archive_ ? archiver()->location() : ""));
  note_parameter_error(parameters.parameter_error);
  // The node would become a member that may vote.
  if (parameters.is_standby && !replica_.is_standby && consensus_->node_state() <= raft::NodeState::kJoining)
    return {Code::kRefused, replica_mismatch(parameters, replica_)};
  note_parameter_error(replica_mismatch(parameters, replica_));
  const std::string listen = listen_address(parameters, listen_);
  if (listen == listen_ && security_.fits(parameters)) return Status::ok();
  const bool is_guest = origin == vfs::Origin::kGuest;
  const std::string runs = " in the URI, but the node of " + directory() + " is already running in " +
                           (is_guest ? "process " + std::to_string(::getpid()) : "this process");
  const std::string end =
      is_guest || hooks_.has_guests() ? "; stop all programs that use the node" : "; stop the process";
  if (listen != listen_) {
    return {Code::kRefused, "listen=" + listen + runs +
                                (listen_.empty() ? " without a network address" : " at " + listen_) + end +
                                " to change the address"};
  }
  const std::string key = security_.path();
  return {Code::kRefused, "tls=" + (parameters.tls->empty() ? "off" : *parameters.tls) + runs +
                              (key.empty() ? " without a key" : " with the key " + key) + end +
                              " to change tls="};
}

void LocalNode::add_notice(const std::string& notice) {
  base::queue_log(notice);
  const MutexLock lock(mutex_);
  if (notice_.empty()) notice_ = notice;
}

void LocalNode::note_parameter_error(const std::string& error) {
  if (error.empty()) return;
  std::string message = "configuration error: " + error;
  base::queue_log(message);
  const MutexLock lock(mutex_);
  parameter_error_ = std::move(message);
}

// A part of the node reports a condition with one line here: see HealthFacts for the lists.
HealthFacts LocalNode::health_facts() {
  HealthFacts facts;
  facts.status = consensus_->status();
  facts.directory = directory();
  facts.is_caught_up = consensus_->is_caught_up() && !consensus_->replays_history();
  facts.is_meant_to_join = is_meant_to_join_;
  facts.missing_voters = founding_gate_->obstacle();
  facts.expired_certificate = security_.expiry();
  facts.storage_faults.push_back(databases_->applier().apply_waits_for());
  facts.problems.push_back(why_unreachable(facts.status));
  if (facts.status.node_state == raft::NodeState::kNew)
    facts.problems.push_back(founding_restore_->progress());
  if (const std::string cause = lease_server_->refusals().cause(Clock::now()); !cause.empty())
    facts.storage_faults.push_back(
        "the host process cannot serve other processes and needs higher resource limits: " + cause);
  facts.warnings.push_back(security_.warning());
  facts.warnings.push_back(databases_->permissions().warning());
  {
    const MutexLock lock(mutex_);
    facts.warnings.push_back(parameter_error_);
    facts.warnings.push_back(notice_);
  }
  facts.warnings.push_back(vfs::plain_write_warning(*databases_));
  std::ranges::move(nested_node_warnings(directory()), std::back_inserter(facts.warnings));
  facts.warnings.push_back(base::event_log_trouble());
  for (std::string& stray : databases_->strays().warnings()) facts.warnings.push_back(std::move(stray));
  if (facts.status.identity.node_id == 1) facts.warnings.push_back(founding_restore_->warning());
  if (archive_) {
    archive::ArchiveState archived = archiver()->state();
    std::ranges::move(archived.warnings, std::back_inserter(facts.warnings));
    facts.has_archive_fork = archived.has_fork;
    facts.notices.push_back(archived.problem);
  }
  monitor_.add_facts(*databases_, facts);
  facts.warnings.push_back(databases_->dropped_copies().warning());
  if (client_limits_.clients != 0) facts.notices.push_back(clients_.problem());
  if (facts.status.is_on_network && !security_.settings().keyring)
    facts.notices.push_back("encryption is " + security_.description(facts.status.listening_on));
  return facts;
}

void LocalNode::check_health() {
  try {
    vfs::DescriptorCache::of_process().close_idle(Clock::now());
    monitor_.take_sample(*access_, *databases_, consensus_->is_caught_up());
    databases_->permissions().refresh(vfs::NodePermissions::kFilesPerSecond);
    databases_->strays().check();
    databases_->exports().expire(Clock::now());
    if (has_original_directory()) databases_->dropped_copies().expire(Clock::now());
    monitor_.check_files(*databases_);
    const HealthFacts facts = health_facts();
    const Health health = assess_health(facts);
    consensus_->set_fitness(health.fitness);
    monitor_.report_removal(facts.status);
    if (base::is_logging()) monitor_.log_warnings(*databases_, health);
    if (health.fitness == raft::Fitness::kFit) leader_balancer_->check(facts.status);
  } catch (const std::exception&) {
    // The next check repeats all of this.
  }
}

Status LocalNode::open_database(const vfs::OpenRequest& request, bool create) {
  const int timeout_ms = request.parameters.timeout_ms.value_or(timeout_ms_);
  const auto prepare = [&](vfs::Database& database) { return database_opened(database, request.parameters); };
  DQLITE_TRY(maybe_restore(request.parameters));
  if (request.path.name == vfs::kNodeOnly) return find_cluster(request.parameters);
  DQLITE_TRY(provisional_restore_.make_final());
  DQLITE_TRY(prepare_file(request.path.name));
  if (adopter_->is_needed(request.path.name)) {
    DQLITE_TRY(find_cluster(request.parameters));
    DQLITE_TRY(adopter_->adopt(request, timeout_ms));
  }
  return vfs::open_on_node(*databases_, request, create, timeout_ms, prepare);
}

Status LocalNode::maybe_restore(const vfs::OpenParameters& parameters) {
  if (consensus_->node_state() > raft::NodeState::kJoining) return Status::ok();
  DQLITE_TRY(founding_restore_->request(parameters));
  if (parameters.join || is_meant_to_join_) return Status::ok();
  DQLITE_TRY(cluster_bootstrap_->maybe_restore(deadline()));
  // A process that exits without a transaction must have made its choice, too. After a failure the archiver retries.
  if (archive_ && descent_.of(consensus_->status().identity).duty == archive::Descent::Duty::kAbandon)
    (void)archiver()->archive_now([this] { return is_stopped(); }, archive::Archiver::Order::kFlush);
  return Status::ok();
}

vfs::Members LocalNode::members() {
  return consensus_->status().members.size() == 1 ? vfs::Members::kAlone : vfs::Members::kSeveral;
}

// The replay of the log, or another member, may be about to provide the record of this database.
Status LocalNode::await_record(const std::string& name) {
  const Deadline end = deadline();
  for (Backoff backoff;;) {
    const vfs::SharedDatabase database = databases_->find_name(name);
    if (database != nullptr && database->id() != 0) {
      if (database->versions().file().state() == vfs::FileState::kRecordLost)
        (void)consensus_->wait_caught_up(end);
      return Status::ok();
    }
    const Status complete = databases_->catalog().check_complete();
    if (complete) return Status::ok();
    if (!backoff.pause(end)) return {Code::kRefused, "cannot open " + name + ": " + complete.message()};
  }
}

Status LocalNode::prepare_file(const std::string& name) {
  DQLITE_TRY(await_record(name));
  if (deleted_files_) deleted_files_->before_open(name);
  const vfs::SharedDatabase database = databases_->find_name(name);
  if (database == nullptr || !is_unusable(database->versions().file().state())) return Status::ok();
  const bool is_missing = base::inode_at(directory() + "/" + name) == 0;
  // Only the replayed Raft log shows whether the file had all commits.
  const bool is_stale = (deleted_files_ && !consensus_->wait_caught_up(deadline())) || database->file_lags();
  const vfs::FileState missing = is_stale ? vfs::FileState::kMissingStale : vfs::FileState::kMissing;
  if (is_missing && decide(missing, members(), databases_->on_delete()) == vfs::FileAction::kDrop) {
    const Status dropped = drop_database(*this, *database, DropCause::kInferred, deadline()).status();
    if (database->is_dropped()) return Status::ok();
    base::queue_log(dropped.message());
  }
  // Only the repairer knows whether another member has a copy.
  const Status reopened = databases_->reopen(*database, vfs::Members::kAlone).status();
  return reopened ? reopened
                  : Status(Code::kRefused, reopened.message() + (is_missing ? "" : adoption_refusal_));
}

void LocalNode::drop_deleted_at_exit(Deadline deadline) {
  if (!deleted_files_) return;
  const Deadline end = part_of_time(deadline, 1, 2);
  deleted_files_->before_exit(end, [&](vfs::Database& database) {
    return drop_database(*this, database, DropCause::kInferred, end).status();
  });
}

Status LocalNode::database_opened(vfs::Database& database, const vfs::OpenParameters& parameters) {
  Status found = find_cluster(parameters);
  const Deadline end = deadline();
  for (Backoff backoff; database.is_quarantined() && databases_->repairer().fetches_first_copy(database) &&
                        backoff.pause(end);) {
  }
  adopter_->await_first_commit(database, parameters.timeout_ms.value_or(timeout_ms_));
  return found;
}

Status LocalNode::find_cluster(const vfs::OpenParameters& parameters) {
  if (!parameters.join) return Status::ok();
  const bool has_joined = consensus_->node_state() > raft::NodeState::kJoining;
  // A replica may be removed before it knows any member.
  if (has_joined || replica_.is_standby) consensus_->set_discovery_addresses(*parameters.join);
  if (has_joined) return Status::ok();
  Status joined = cluster_bootstrap_->join(*parameters.join, deadline());
  // A program that exited after the timeout would never let its node complete the restore.
  while (joined.code() == Code::kTimeout && founding_restore_->is_working())
    joined = cluster_bootstrap_->join(*parameters.join, deadline());
  if (failure_class(joined.code()) != FailureClass::kTemporary) return joined;
  base::queue_log(joined.message());  // the join continues in the background
  vfs::report_warning_to_launcher(joined.message());
  return Status::ok();
}

Result<std::string> LocalNode::recover(bool force, Deadline deadline) {
  // A failed node has what it could read of its damaged log in memory only, and the new log may have to begin
  // after the files.
  if (force && consensus_->node_state() == raft::NodeState::kPoisoned) {
    Status saved = databases_->checkpoint_locally(deadline);
    if (!saved)
      return saved.in("cannot checkpoint the readable part of the Raft log before the forced recovery");
  }
  const raft::ClusterId former = consensus_->status().identity.cluster_id;
  Result<std::string> text = consensus_->recover(force, deadline);
  Status opened = force && text ? founding_gate_->open() : Status::ok();
  if (force && text && opened && archive_) opened = expect_new_cluster(former);
  return opened ? text : opened;
}

// A host that resigns continues as a guest. A member of several cannot catch up without a leader.
bool LocalNode::must_flush_archive() {
  if (!archive_ || access_->successor() != nullptr) return false;
  const raft::NodeState state = consensus_->node_state();
  if (state == raft::NodeState::kLeader) return true;
  const bool is_leaderless = state == raft::NodeState::kLeaderless;
  if (members() == vfs::Members::kAlone) return is_leaderless || state == raft::NodeState::kPoisoned;
  return is_leaderless && consensus_->is_caught_up() && !consensus_->is_spare() &&
         databases_->applier().applied_point().index != 0;
}

void LocalNode::flush_archive(ArchiveFlush& flush) {
  if (!must_flush_archive()) return flush.outcome.reset();
  if (flush.outcome && !flush.outcome->is_ok()) return;
  const Deadline began = Clock::now() - flush.waited;
  const bool has_failed = consensus_->node_state() == raft::NodeState::kPoisoned;
  flush.outcome = has_failed ? Status(Code::kPoisoned, consensus_->status().fault) : archiver()->flush(began);
  flush.waited = Clock::now() - began;
}

void LocalNode::end_archive(const ArchiveFlush& flush, bool has_successor) {
  if (archive_) archiver()->stop();
  if (!flush.outcome || (flush.outcome->is_ok() && has_successor)) return;
  if (consensus_->is_caught_up() && !archiver()->is_behind()) return;
  const std::string message =
      "the archive may lack the last transactions of " + directory() + ": " +
      (flush.outcome->is_ok() ? "they were committed while the node was stopping"
                              : flush.outcome->message()) +
      "; keep that directory, and run its node until SELECT dqlite_archive_now() succeeds";
  base::queue_log(message, base::Level::kError);
  base::print_error(message, Clock::now() + kPrintTime);
}

bool LocalNode::begin_stop() {
  if (stopped_.exchange(true)) return false;
  state_machine_->expect_stop();
  founding_restore_->cancel();
  return true;
}

void LocalNode::stop_for_successor(Deadline deadline) {
  drop_deleted_at_exit(deadline);
  consensus_->leave(deadline);
  databases_->failed(shut_down_status());
  databases_->checkpointer().end();
}

void LocalNode::stop_as_last(Deadline deadline) {
  drop_deleted_at_exit(deadline);
  const Deadline applied = part_of_time(deadline, 1, inherits_guests_ ? 2 : 4);
  const Deadline stopped = part_of_time(deadline, 5, 8);
  // Entries that are not applied in time are in the log.
  if (inherits_guests_) (void)consensus_->wait_caught_up(applied);
  (void)consensus_->wait_applied(consensus_->status().commit_index, applied);
  consensus_->stop(stopped);
  databases_->failed(shut_down_status());
  Status checkpointed = databases_->checkpoint_locally(deadline);
  if (!checkpointed) base::queue_log(checkpointed.message());
  databases_->checkpointer().end();
}

bool LocalNode::release_locks(Deadline deadline) {
  if (!lease_server_->close(deadline) || !consensus_->leave(deadline)) return false;
  leader_balancer_->join();
  if (archive_) archiver()->join_unless_hung();
  founding_restore_->stop();
  if (deleted_files_) deleted_files_->stop();
  access_->note_release();
  databases_->release_files();
  const base::NoFork no_fork;  // a child closes the descriptor of the lock
  consensus_->release_directory();
  return true;
}

void restore_parameters(const std::string& node_directory, const raft::Identity& before) {
  Result<std::unique_ptr<raft::IdentityFile>> file =
      raft::IdentityFile::open(raft::posix_disk(), node_directory);
  Status restored = file.status();
  if (file) {
    raft::Identity identity = (*file)->identity();
    parameters_of(identity) = parameters_of(before);
    restored = (*file)->save(identity);
  }
  if (!restored) base::queue_log(restored.in("cannot restore the previous parameters").message());
}

Result<uint64_t> drop_database(LocalNode& node, vfs::Database& database, DropCause cause, Deadline deadline) {
  const std::string failure = "cannot drop " + database.name();
  const uint64_t id = database.id();
  if (id == 0) {
    const Status dropped = node.databases().drop_unwritten(database);
    return dropped ? Result<uint64_t>(0) : dropped.in(failure);
  }
  raft::Node& consensus = node.consensus();
  if (Status raised = consensus.raise_feature_level(raft::kFeatureLevelEndedStreams, deadline); !raised)
    return raised.in(failure);
  // An explicit drop needs a mark only to cancel the mark of a failed inferred drop.
  if (const bool is_inferred = cause == DropCause::kInferred;
      is_inferred || node.databases().dropped_copies().is_marked(id)) {
    const auto mark = std::make_shared<const Bytes>(codec::encode_drop_mark({id, is_inferred}));
    DQLITE_TRY(consensus.propose_anywhere(mark, deadline).status().in(failure));
  }
  const Result<raft::Index> index = consensus.propose_anywhere(
      std::make_shared<const Bytes>(codec::encode(codec::DropDatabase{id})), deadline, id);
  if (index.status().code() == Code::kUnknown)
    return index.status().in("the outcome of dropping " + database.name() + " is unknown");
  if (!index) return index.status().in(failure);
  base::log_event(base::Level::kInfo, "database dropped",
                  {{"database", database.name()}, {"index", *index}, {"node", node.directory()}});
  consensus.expect_entry(*index);
  if (Status applied = consensus.wait_applied(*index, deadline); !applied)
    return applied.in(database.name() + " was dropped, but this node has not removed it yet");
  return *index;
}

Result<uint64_t> drop_database(LocalNode& node, const std::string& name, Deadline deadline) {
  if (Status current = node.access().read_barrier(deadline); !current)
    return current.in("cannot drop " + name);
  const vfs::SharedDatabase database = node.databases().find_name(name);
  if (database != nullptr) return drop_database(node, *database, DropCause::kOrdered, deadline);
  return Status(Code::kNotFound,
                "cannot drop " + name + ": the cluster has no database of that name; see dqlite_databases");
}

}  // namespace dqlite::extension
