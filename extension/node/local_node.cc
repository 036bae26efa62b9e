#include "extension/node/local_node.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <iterator>
#include <tuple>

#include "codec/base/clock.h"
#include "codec/base/event_log.h"
#include "codec/base/fork.h"
#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/changed_files.h"
#include "extension/node/health/nested_nodes.h"
#include "extension/node/health/network_file_system.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/start/replica_parameters.h"
#include "extension/node/start/risky_options.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/open_mark.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/unchecked_commit.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {
namespace {

using std::chrono::milliseconds;

// Time limit for stopping what a failed open has started.
constexpr std::chrono::seconds kUndoTime{5};
// A replay that takes longer makes checkpoints, whatever guests still read.
constexpr std::chrono::seconds kLongestReplay{10};
constexpr milliseconds kPrintTime{250};
// Time for an exiting follower to apply the newest commits before it archives. A lost leader delays the exit by this much.
constexpr milliseconds kFlushBarrierTime{1000};
constexpr const char* kBroughtDataParameter = "brought_data";

Status shut_down_status() {
  return {Code::kUnknown, "the node was shut down by dqlite_stop() or by process exit"};
}

// Returns references to the fields that come from the URI.
auto parameters_of(auto& identity) {
  return std::tie(identity.listen, identity.timeout_ms, identity.voters, identity.standbys, identity.grace_ms,
                  identity.failure_domain, identity.weight);
}

std::string stop_notice(const std::string& obstacle) {
  return obstacle.empty() ? "" : "this node is waiting to stop: " + obstacle;
}

}  // namespace

Result<bool> LocalNode::start(const vfs::OpenParameters& parameters, StartCaller caller) {
  DQLITE_TRY(check_addresses(parameters));
  DQLITE_TRY(security_.take_from_uri(parameters));
  vfs::restore_access(node_directory());

  caller.has_guests = hooks_.has_guests();
  DQLITE_TRY_VALUE(PreparedStart start, prepare_start(paths_, caller, parameters));
  if (start.identity == nullptr) return false;
  DQLITE_TRY(assemble(std::move(start), parameters));

  if (const std::string warning = network_file_system_warning(node_directory()); !warning.empty()) {
    add_notice(warning);
    if (caller.kind != StartCaller::Kind::kTakeOver) vfs::report_warning_to_launcher(warning);
  }
  if (caller.kind != StartCaller::Kind::kTakeOver) report_risky_options(parameters);
  return true;
}

void LocalNode::report_risky_options(const vfs::OpenParameters& parameters) {
  const std::string plaintext_address = security_.settings().keyring ? "" : consensus_->status().listening_on;
  for (const std::string& warning : {unprotected_address_warning(plaintext_address, parameters),
                                     short_timeout_warning(directory(), parameters)}) {
    if (!warning.empty()) vfs::report_warning_to_launcher(warning);
  }
}

LocalNode::~LocalNode() {
  if (archive_) archiver()->stop();
  if (consensus_) consensus_->stop(Clock::now() + kUndoTime);
  if (archive_) archiver()->join();
  if (existing_data_) existing_data_->stop();
  if (opener_) opener_->stop();
  if (databases_) databases_->stop_reading();  // their threads use the node, to ask and answer members
  if (databases_) databases_->checkpointer().stop();
}

bool LocalNode::has_original_directory() const {
  return base::inode_at(node_directory()) == inode_;
}

