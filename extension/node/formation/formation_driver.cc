#include "extension/node/formation/formation_driver.h"

#include <exception>

#include "codec/base/threads/thread.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/start/keyless_start.h"
#include "extension/node/start/start_inspection.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// The consensus and the reservations do not report their changes, so a waiting caller reads them this often.
constexpr std::chrono::milliseconds kObservationInterval{10};

formation::Observed observation_of(const raft::Node& node) {
  const raft::NodeStatus status = node.recent_status();
  formation::Observed seen{
      .state = status.node_state,
      .id = status.identity.node_id,
      .is_alone = is_only_member(status),
      .is_spare = node.is_spare(),
      .replays_history = node.replays_history(),
      .lacks_founders = status.lacks_founders,
      .has_asked_listed = status.listed_nodes.finding != raft::ListedNodes::Finding::kPending,
      .other_cluster = other_cluster_warning(status),
      .obstacle = status.fault.empty() ? status.warning : status.fault};
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role == raft::MemberRole::kVoter) seen.voters++;
    if (raft::is_replica(each.member, each.replica)) seen.replicas.push_back(each.member.address);
  }
  return seen;
}

// A spare is never told of a leader, so it does not wait for one.
Status join_and_find_leader(raft::Node& node, const base::Addresses& targets, Deadline deadline) {
  DQLITE_TRY(node.join(base::list_text(targets), deadline));

  const raft::NodeStatus status = node.status();
  if (status.leader != 0 || is_spare(status)) return Status::ok();
  Status led = node.wait_leader(deadline);
  if (led.code() != Code::kNoQuorum) return led;

  const std::string warning = node.status().warning;
  return {Code::kNoQuorum,
          "this node is a member, but no leader is known; a majority of the cluster's voters must be "
          "running and reachable" +
              (warning.empty() ? "" : "; " + warning)};
}

}  // namespace

std::string awaited_machines_text(size_t machines) {
  return machines == 0 ? "" : std::to_string(machines);
}

base::Addresses addresses_in(const std::string& list) {
  Result<base::Addresses> parsed = base::parse_address_list(list);
  return parsed.is_ok() ? std::move(*parsed) : base::Addresses();
}

FormationDriver::FormationDriver(Parts parts, const formation::Start& start)
    : parts_(std::move(parts)), formation_(start, parts_.storage.databases().checks()) {}

void FormationDriver::begin(raft::Node& node) {
  {
    const MutexLock lock(mutex_);
    node_ = &node;
  }
  run_background_effects();
}

void FormationDriver::cancel() {
  parts_.restore->cancel();
  const MutexLock lock(mutex_);
  step(formation::Stop());
}

void FormationDriver::stop() {
  cancel();
  std::thread thread;
  {
    const MutexLock lock(mutex_);
    thread = std::move(archive_thread_);
  }
  if (thread.joinable()) thread.join();
}

// --- events ---

formation::Effect FormationDriver::step(formation::Event event) {
  formation::Effect effect = formation_.step(std::move(event), Clock::now());
  summary_ = formation_.summary();
  return effect;
}

// The state of a new member is published a moment before its ID.
void FormationDriver::observe() {
  if (node_ == nullptr) return;

  formation::Observed seen = observation_of(*node_);
  const bool is_member = seen.state > raft::NodeState::kJoining && seen.state < raft::NodeState::kPoisoned;
  if (!is_member || seen.id != 0) step(std::move(seen));
}

void FormationDriver::note(formation::Event event) {
  const MutexLock lock(mutex_);
  if (std::holds_alternative<formation::FileOpened>(event)) observe();
  step(std::move(event));
  changed_.notify_all();
}

void FormationDriver::leadership_gained(raft::Term term) {
  note(formation::LeadershipChanged{term});
  tick();
}

void FormationDriver::leadership_lost() {
  const MutexLock lock(mutex_);
  step(formation::LeadershipChanged{0});
  told_term_ = 0;
  parts_.storage.leadership_lost();
}

void FormationDriver::tick() {
  if (raft::Node* node = known_node(); node != nullptr && !is_serving())
    (void)node->status();  // refreshes the members
  run_background_effects();
}

