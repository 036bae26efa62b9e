#include "extension/node/node_shutdown.h"

#include <algorithm>
#include <list>
#include <optional>
#include <system_error>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/log/event_log.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/threads/worker.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/leader_balancer.h"
#include "extension/node/local_node.h"
#include "extension/node/node_archive.h"
#include "extension/node/replicated_databases.h"
#include "extension/node/start/backoff.h"
#include "vfs/os/launcher.h"
#include "vfs/replica/checkpointer.h"

namespace dqlite::extension {
namespace {

// A host that stops continues to serve for this long, because its guests may be exiting, too [G28].
constexpr std::chrono::milliseconds kLinger{200};
// Time for an exiting follower to apply the newest commits before it archives. A lost leader delays the exit by this much.
constexpr std::chrono::milliseconds kFlushBarrierTime{1000};
constexpr std::chrono::milliseconds kPrintTime{250};
// The destructor waits this long for the consensus, and then stops the other threads, for which the consensus may be waiting.
constexpr std::chrono::seconds kUndoTime{5};

}  // namespace

// One pass through the steps. Each call has its own, because an exit that has timed out waiting for a stop begins another.
class NodeShutdown::Steps {
 public:
  enum class Kind : uint8_t { kOrderly, kDestructor };

  Steps(LocalNode& node, Kind kind, Deadline deadline)
      : node_(node),
        servers_(node.hooks_.servers),
        is_orderly_(kind == Kind::kOrderly),
        deadline_(deadline) {}

  void run();
  [[nodiscard]] Clock::duration waited() const { return waited_for_archive_ + waited_for_members_; }

 private:
  [[nodiscard]] Deadline deadline() const { return deadline_ + waited(); }
  [[nodiscard]] bool is_last_process() const;
  [[nodiscard]] bool must_flush_archive() const;
  void flush_archive();
  void await_members(raft::LeaveStep step);

  void flush_while_serving();
  bool begin();
  void drain();
  void close_links();
  void flush_with_write_locks();
  void stop_archiver();
  Deadline prepare_as_last();
  void prepare_for_successor();
  void finish_databases();
  void release_in_background();
  // These two are static, because their thread may outlast this object.
  static void join_threads(LocalNode& node, Kind kind);
  static void release(LocalNode& node, Deadline deadline);