Status LocalNode::assemble(PreparedStart start, const vfs::OpenParameters& parameters) {
  const StartPlan& plan = start.plan;
  raft::IdentityFile& file = *start.identity;
  const bool takes_over = start.caller.kind == StartCaller::Kind::kTakeOver;
  inode_ = file.at_current_location().inode;
  DQLITE_TRY_VALUE(RememberedParameters remembered, take_parameters(start, parameters));
  DQLITE_TRY(descent_.load());
  if (!plan.notice.empty()) add_notice(plan.notice);

  const raft::ClusterId former = file.identity().cluster_id;
  DQLITE_TRY_VALUE(OpenedDatabases opened, open_databases(paths_, file, !takes_over));
  if (!opened.notice.empty()) add_notice(opened.notice);
  databases_ = std::move(opened.databases);
  databases_->attach(replicator_);  // before anything can fail, because the destructor stops the checkpointer
  if (parameters.subdirectories == false && !databases_->has_subdirectories())
    DQLITE_TRY(vfs::mark_subdirectories(databases_->files(), directory(), false));
  DQLITE_TRY(start_formation(start, parameters, remembered));
  // With its address, the node would join at any later start. So its key and its role are stored first.
  if (plan.begins_join()) DQLITE_TRY(remembered.save().in(kCannotStoreJoin));
  DQLITE_TRY(remember_parameters(file, parameters));
  file_survey_ = std::make_unique<FileSurvey>(*databases_, !takes_over);

  const bool drops_deleted = remembered.value("on_delete") == "drop";
  DQLITE_TRY(vfs::OpenMark::enable(directory(), drops_deleted));
  databases_->set_on_delete(drops_deleted ? vfs::OnDelete::kDrop : vfs::OnDelete::kRestore);
  databases_->checkpointer().set_file_delay(milliseconds(file_delay_ms_));
  inherits_guests_ = takes_over || hooks_.has_guests();
  if (inherits_guests_) databases_->checkpointer().wait_for_guests(Clock::now() + kLongestReplay);

  existing_data_ = std::make_unique<ExistingData>(*databases_, *formation_);
  DQLITE_TRY(existing_data_->load());
  first_files_->exclude([this](const std::string& name) { return existing_data_->is_undecided(name); });
  existing_data_->before_membership([this] { remember_brought_data(); });
  replicator_.set_reserved_files(existing_data_->reserved_files());

  state_machine_ =
      std::make_unique<ReplicatedDatabases>(*databases_, *formation_, &existing_data_->reserved_files());
  if (!plan.archive.empty()) {
    archive_ = std::make_unique<NodeArchive>(remembered, *databases_, *state_machine_, descent_);
    replicator_.mark_time();
    if (file.identity().cluster_id != former) DQLITE_TRY(expect_new_cluster(former));
  }

  DQLITE_TRY(start_consensus(std::move(start.identity), plan));
  if (!plan.begins_join()) DQLITE_TRY(remembered.save());
  if (parameters.join && plan.action != StartPlan::Action::kJoin)
    consensus_->set_discovery_addresses(*parameters.join);
  formation_->begin(*consensus_);
  if (plan.completes_adoption) DQLITE_TRY(formation_->found(deadline()));
  log_start();

  start_access(plan, opened.refusal);
  if (!takes_over && will_adopt(start.caller.database)) first_files_->adoption().expect_step();
  existing_data_->set_restores(formation_->get(&Formation::restore).wants_data());
  existing_data_->begin({consensus_.get(), &opener_->adopter(), timeout_ms_, hooks_.may_call_sqlite},
                        !takes_over);
  if (archive_) archive_->begin(*consensus_);
  return Status::ok();
}

// The caller saves the result when the node has started with it.
Result<RememberedParameters> LocalNode::take_parameters(const PreparedStart& start,
                                                        const vfs::OpenParameters& parameters) {
  raft::IdentityFile& file = *start.identity;
  note_parameter_error(parameters.parameter_error);
  DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory()));
  remembered.repair(file);

  DQLITE_TRY(security_.reconcile(remembered));
  DQLITE_TRY_VALUE(addresses_, choose_addresses(parameters, start.listened, remembered));
  if (!addresses_.http_port.empty()) DQLITE_TRY(hooks_.listen_for_http(addresses_.http_port));
  listen_ = listen_address(parameters, start.listened);
  if (const std::string& target = file.identity().join_target; start.plan.begins_join())
    DQLITE_TRY(check_join(target, listen_, target == addresses_.advertise));

  replica_ = choose_replica_settings(parameters, remembered);
  note_parameter_error(replica_mismatch(parameters, replica_));
  client_limits_.clients = parameters.clients.value_or(client_limits_.clients);
  client_limits_.idle_ms = parameters.idle_ms.value_or(client_limits_.idle_ms);
  is_meant_to_join_ = parameters.join.has_value();
  remembered.set(kMustJoinParameter, start.plan.must_join ? "1" : "");
  remember_archive(start.plan.archive, remembered);
  archiving_member_.load(remembered, parameters.archive.has_value());
  lock_history_.load(remembered);
  member_versions_.load(remembered);
  if (parameters.on_delete) remembered.set("on_delete", parameters.on_delete == "drop" ? "drop" : "");
  if (parameters.file_delay_ms) remembered.set("file_delay", std::to_string(*parameters.file_delay_ms));
  file_delay_ms_ = remembered_file_delay_ms(remembered);

  const MutexLock lock(mutex_);
  brought_data_ = remembered.value(kBroughtDataParameter);
  return remembered;
}