raft::Node* FormationDriver::known_node() {
  const MutexLock lock(mutex_);
  return node_;
}

// Runs what no caller waits for, and tells the databases whether they may commit.
void FormationDriver::run_background_effects() {
  {
    const MutexLock lock(mutex_);
    if (node_ == nullptr) return;

    observe();
    (void)perform(step(formation::Tick()), {}, Deadline::max());  // the next tick retries
    node_->set_awaits_second_voter(formation_.awaited_voters() == 2);
    if (formation_.commit_term() == told_term_) return;
  }

  const MutexLock applying(parts_.storage.databases().applying());
  const MutexLock lock(mutex_);
  const raft::Term term = formation_.commit_term();
  if (std::exchange(told_term_, term) == term) return;
  if (term == 0) return parts_.storage.leadership_lost();
  parts_.storage.leadership_gained(term);
}

// --- requests ---

formation::Verdict FormationDriver::admit(Kind kind) {
  const MutexLock lock(mutex_);
  observe();
  return formation_.admit({.kind = kind});
}

std::string FormationDriver::commit_obstacle() {
  if (is_serving() || !get(&Formation::leads)) return {};
  return admit(Kind::kCommit).cause.message();
}

Status FormationDriver::run(Request request, Deadline deadline, const Update& update) {
  request.began = Clock::now();
  Status result = repeat(request, deadline, update);
  run_background_effects();
  return result;
}

Status FormationDriver::found(Deadline deadline) {
  struct Counted {
    explicit Counted(std::atomic<int>& requests) : count(requests) { count++; }
    ~Counted() { count--; }
    std::atomic<int>& count;
  };
  const Counted counted(founding_requests_);
  return run({.kind = Kind::kFound}, deadline);
}

Status FormationDriver::repeat(Request& request, Deadline deadline, const Update& update) {
  formation::Verdict verdict;
  for (;;) {
    if (update) DQLITE_TRY(update(request));

    const MutexLock lock(mutex_);
    observe();
    if (std::optional<Status> result = perform_all(request, deadline)) return std::move(*result);

    verdict = formation_.admit(request);
    if (!verdict.delays(request)) break;
    (void)changed_.wait_until(mutex_, Clock::now() + kObservationInterval);
  }

  if (verdict.kind != formation::Verdict::Kind::kProceed) return verdict.cause;
  if (!verdict.cause.is_ok()) vfs::report_warning_to_launcher(verdict.cause.message());
  return Status::ok();
}

// Returns the result of the request if an effect has ended it. The preparations do not count against `deadline`.
std::optional<Status> FormationDriver::perform_all(Request& request, Deadline& deadline) {
  using enum formation::Effect::Kind;
  for (;;) {
    const Deadline began = Clock::now();
    request.has_timed_out = began >= deadline;
    const formation::Effect effect = step(request);
    if (effect.kind == kNone) return std::nullopt;

    if (effect.kind == kFound && formation_.installs_data(request)) deadline = Deadline::max();
    Status result = perform(effect, request, deadline);
    if (effect.ends_request(result)) return result;
    if (deadline != Deadline::max()) deadline += Clock::now() - began;
  }
}

Status FormationDriver::join(const std::string& typed, Deadline deadline, bool is_parameter) {
  const Result<base::Addresses> targets = base::parse_address_list(typed);
  if (!targets.is_ok()) return targets.status().in("cannot join a cluster");

  const std::string list = base::list_text(*targets);
  const raft::NodeStatus status = known_node()->recent_status();
  const bool is_own_address = list == parts_.listen || list == status.address;
  DQLITE_TRY(
      check_join(list, parts_.listen, is_own_address && status.node_state <= raft::NodeState::kJoining));
  if (status.node_state == raft::NodeState::kNew) DQLITE_TRY(check_reachable(list, parts_.listen, deadline));
  if (status.node_state == raft::NodeState::kNew && parts_.is_confined)
    DQLITE_TRY(check_keyless_join(list, deadline));

  return run({.kind = Kind::kJoin, .targets = *targets, .is_parameter = is_parameter}, deadline);
}

