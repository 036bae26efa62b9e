// The admin commands about locks (raft/locks/README.md).
#include <algorithm>

#include "codec/base/text/lists.h"
#include "codec/cluster_lock.h"
#include "codec/file_store.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/connection_locks.h"
#include "extension/node/health/failover.h"
#include "extension/node/start/backoff.h"
#include "extension/server/admin/files_commands.h"
#include "extension/server/admin/node_commands.h"
#include "vfs/replica/checkpointer.h"

namespace dqlite::extension {
namespace {

using codec::LockRequest;
using codec::LockView;

// --- a launcher's request ---

// No program will make the first write, because it starts only when it has the lock.
Status become_member(LocalNode& node, Deadline deadline) {
  if (node.consensus().node_state() > raft::NodeState::kJoining) return Status::ok();
  if (!node.settings().replica.is_standby) return node.formation().found(deadline);
  return {Code::kNoQuorum, assess_health(node.health().facts()).summary};
}

// A program would take a database that is still a plain file on another machine for its first start.
bool is_ready_for_program(LocalNode& node, const HealthFacts& facts, const std::string& database) {
  if (!assess_health(facts).is_ready) return false;
  return database.empty() || node.existing_data().reserved_files().check(database).is_ok();
}

// A program that lists its directory would miss the databases that are still plain files on other machines.
Status request_remote_files(LocalNode& node) {
  const raft::NodeStatus status = node.consensus().recent_status();
  Reservations& reservations = node.existing_data().reserved_names();
  Status outcome;
  for (const std::string& name : reservations.names()) {
    if (std::ranges::contains(reservations.holders_of(name), status.identity.instance,
                              &Reservations::Machine::instance))
      continue;

    Status arrived = node.existing_data().reserved_files().check_arriving(name, status);
    if (outcome.is_ok()) outcome = std::move(arrived);
  }
  return outcome;
}

// Programs look at the size of a file to decide whether to create their tables. `database` is empty for a directory.
raft::Index catch_up_with_grant(LocalNode& node, const LockView& lock, const std::string& database,
                                Deadline deadline) {
  node.consensus().expect_entry(lock.fence.epoch);
  if (!node.consensus().wait_applied(lock.fence.epoch, deadline).is_ok()) return 0;

  for (const vfs::SharedDatabase& each : node.databases().all()) {
    const bool is_selected = database.empty() || each->name() == database;
    if (!is_selected || each->committed().file_page_count != 0) continue;
    node.storage().checkpointer().update_file(each->name(), vfs::FileUpdate::kFirstContent,
                                              deadline - Clock::now());
  }
  return Clock::now() < deadline ? node.consensus().status().applied_index : 0;
}

// Ends the leader's waits at a first start and after a restart (raft/locks/lock_arbiter.h).
void await_no_other_member(LockRequest& claim, raft::NodeId self) {
  claim.successor = self;
  claim.last_run.is_witnessed = true;
}

Status ask_for_launcher(LocalNode& node, LockRequest request, const std::string& database,
                        codec::FilesReadiness files, Deadline deadline, codec::LockAnswer& answer) {
  raft::Node& consensus = node.consensus();
  const bool waits = request.action == LockRequest::Action::kClaim && !request.fence.is_set();
  const uint32_t level = consensus.recent_status().feature_level;
  if (waits) {
    DQLITE_TRY(become_member(node, deadline));
    const bool has_files = files != codec::FilesReadiness::kUnused;
    if (const uint32_t needed = has_files ? raft::kFeatureLevelFiles : raft::kFeatureLevelLocks;
        level < needed)
      DQLITE_TRY(consensus.raise_feature_level(needed, deadline)
                     .in(has_files ? "cannot use --files" : "cannot use --single"));
    DQLITE_TRY(check_uses_files(node, request.name, files));
    request.successor = origin_of_data(node);
  } else if (!request.fence.is_set() && level < raft::kFeatureLevelLocks) {
    return Status::ok();  // no claim has reached a leader
  }

  if (request.action == LockRequest::Action::kClaim) {
    const HealthFacts facts = node.health().facts(NodeHealth::Use::kPeriodic);
    answer.is_ready = request.is_ready =
        files != codec::FilesReadiness::kNotReady && is_ready_for_program(node, facts, database);
    request.report.files_problem = files_problem_of(facts, request.name);
    request.details.unreached = unreached_members(facts.status);
  }

  const raft::NodeStatus status = consensus.recent_status();
  node.stored_facts().lock_history().handle_request(request, status.identity.node_id);
  if (request.action == LockRequest::Action::kRelease && files == codec::FilesReadiness::kReturning)
    return Status::ok();  // LockHistory sends the release when the launcher is ready again
  if (waits && files == codec::FilesReadiness::kSource)
    await_no_other_member(request, status.identity.node_id);

  DQLITE_TRY_VALUE(const std::vector<LockView> locks, consensus.ask_locks(request, deadline));
  answer.lock = codec::lock_named(locks, request.name);

  // This machine may have the only copy of large open files, so it keeps its former lock until it can take the next one.
  const bool defers_release = waits && files != codec::FilesReadiness::kUnused && !request.is_ready;
  const std::optional<LockRequest> release =
      node.stored_facts().lock_history().handle_view(request, answer.lock);
  if (release && !defers_release) (void)consensus.ask_locks(*release, deadline);  // the next claim retries

  answer.own_address = status.address;
  answer.holder_endpoint = endpoint_for(status, answer.lock.address);
  if (!waits || answer.lock.fence.claim != request.fence.claim) return Status::ok();

  if (database.empty()) DQLITE_TRY(request_remote_files(node));
  answer.applied_index = catch_up_with_grant(node, answer.lock, database, deadline);
  return Status::ok();
}

// Like a first write, a first lock makes a new node a cluster.
Status ask_for_application(LocalNode& node, const LockRequest& request, Deadline deadline,
                           codec::LockAnswer& answer) {
  raft::Node& consensus = node.consensus();
  if (request.action == LockRequest::Action::kClaim && !request.fence.is_set()) {
    DQLITE_TRY(become_member(node, deadline));
    if (consensus.recent_status().feature_level < raft::kFeatureLevelLocks)
      DQLITE_TRY(consensus.raise_feature_level(raft::kFeatureLevelLocks, deadline));
  }
  return ask_for_connection(consensus, node.directory(), request, deadline, answer);
}

codec::LockAnswer answer_claim(LocalNode& node, const CommandCall& call, const admin::Claim& claim) {
  codec::LockAnswer answer;
  const Status asked =
      codec::is_connection_lock(claim.request.name)
          ? ask_for_application(node, claim.request, call.deadline(), answer)
          : ask_for_launcher(node, claim.request, claim.database, claim.files, call.deadline(), answer);
  answer.status = with_refusal(asked, node.consensus());
  // Another process takes over from a host that stops, so the launcher must not give up.
  if (!asked.is_ok() && node.shutdown().has_begun()) answer.status = {Code::kBusy, asked.message()};
  return answer;
}

Status check_caller_fence(LocalNode& node, const CommandCall& call) {
  const Status checked = node.consensus().check_fence(call.fence);
  if (checked.is_ok()) return Status::ok();
  return Status(Code::kNotCommitted, "transaction not committed: " + checked.message());
}

// --- switchover ---

Status check_lock_name(const admin::OptionalText& name, const char* function) {
  if (!name || codec::is_lock_name(*name)) return Status::ok();
  return {Code::kInvalid, std::string("invalid argument to ") + function +
                              "(): expected the name of a lock as text; " + codec::kLockNameRule};
}

Result<LockView> choose_lock(std::vector<LockView> locks, const std::string& name) {
  std::erase_if(locks, [](const LockView& lock) {
    return !lock.fence.is_set() || codec::is_connection_lock(lock.name);
  });
  if (locks.empty())
    return Status(Code::kRefused, "switchover refused: no program runs under dqlite-run --single");
  if (name.empty() && locks.size() == 1) return locks.front();
  if (const LockView named = codec::lock_named(locks, name); named.fence.is_set()) return named;

  const std::string names = base::join(locks, ", ", &LockView::name);
  const std::string cause = name.empty() ? "several locks are held" : "nobody holds the lock '" + name + "'";
  return Status(Code::kRefused, "switchover refused: " + cause + "; name one of these locks: " + names);
}

// Returns 0 if any member will do.
Result<raft::NodeId> choose_successor(const std::optional<admin::Member>& wanted,
                                      const raft::NodeStatus& status) {
  if (!wanted) return raft::NodeId{0};

  raft::MemberChange named;
  DQLITE_TRY(name_member(*wanted, "dqlite_switchover", named));
  raft::Configuration members;
  for (const raft::MemberStatus& each : status.members) {
    if (named.id != 0 ? each.member.id == named.id : each.member.address == named.address)
      return each.member.id;
    members.members.push_back(each.member);
  }
  return Status(Code::kNotFound, "there is no member " +
                                     (named.id != 0 ? std::to_string(named.id) : "at " + named.address) +
                                     "; the members are " + raft::text(members));
}

Status switchover_timed_out(const LockRequest& order, const LockView& lock) {
  if (lock.fence != order.fence)
    return {Code::kTimeout, "timed out: the program has stopped, and has not started on another machine yet"};

  const std::string program = "timed out: the program on " + lock.address;
  if (order.is_forced)
    return {
        Code::kTimeout,
        program +
            " is not known to have ended yet; the switchover continues when it has, or when its lock expires"};
  return {
      Code::kTimeout,
      program +
          " has not exited after SIGTERM yet; the switchover continues when it does; to kill the program, repeat the switchover with 'force'"};
}

// The order is repeated, because a new leader does not know it.
Result<LockView> await_successor(LocalNode& node, const LockRequest& order, const CommandCall& call) {
  const Deadline deadline = call.deadline();
  for (Backoff backoff;;) {
    DQLITE_TRY_VALUE(const std::vector<LockView> locks, node.consensus().ask_locks(order, call.deadline()));
    const LockView lock = codec::lock_named(locks, order.name);
    if (lock.fence != order.fence && lock.is_running) return lock;

    if (call.is_cancelled()) return interrupted();
    if (!backoff.pause(deadline)) return switchover_timed_out(order, lock);
  }
}

// The holder's report may be a moment older than this machine's own. A mere warning about its files is not the cause of a refusal.
Status with_files_problem(const Status& refusal, LocalNode& node, const LockView& lock) {
  for (const Advice& each : files_warnings(node.directory())) {
    if (each.is_failure && each.lost_with_lock == lock.name)
      return {Code::kRefused, "switchover refused: " + each.text};
  }

  if (lock.report.files_problem.empty()) return refusal;
  return {Code::kRefused, refusal.message() + "; if it runs there, see 'dqlite-ctl status' about this: " +
                              lock.report.files_problem};
}

Result<std::string> switch_over(LocalNode& node, const CommandCall& call,
                                const std::optional<admin::Member>& wanted, const admin::OptionalText& name,
                                const admin::OptionalText& force) {
  DQLITE_TRY(check_lock_name(name, "dqlite_switchover"));
  if (force && *force != admin::kForce) {
    return Status(
        Code::kInvalid,
        "invalid argument to dqlite_switchover(): expected 'force' or NULL after the name of the lock");
  }

  raft::Node& consensus = node.consensus();
  const raft::NodeStatus status = consensus.status();
  DQLITE_TRY_VALUE(const raft::NodeId successor, choose_successor(wanted, status));

  std::vector<LockView> locks;
  if (status.feature_level >= raft::kFeatureLevelLocks) {
    DQLITE_TRY_VALUE(locks, consensus.ask_locks({}, call.deadline()));
  }
  DQLITE_TRY_VALUE(const LockView before, choose_lock(std::move(locks), name.value_or("")));
  if (before.member == successor) return before.address;

  LockRequest order{LockRequest::Action::kSwitchover, before.name, before.fence, successor};
  order.is_forced = force.has_value();
  const Result<LockView> moved = await_successor(node, order, call);
  if (moved.status().code() == Code::kRefused) return with_files_problem(moved.status(), node, before);
  DQLITE_TRY(moved);

  const LockView& after = *moved;
  if (successor == 0 || after.member == successor) return after.address;
  return Status(Code::kRefused,
                "switchover failed: the program runs on " + after.address +
                    " instead, because the chosen launcher has stopped waiting or its node is not ready");
}

// --- forget ---

Result<std::string> choose_service(std::vector<LockView> locks, const admin::OptionalText& name) {
  DQLITE_TRY(check_lock_name(name, "dqlite_forget"));

  std::erase_if(
      locks, [](const LockView& lock) { return lock.report.service == codec::RunReport::Service::kUnknown; });
  if (locks.empty()) return Status(Code::kNotFound, "nothing to forget: the cluster remembers no service");
  if (!name && locks.size() == 1) return locks.front().name;
  if (name && std::ranges::contains(locks, *name, &LockView::name)) return *name;

  const std::string cause = name ? "no service has the lock '" + *name + "'" : "there are several services";
  return Status(Code::kRefused, "nothing forgotten: " + cause +
                                    "; name one of these locks: " + base::join(locks, ", ", &LockView::name));
}

Result<std::string> forget_service(LocalNode& node, const CommandCall& call,
                                   const admin::OptionalText& lock) {
  raft::Node& consensus = node.consensus();
  std::vector<LockView> locks;
  if (consensus.status().feature_level >= raft::kFeatureLevelLocks) {
    DQLITE_TRY_VALUE(locks, consensus.ask_locks({}, call.deadline()));
  }

  DQLITE_TRY_VALUE(std::string name, choose_service(std::move(locks), lock));
  DQLITE_TRY(consensus.ask_locks({LockRequest::Action::kForget, name}, call.deadline()));
  return name;
}

const auto kClaimHandler = AdminHandler::of<admin::kClaim, answer_claim>();
const auto kCheckFenceHandler = AdminHandler::of<admin::kCheckFence, check_caller_fence>();
const auto kSwitchoverHandler = AdminHandler::of<admin::kSwitchover, switch_over>();
const auto kForgetHandler = AdminHandler::of<admin::kForget, forget_service>();

}  // namespace

}  // namespace dqlite::extension