Status LocalNode::start_formation(const PreparedStart& start, const vfs::OpenParameters& parameters,
                                  RememberedParameters& remembered) {
  founding_restore_ = std::make_unique<FoundingRestore>(*databases_, descent_, start.plan.archive);
  DQLITE_TRY_VALUE(const raft::Index downloaded, founding_restore_->begin(start));

  const raft::Identity& identity = start.identity->identity();
  formation_ = std::make_unique<FormationDriver>(
      FormationDriver::Parts{*databases_, *founding_restore_, parameter_writer_, listen_},
      formation::Start{
          .plan = start.plan,
          .voters = parameters.voters ? static_cast<size_t>(*parameters.voters) : identity.voters,
          .awaited_machines = std::strtoul(remembered.value(kAwaitedMachines).c_str(), nullptr, 10),
          .join = addresses_in(parameters.join.value_or("")),
          .target = addresses_in(identity.join_target),
          .downloaded = downloaded,
          .has_address = !listen_.empty(),
          .takes_over = start.caller.kind == StartCaller::Kind::kTakeOver});
  remembered.set(kAwaitedMachines, awaited_machines_text(formation_->get(&Formation::awaited_machines)));

  first_files_ = std::make_unique<FirstFiles>(*databases_, *formation_);
  return first_files_->begin(identity);
}

Status LocalNode::expect_new_cluster(const raft::ClusterId& former) {
  return descent_.store(
      {.duty = archive::Descent::Duty::kClose, .time = archive::utc_now(), .former = {former}});
}

void LocalNode::start_access(const StartPlan& plan, const std::string& adoption_refusal) {
  leader_dialer_ = std::make_unique<LeaderDialer>(*consensus_, security_.settings());
  access_ = std::make_unique<vfs::HostAccess>(*databases_);
  access_->lease_from(*leader_dialer_, milliseconds(client_limits_.idle_ms));
  if (inherits_guests_) access_->expect_guests();
  opener_ = std::make_unique<DatabaseOpener>(*this, plan, adoption_refusal);
  lease_server_ = std::make_unique<vfs::LeaseServer>(*access_, hooks_.lease_service);
  leader_balancer_ = std::make_unique<LeaderBalancer>(*consensus_, *lease_server_);
}