  LocalNode& node_;
  Servers& servers_;
  const bool is_orderly_;
  const Deadline deadline_;
  Clock::duration waited_for_archive_{};  // both flushes together have the archive's exit_wait=
  Clock::duration waited_for_members_{};
  std::optional<Status> flush_result_;  // unset if the node has no archive, or leaves it to another member
  bool is_last_ = false;                // true from step 4 on if no guest takes over
  std::list<vfs::LeasedLock> write_locks_;
};

void NodeShutdown::Steps::run() {
  if (is_orderly_) {
    flush_while_serving();
    if (!begin()) return;
    drain();
  } else {
    servers_.end_client_service(deadline());
  }

  close_links();
  // The list of guests is read after the listener is closed: see HostWatcher::is_left_to_this_process.
  is_last_ = is_orderly_ && is_last_process();

  if (is_last_) flush_with_write_locks();
  stop_archiver();

  Deadline consensus_deadline = deadline();
  if (is_last_) {
    consensus_deadline = prepare_as_last();
  } else if (is_orderly_) {
    prepare_for_successor();
  }
  if (node_.consensus_) node_.consensus_->stop(consensus_deadline);
  if (is_orderly_) finish_databases();

  servers_.stop_http();
  if (is_orderly_) {
    release_in_background();
    servers_.stop_gateway(deadline());
  } else {
    join_threads(node_, Kind::kDestructor);
    servers_.stop_gateway(Deadline::max());
  }
}

// Without its directory the node makes no checkpoint, because the paths of its files may be another node's.
bool NodeShutdown::Steps::is_last_process() const {
  return node_.location().is_original() && !servers_.has_successor();
}

// A host that resigns continues as a guest. A member of several cannot catch up without a leader.
bool NodeShutdown::Steps::must_flush_archive() const {
  if (!node_.archive_ || node_.access().successor() != nullptr) return false;

  raft::Node& consensus = node_.consensus();
  const raft::NodeState state = consensus.node_state();
  if (state == raft::NodeState::kLeader) return true;

  const bool is_leaderless = state == raft::NodeState::kLeaderless;
  if (is_only_member(consensus.status())) return is_leaderless || state == raft::NodeState::kPoisoned;

  const bool replaces_leader =
      state == raft::NodeState::kFollower && !node_.archive_->can_leave_to_leader(consensus.status());
  return (is_leaderless || replaces_leader) && consensus.is_caught_up() && !consensus.is_spare() &&
         node_.storage().applier().applied_point().index != 0;
}

// Archives what no other member will, unless an earlier flush has failed.
void NodeShutdown::Steps::flush_archive() {
  if (!must_flush_archive()) {
    flush_result_.reset();
    return;
  }
  if (flush_result_ && !flush_result_->is_ok()) return;

  raft::Node& consensus = node_.consensus();
  const Deadline began = Clock::now() - waited_for_archive_;
  if (!flush_result_ && consensus.node_state() == raft::NodeState::kFollower)
    (void)consensus.read_barrier(Clock::now() + kFlushBarrierTime);

  const raft::NodeStatus status = consensus.status();
  if (status.node_state == raft::NodeState::kPoisoned) {
    flush_result_ = Status(Code::kPoisoned, status.fault);
  } else {
    flush_result_ = node_.archiver()->flush(began, node_.archive_->members_changed_at(status));
  }
  waited_for_archive_ = Clock::now() - began;
}

// Waits until the other members allow the end of `step`.
void NodeShutdown::Steps::await_members(raft::LeaveStep step) {
  constexpr std::chrono::milliseconds kReportInterval{1500};
  const Deadline began = Clock::now();
  for (std::string reported;;) {
    const Status prepared = node_.consensus().prepare_stop(step, Clock::now() + kReportInterval);
    if (prepared.code() != Code::kBusy) break;

    const std::string notice = stop_notice(prepared.message());
    if (std::exchange(reported, notice) == notice) continue;
    base::queue_log(notice, base::Level::kInfo);
    vfs::report_progress_to_launcher(notice);
  }
  waited_for_members_ += Clock::now() - began;
}

void NodeShutdown::Steps::flush_while_serving() {
  // The leader must know of the stop during the flush.
  if (node_.archive_ && is_last_process())
    (void)node_.consensus().prepare_stop(raft::LeaveStep::kServe, Clock::now());
  flush_archive();
}

// Returns false if another thread has begun first.
bool NodeShutdown::Steps::begin() {
  if (node_.shutdown().has_begun_.exchange(true)) return false;

  node_.storage().checkpointer().resume();
  node_.state_machine_->expect_stop();
  node_.formation().cancel();
  node_.first_files().cancel();
  return true;
}

void NodeShutdown::Steps::drain() {
  const Deadline linger = std::min(Clock::now() + kLinger, part_of_time(deadline(), 1, 4));
  for (Backoff backoff; node_.location().is_original() && node_.hooks_.has_guests();) {
    if (!backoff.pause(linger)) break;
  }
  servers_.end_client_service(part_of_time(deadline(), 1, 8));

  if (is_last_process()) await_members(raft::LeaveStep::kServe);
  node_.lease_server().leave(part_of_time(deadline(), 1, 2));
}

void NodeShutdown::Steps::close_links() {
  servers_.close_guest_listener();
  if (node_.lease_server_) node_.lease_server_->close(Clock::now());
}

// The write locks keep other threads of this process from committing more.
void NodeShutdown::Steps::flush_with_write_locks() {
  if (flush_result_ && flush_result_->is_ok() && node_.access().leads_here())
    (void)node_.lease_server().hold_write_locks(write_locks_, part_of_time(deadline(), 1, 8));
  flush_archive();
}

// Reports unarchived transactions on standard error. Transactions after a successful flush are left to a guest that takes over.
void NodeShutdown::Steps::stop_archiver() {
  if (node_.archive_) node_.archiver()->stop();
  if (!flush_result_ || (flush_result_->is_ok() && !is_last_)) return;
  if (node_.consensus().is_caught_up() && !node_.archiver()->is_behind()) return;

  // A follower cannot stop the commits of the other members.
  const raft::NodeStatus status = node_.consensus().status();
  const auto continues = [](const raft::MemberStatus& each) {
    return !each.is_self && may_be_archiving(each);
  };
  if (status.node_state == raft::NodeState::kFollower && std::ranges::any_of(status.members, continues))
    return;

  const std::string cause =
      flush_result_->is_ok() ? "they were committed while the node was stopping" : flush_result_->message();
  const std::string message = formatted(
      "the archive may lack the last transactions of {}: {}; keep that directory, and run its node until "
      "SELECT dqlite_archive_now() succeeds",
      node_.directory(), cause);
  base::queue_log(message, base::Level::kError);
  base::print_error(message, Clock::now() + kPrintTime);
}

// Returns the deadline for stopping the consensus, which leaves time for the checkpoint.
Deadline NodeShutdown::Steps::prepare_as_last() {
  raft::Node& consensus = node_.consensus();
  servers_.remove_guest_socket();
  // A short program ends before the first periodic check.
  node_.health().monitor().report_rollback(node_.directory(), consensus.status());
  if (!node_.settings().has_archive) node_.stored_facts().save_archiving_member(consensus);
  node_.opener().drop_deleted_at_exit(deadline());

  const Deadline applied = part_of_time(deadline(), 1, node_.settings().inherits_guests ? 2 : 4);
  const Clock::duration checkpoint_time = deadline() - part_of_time(deadline(), 5, 8);
  // Entries that are not applied in time are in the Raft log.
  if (node_.settings().inherits_guests) (void)consensus.wait_caught_up(applied);
  (void)consensus.wait_applied(consensus.status().commit_index, applied);

  await_members(raft::LeaveStep::kHandOver);
  return deadline() - checkpoint_time;
}

void NodeShutdown::Steps::prepare_for_successor() {
  node_.stored_facts().save_lock_history();
  node_.opener().drop_deleted_at_exit(deadline());
}

void NodeShutdown::Steps::finish_databases() {
  vfs::NodeStorage& storage = node_.storage();
  storage.failed({Code::kUnknown, "the node was shut down by dqlite_stop() or by process exit"});

  if (is_last_) {
    // A guest may have come, written and left since the node was found idle.
    const auto lags = [](const vfs::SharedDatabase& database) { return database->file_lags(); };
    if (!node_.shutdown().is_idle_ || std::ranges::any_of(storage.databases().active_databases(), lags)) {
      const Status checkpointed = storage.checkpointer().checkpoint_locally(deadline());
      if (!checkpointed) base::queue_log(checkpointed.message());
    }
    node_.stored_facts().save_lock_history();
  }

  storage.checkpointer().end();
  write_locks_.clear();
}

// A disk call may hang beyond the deadline, so another thread waits for the node's threads.
void NodeShutdown::Steps::release_in_background() {
  try {
    base::run_detached("dqlite-leave", [&node = node_] {
      release(node, Deadline::max());
    }).wait_until(deadline());
  } catch (const std::system_error&) {
    // No thread can be created. If the time does not suffice, the locks are freed at exit.
    release(node_, deadline());
  }
}

// Keeps the locks if a thread of the links or of the consensus still runs at `deadline`.
void NodeShutdown::Steps::release(LocalNode& node, Deadline deadline) {
  if (!node.lease_server().close(deadline) || !node.consensus().stop(deadline)) return;
  join_threads(node, Kind::kOrderly);

  node.storage().release_files();
  {
    const base::NoFork no_fork;  // a child closes the descriptor of the lock
    node.consensus().release_directory();
  }
  node.hooks_.servers.directory_released();  // the node may be destroyed from here on
}

// These threads use the consensus, so they must end before it is destroyed.
void NodeShutdown::Steps::join_threads(LocalNode& node, Kind kind) {
  if (node.leader_balancer_) node.leader_balancer_->join();
  if (node.existing_data_) node.existing_data_->stop();

  // A hung store must not keep a guest from taking over.
  if (node.archive_ && kind == Kind::kOrderly) node.archiver()->join_unless_hung();
  if (node.archive_ && kind == Kind::kDestructor) node.archiver()->join();

  if (node.formation_) node.formation_->stop();
  if (node.opener_) node.opener_->stop();
  if (node.access_) node.access_->note_release();
  if (node.storage_) node.storage_->stop_reading();
  if (node.storage_) node.storage_->checkpointer().stop();
}

Clock::duration NodeShutdown::run(Deadline deadline) {
  if (has_begun()) return {};

  Steps steps(node_, Steps::Kind::kOrderly, deadline);
  steps.run();
  return steps.waited();
}

void NodeShutdown::run_for_destructor() {
  Steps(node_, Steps::Kind::kDestructor, Clock::now() + kUndoTime).run();
}

bool NodeShutdown::has_left() const {
  return has_begun() && node_.access().successor() == nullptr;
}

std::string stop_notice(const std::string& obstacle) {
  return obstacle.empty() ? "" : "this node is waiting to stop: " + obstacle;
}

}  // namespace dqlite::extension