Status FormationDriver::take_restore(const vfs::OpenRequest& open) {
  DQLITE_TRY_VALUE(RestoreRequest wanted, parts_.restore->request_of(open.parameters));
  if (wanted.at.empty()) return Status::ok();

  // After the refusal of one name, an open of another name may still restore.
  if (std::string name = caller_of(open, StartCaller::Kind::kOpenOrCreate).database; !name.empty()) {
    const MutexLock lock(mutex_);
    restored_name_ = std::move(name);
  }
  return run({.kind = Kind::kRestore, .restore = std::move(wanted)}, Deadline::max());
}

Result<raft::Index> FormationDriver::poll() {
  using enum formation::Verdict::Kind;
  const MutexLock lock(mutex_);
  const Request request{.kind = Kind::kFirstState, .began = Clock::now()};
  DQLITE_TRY(perform(step(request), request, request.began));

  const formation::Verdict verdict = formation_.admit(request);
  if (verdict.kind == kProceed) return formation_.restored_index();
  return verdict.kind == kRefuse ? verdict.cause : Status(Code::kBusy, verdict.cause.message());
}

// --- effects ---

// An effect that has begun always ends, or later requests would wait for it forever.
Status FormationDriver::perform(const formation::Effect& effect, const Request& request, Deadline deadline) {
  if (effect.kind == formation::Effect::Kind::kNone) return Status::ok();
  if (effect.kind == formation::Effect::Kind::kAskArchive) {
    ask_archive(effect);
    return Status::ok();
  }

  raft::Node& node = *node_;
  Status result;
  try {
    {
      const MutexUnlock unlock(mutex_);
      result = block_on(node, effect, request, deadline);
    }
    observe();
    step(formation::Ended{effect.kind, result});
  } catch (const std::exception&) {
    step(formation::Ended{effect.kind, Status::unexplained(Code::kUnknown)});
    throw;
  }
  changed_.notify_all();
  return result;
}

Status FormationDriver::block_on(raft::Node& node, const formation::Effect& effect, const Request& request,
                                 Deadline deadline) const {
  using enum formation::Effect::Kind;
  switch (effect.kind) {
    case kCheckAddress:
      return node.check_unclaimed(request.file != StartFacts::File::kEmpty);
    case kStoreRestore:
      return parts_.restore->store_duty(effect.restore);
    case kStoreMachines:
      DQLITE_TRY(parts_.storage.databases().check_directory());
      return parts_.writer.store(kAwaitedMachines, awaited_machines_text(effect.machines))
          .in(request.kind == Kind::kJoin ? kCannotStoreJoin : "cannot create a cluster");
    case kFound:
      if (effect.resumes) parts_.storage.applier().applied(1, 1);
      return node.bootstrap(effect.resumes, deadline);
    case kJoin:
      if (request.is_parameter && node.node_state() == raft::NodeState::kNew)
        DQLITE_TRY(parts_.writer.store(kMustJoinParameter, "1").in(kCannotStoreJoin));
      return join_and_find_leader(node, request.targets, deadline);
    case kForce:
      return node.found_without_missing(deadline);
    default:
      return Status::ok();
  }
}

// The previous thread has released the mutex for the last time, so it ends at once.
void FormationDriver::ask_archive(const formation::Effect& effect) {
  const auto attempt = [this](const formation::Effect& asked, const std::string& name) {
    const auto report = [this](std::string text) { note(formation::RestoreProgressed{std::move(text)}); };
    note(parts_.restore->attempt(asked.restore, asked.resumes, name, report));
  };

  try {
    if (archive_thread_.joinable()) archive_thread_.join();
    archive_thread_ = base::start_thread("dqlite-restore", std::bind_front(attempt, effect, restored_name_));
  } catch (const std::exception& error) {
    step(formation::ArchiveAnswered{archive_unanswered(formation_.restore().from, error.what())});
  }
}

Status FormationDriver::install() {
  note(formation::RestoreProgressed{"this node is installing the databases that it has restored"});
  Status installed = parts_.restore->install();
  note(formation::RestoreProgressed());
  return installed;
}

}  // namespace dqlite::extension