// True if the open that starts this node continues with an adoption or an import. `name` may be empty.
bool LocalNode::will_adopt(const std::string& name) {
  if (!name.empty() && opener_->adopter().is_needed(name)) return true;
  return consensus_->node_state() <= raft::NodeState::kJoining && vfs::is_import_ordered(directory());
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

Status LocalNode::start_consensus(std::unique_ptr<raft::IdentityFile> file, const StartPlan& plan) {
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
  options.has_archive = archive_ != nullptr;
  options.security = security_.settings();
  options.is_first_join = plan.begins_join();
  options.first_state = first_files_.get();
  options.local_data = existing_data_.get();
  options.client_arrived = hooks_.client_arrived;
  options.serves_http =
      addresses_.http_at_listen && (!options.security.keyring || options.security.allows_plaintext);
  options.log_leaves_free = [databases = databases_.get()] { return databases->checkpoint_space(); };
  if (archive_) options.log_hold = [archive = archive_.get()] { return archive->hold(); };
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
  replicator_.connect(*consensus_, *formation_);
  databases_->begin_reading(cluster.is_set() ? members() : vfs::Members::kAlone);
  return Status::ok();
}

Status LocalNode::check_parameters(const vfs::OpenParameters& parameters, vfs::Origin origin) {
  DQLITE_TRY(check_addresses(parameters));
  note_parameter_error(file_delay_mismatch(parameters, file_delay_ms_));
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

// Makes the check that precedes a founding, so that a member which has lost its directory is not ready. Returns the refusal.
std::string LocalNode::address_conflict() {
  if (listen_.empty() || consensus_->node_state() != raft::NodeState::kNew) return "";
  // A founding may block the consensus, so the check would wait.
  if (formation_->get(&Formation::phase) == formation::Phase::kFounding) return "";

  const Status unclaimed = consensus_->check_unclaimed(false);
  return unclaimed.code() == Code::kNotLeader ? unclaimed.message() : "";
}

// A part of the node reports a condition with one line here: see HealthFacts for the lists.
HealthFacts LocalNode::health_facts(HealthUse use) {
  HealthFacts facts;
  facts.membership_obstacle = formation_->admit(FormationDriver::Kind::kMembership).cause.message();
  if (facts.membership_obstacle.empty() && use == HealthUse::kReadiness)
    facts.membership_obstacle = address_conflict();
  // These two precede the status, which then shows the result of work that has just ended.
  facts.is_adopting = first_files_->adoption().is_pending();
  facts.is_founding = formation_->has_founding_request();
  facts.status = use == HealthUse::kPeriodic ? consensus_->recent_status() : consensus_->status();
  facts.directory = directory();
  facts.is_caught_up =
      facts.status.has_synced && consensus_->is_caught_up() && !consensus_->replays_history();
  facts.is_meant_to_join = is_meant_to_join_;
  facts.missing_voters = formation_->commit_obstacle();
  facts.expired_certificate = security_.expiry();
  facts.storage_faults.push_back(databases_->applier().apply_waits_for());
  facts.problems.push_back(why_unreachable(facts.status));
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
  facts.warnings.push_back(vfs::unchecked_commit_warning(directory()));
  std::ranges::move(nested_node_warnings(directory()), std::back_inserter(facts.warnings));
  if (facts.status.feature_level >= raft::kFeatureLevelFiles)
    facts.files_warnings = files_warnings(directory());
  facts.warnings.push_back(file_survey_->mount_warning());
  facts.warnings.push_back(base::event_log_trouble());
  for (std::string& stray : databases_->strays().warnings()) facts.warnings.push_back(std::move(stray));
  facts.warnings.push_back(formation_->get(&Formation::notice, Clock::now()));
  facts.warnings.push_back(first_files_->warning());
  facts.warnings.push_back(stop_notice(facts.status.stop_obstacle));
  if (archive_) {
    archive::ArchiveState archived = archiver()->state();
    std::ranges::move(archived.warnings, std::back_inserter(facts.warnings));
    facts.has_archive_fork = archived.has_fork;
    facts.notices.push_back(archived.problem);
  }
  facts.archiving_member = archiving_member_.id();
  monitor_.add_facts(*databases_, facts);
  if (archive_ && is_only_member(facts.status) && !facts.lost_databases.empty())
    facts.warnings.push_back(restore_advice(directory(), archiver()->location()));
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
    // The recreation of a deleted file must not disturb the removal of the whole directory.
    if (!is_unused() || !removal_watch_.has_changed(directory())) monitor_.check_files(*databases_);
    formation_->tick();
    remember_archiving_member();
    const HealthFacts facts = health_facts(HealthUse::kPeriodic);
    const Health health = assess_health(facts);
    consensus_->set_fitness(health.fitness);
    monitor_.report_removal(facts.status);
    monitor_.report_rollback(directory(), facts.status);
    monitor_.report_losses(*databases_, facts);
    if (base::is_logging()) monitor_.log_warnings(*databases_, health);
    if (health.fitness == raft::Fitness::kFit) leader_balancer_->check(facts.status);
    save_facts_for_launchers();
  } catch (const std::exception&) {
    // The next check repeats all of this.
  }
}

void LocalNode::add_user() {
  if (users_++ == 0 && is_private()) databases_->checkpointer().resume();
}

void LocalNode::remove_user() noexcept {
  if (--users_ != 0 || !is_unused() || is_stopped()) return;

  try {
    // The replay after a start writes files, too.
    (void)databases_->leadership().wait_timed_out(milliseconds(timeout_ms_));
    databases_->checkpointer().pause(milliseconds(timeout_ms_),
                                     [this] { return !is_unused() || is_stopped(); });
  } catch (const std::exception&) {
    // Memory has run out. The node continues as if it was in use.
  }
}

bool LocalNode::is_unused() const {
  return is_private() && users_ == 0 && lease_server_->guest_count() == 0;
}

bool LocalNode::is_idle() {
  if (!is_private() || is_stopped() || lease_server_->guest_count() != 0 || hooks_.has_guests()) return false;
  // Only a running node takes the deletion of a file for a drop.
  if (databases_->on_delete() == vfs::OnDelete::kDrop) return false;

  const raft::NodeState state = consensus_->node_state();
  const bool is_alone = state == raft::NodeState::kLeader && consensus_->is_caught_up() &&
                        is_only_member(consensus_->recent_status());
  return (state == raft::NodeState::kNew || is_alone) && has_complete_files();
}

bool LocalNode::has_complete_files() {
  return std::ranges::all_of(databases_->databases(), [](const vfs::SharedDatabase& database) {
    if (database->id() == 0) return true;
    return !database->file_lags() && database->versions().file().locate() == vfs::FileState::kInPlace;
  });
}

void LocalNode::remember_archiving_member() {
  if (!archive_ && has_original_directory())
    archiving_member_.update(consensus_->recent_status(), parameter_writer_);
}

void LocalNode::save_facts_for_launchers() {
  if (!has_original_directory()) return;

  lock_history_.save(parameter_writer_);
  member_versions_.save(consensus_->recent_status(), parameter_writer_);
}

void LocalNode::remember_brought_data() {
  const std::string value = existing_data_->has_selected_files() ? "1" : "0";
  const Status stored = parameter_writer_.store(kBroughtDataParameter, value);
  if (!stored.is_ok()) base::queue_log(stored.message());

  const MutexLock lock(mutex_);
  brought_data_ = value;
}

std::optional<bool> LocalNode::has_brought_data() {
  const MutexLock lock(mutex_);
  if (brought_data_.empty()) return std::nullopt;
  return brought_data_ == "1";
}

vfs::Members LocalNode::members() {
  return is_only_member(consensus_->status()) ? vfs::Members::kAlone : vfs::Members::kSeveral;
}

Result<std::string> LocalNode::recover(bool force, Deadline deadline, const std::string& damage) {
  // A failed node has what it could read of its damaged log in memory only, and the new log may have to begin
  // after the files.
  if (force && consensus_->node_state() == raft::NodeState::kPoisoned) {
    Status saved = databases_->checkpoint_locally(deadline);
    if (!saved)
      return saved.in("cannot checkpoint the readable part of the Raft log before the forced recovery");
  }
  const raft::ClusterId former = consensus_->status().identity.cluster_id;
  Result<std::string> text = consensus_->recover(force, deadline, damage);
  Status opened =
      force && text ? formation_->run({.kind = FormationDriver::Kind::kRelease}, deadline) : Status::ok();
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

  const bool replaces_leader =
      state == raft::NodeState::kFollower && !archive_->can_leave_to_leader(consensus_->status());
  return (is_leaderless || replaces_leader) && consensus_->is_caught_up() && !consensus_->is_spare() &&
         databases_->applier().applied_point().index != 0;
}

void LocalNode::flush_archive(ArchiveFlush& flush) {
  if (!must_flush_archive()) return flush.outcome.reset();
  if (flush.outcome && !flush.outcome->is_ok()) return;
  const Deadline began = Clock::now() - flush.waited;
  if (!flush.outcome && consensus_->node_state() == raft::NodeState::kFollower)
    (void)consensus_->read_barrier(Clock::now() + kFlushBarrierTime);

  const raft::NodeStatus status = consensus_->status();
  if (status.node_state == raft::NodeState::kPoisoned) {
    flush.outcome = Status(Code::kPoisoned, status.fault);
  } else {
    flush.outcome = archiver()->flush(began, archive_->members_changed_at(status));
  }
  flush.waited = Clock::now() - began;
}

void LocalNode::end_archive(const ArchiveFlush& flush, bool has_successor) {
  if (archive_) archiver()->stop();
  if (!flush.outcome || (flush.outcome->is_ok() && has_successor)) return;
  if (consensus_->is_caught_up() && !archiver()->is_behind()) return;

  // A follower cannot stop the commits of the other members.
  const raft::NodeStatus status = consensus_->status();
  const auto continues = [](const raft::MemberStatus& each) {
    return !each.is_self && may_be_archiving(each);
  };
  if (status.node_state == raft::NodeState::kFollower && std::ranges::any_of(status.members, continues))
    return;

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
  databases_->checkpointer().resume();
  state_machine_->expect_stop();
  formation_->cancel();
  first_files_->cancel();
  return true;
}

void LocalNode::stop_for_successor(Deadline deadline) {
  save_facts_for_launchers();
  opener_->drop_deleted_at_exit(deadline);
  consensus_->stop(deadline);
  databases_->failed(shut_down_status());
  databases_->checkpointer().end();
}

Clock::duration LocalNode::await_cluster(raft::LeaveStep step) {
  constexpr std::chrono::milliseconds kReportInterval{1500};
  const Deadline began = Clock::now();
  for (std::string reported;;) {
    const Status prepared = consensus_->prepare_stop(step, Clock::now() + kReportInterval);
    if (prepared.code() != Code::kBusy) return Clock::now() - began;

    const std::string notice = stop_notice(prepared.message());
    if (std::exchange(reported, notice) == notice) continue;
    base::queue_log(notice, base::Level::kInfo);
    vfs::report_progress_to_launcher(notice);
  }
}

Clock::duration LocalNode::stop_as_last(Deadline deadline) {
  monitor_.report_rollback(directory(), consensus_->status());  // a short program ends before a health check
  remember_archiving_member();
  opener_->drop_deleted_at_exit(deadline);
  const Deadline applied = part_of_time(deadline, 1, inherits_guests_ ? 2 : 4);
  const Deadline stopped = part_of_time(deadline, 5, 8);
  // Entries that are not applied in time are in the log.
  if (inherits_guests_) (void)consensus_->wait_caught_up(applied);
  (void)consensus_->wait_applied(consensus_->status().commit_index, applied);
  const Clock::duration waited = await_cluster(raft::LeaveStep::kHandOver);
  consensus_->stop(stopped + waited);
  databases_->failed(shut_down_status());
  // A guest may have come, written and left since the node was found idle.
  const auto lags = [](const vfs::SharedDatabase& database) { return database->file_lags(); };
  if (!stops_idle_ || std::ranges::any_of(databases_->active_databases(), lags)) {
    const Status checkpointed = databases_->checkpoint_locally(deadline + waited);
    if (!checkpointed) base::queue_log(checkpointed.message());
  }
  save_facts_for_launchers();
  databases_->checkpointer().end();
  return waited;
}

bool LocalNode::release_locks(Deadline deadline) {
  if (!lease_server_->close(deadline) || !consensus_->stop(deadline)) return false;
  leader_balancer_->join();
  existing_data_->stop();
  if (archive_) archiver()->join_unless_hung();
  formation_->stop();
  opener_->stop();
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

}  // namespace dqlite::extension
