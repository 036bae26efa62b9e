#include "extension/node/leader_balancer.h"

#include <algorithm>
#include <exception>
#include <list>
#include <string>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/node/node_health.h"

namespace dqlite::extension {

LeaderBalancer::LeaderBalancer(raft::Node& consensus, vfs::LeaseServer& lease_server,
                               const ClientCounts& clients)
    : consensus_(consensus),
      lease_server_(lease_server),
      clients_(clients),
      timings_(lease_server.node().timings()) {
  lease_server_.set_commit_listener([this](const vfs::FollowerCommit& commit) { note_commit(commit); });
}

void LeaderBalancer::check(const raft::NodeStatus& status) {
  const vfs::CommitCounts counts = lease_server_.commit_counts();

  const MutexLock lock(mutex_);
  if (is_thread_running()) return;
  std::optional<LeaderChoice> choice = policy_.next(status, counts, Clock::now());
  if (!choice) return;
  start_thread([this, chosen = std::move(*choice), term = status.term] { transfer_and_log(chosen, term); });
}

void LeaderBalancer::note_commit(const vfs::FollowerCommit& commit) {
  const MutexLock lock(mutex_);
  if (!policy_.note_commit(commit, Clock::now()) || is_thread_running()) return;

  try {
    start_thread([this, id = commit.member] { follow_burst(id); });
  } catch (const std::exception&) {
    // The follower's link must not end for lack of a thread. A later commit of the burst tries again.
  }
}

void LeaderBalancer::join() {
  lease_server_.set_commit_listener({});

  std::thread thread;  // it may still need the mutex
  {
    const MutexLock lock(mutex_);
    thread = std::move(thread_);
  }
  if (thread.joinable()) thread.join();
}

// Joins the thread if it has finished.
bool LeaderBalancer::is_thread_running() {
  if (has_finished_.exchange(false) && thread_.joinable()) thread_.join();
  return thread_.joinable();
}

void LeaderBalancer::start_thread(std::function<void()> work) {
  thread_ = base::start_thread("dqlite-transfer", [this, run = std::move(work)] {
    base::have_thread_data();
    try {
      run();
    } catch (const std::exception&) {
      // The policy chooses the member again later.
    }
    has_finished_ = true;
  });
}

void LeaderBalancer::follow_burst(raft::NodeId id) {
  if (lease_server_.is_leaving()) return;

  const raft::NodeStatus status = consensus_.status();
  const OpenWork work{.has_clients = clients_.connected() != 0,
                      .longest_write = lease_server_.longest_write()};
  std::optional<LeaderChoice> choice;
  {
    const MutexLock lock(mutex_);
    choice = policy_.follow_burst(id, status, work, Clock::now());
  }
  if (choice) transfer_and_log(*choice, status.term);
}

void LeaderBalancer::transfer_and_log(const LeaderChoice& choice, raft::Term term) {
  const Status moved = transfer(choice, term);
  const std::string what = "transferring leadership to " + choice.member.address + ", " + choice.reason;
  base::queue_log(moved ? what : what + "; the transfer failed: " + moved.message(), base::Level::kInfo);
}

Status LeaderBalancer::transfer(const LeaderChoice& choice, raft::Term term) {
  const raft::NodeId target = choice.member.id;
  const Clock::duration lock_wait = choice.burst_lock_wait.value_or(timings_.transfer_timeout);
  std::list<vfs::LeasedLock> locks;
  if (!lease_server_.hold_write_locks(locks, Clock::now() + lock_wait))
    return {Code::kBusy, "timed out waiting for the open write transactions to finish"};

  // The locks may have been held by dqlite_transfer(), whose choice must not be undone.
  const raft::NodeStatus status = consensus_.status();
  const auto is_ready_target = [target](const raft::MemberStatus& member) {
    return member.member.id == target && member.is_ready_to_lead;
  };
  if (status.term != term || std::ranges::none_of(status.members, is_ready_target))
    return {Code::kBusy, "the leader has changed, or that member is no longer ready to lead"};
  if (choice.burst_lock_wait && clients_.connected() != 0)
    return {Code::kBusy, "a remote client has connected"};

  // The time begins anew, because the locks must be held until the consensus has ended the transfer.
  return consensus_
      .change_members({raft::MemberAction::kTransfer, target, ""}, Clock::now() + timings_.transfer_timeout)
      .status();
}

}  // namespace dqlite::extension
