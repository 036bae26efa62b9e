#include "extension/formation/cluster_bootstrap.h"

#include "codec/base/clock.h"
#include "extension/health/node_condition.h"
#include "raft/net/address.h"
#include "raft/net/own_address.h"

namespace dqlite::extension {

using raft::NodeState;

// Extends `deadline` by the time that the check takes, so that founding the cluster has all of its own.
Status ClusterBootstrap::check_unclaimed(bool has_data, Deadline& deadline) {
  const Deadline begin = Clock::now();
  Status unclaimed = node_.check_unclaimed(has_data);
  deadline += Clock::now() - begin;
  return unclaimed;
}

Status ClusterBootstrap::found(Deadline deadline) {
  // A database with a checkpoint record was adopted, and `adopt` has made this check.
  Status unclaimed = databases_.has_data() ? Status::ok() : check_unclaimed(false, deadline);
  return unclaimed ? found_by_force(deadline) : unclaimed;
}

// If another cluster misses a member at this address, the node is to join that one.
Status ClusterBootstrap::maybe_restore(Deadline deadline) {
  if (node_.node_state() != NodeState::kNew || !restore_.is_requested()) return Status::ok();
  Status unclaimed = check_unclaimed(false, deadline);
  if (unclaimed) {
    const Result<raft::Index> restored = restore_.wait(deadline);
    if (!restored || *restored == 0) return restored.status();
    unclaimed = check_unclaimed(false, deadline);  // a claim may have arrived during the download
  }
  if (unclaimed) return found_now(Deadline::max());
  return unclaimed.code() == Code::kNotLeader ? Status::ok() : unclaimed;
}

// The consensus asks `restore_`, too. Asking first leaves a node that is refused free to adopt or to join.
Status ClusterBootstrap::found_by_force(Deadline deadline) {
  if (node_.node_state() != NodeState::kNew || databases_.has_data()) return found_now(deadline);
  const Deadline began = Clock::now();
  DQLITE_TRY_VALUE(const raft::Index restored, restore_.wait(deadline));
  return found_now(restored != 0 ? Deadline::max() : deadline + (Clock::now() - began));
}

Status ClusterBootstrap::found_now(Deadline deadline) {
  const MutexLock lock(mutex_);
  // A checkpoint record in a new node is left of an adoption that was cut off before the cluster was founded.
  bool adopted = node_.node_state() == NodeState::kNew && !empty_founded_ && databases_.has_data();
  if (!adopted && node_.node_state() == NodeState::kNew && joining_ == 0) {
    if (Status stored = gate_.expect_founding(); !stored) return stored.in("cannot create a cluster");
  }
  if (adopted) {
    databases_.applier().applied(1, 1);
  } else {
    empty_founded_ = true;
  }
  return node_.bootstrap(adopted, deadline);
}

Result<bool> ClusterBootstrap::adopt(vfs::Database& database, Deadline deadline) {
  const MutexLock lock(mutex_);
  if (node_.node_state() != NodeState::kNew || joining_ > 0 || empty_founded_ || databases_.has_data())
    return false;
  const std::string& name = database.name();
  DQLITE_TRY(check_unclaimed(true, deadline));
  if (Status stored = gate_.expect_founding(); !stored) return stored.in("cannot adopt " + name);

  // Reading a large file takes longer than any timeout.
  const Deadline began = Clock::now();
  if (Status status = databases_.adopt(name); !status) return status.in("cannot adopt " + name);
  databases_.applier().applied(1, 1);
  DQLITE_TRY(node_.bootstrap(true, deadline + (Clock::now() - began)));
  return true;
}

Status ClusterBootstrap::join(const std::string& typed, Deadline deadline) {
  const Result<std::vector<raft::net::Address>> targets = raft::net::parse_address_list(typed);
  if (!targets) return targets.status().in("cannot join a cluster");
  const std::string address = raft::net::text(*targets);
  const bool is_own_address = address == listen_ || address == node_.status().address;
  DQLITE_TRY(check_join(address, listen_, is_own_address && node_.node_state() <= NodeState::kJoining));
  const Deadline checked = part_of_time(deadline, 1, 2);
  for (const raft::net::Address& target : *targets) {
    if (node_.node_state() != NodeState::kNew) break;
    DQLITE_TRY(raft::net::check_reachable_from(target.text(), listen_, checked));
  }
  DQLITE_TRY(begin_join(*targets));
  Status joined = node_.join(address, deadline);
  if (joined) joined = await_leader(deadline);
  const MutexLock lock(mutex_);
  joining_--;
  return joined;
}

// Waits until a new member knows the leader. A spare is never told of one, so it does not wait.
Status ClusterBootstrap::await_leader(Deadline deadline) {
  const raft::NodeStatus status = node_.status();
  if (status.leader != 0 || is_spare(status)) return Status::ok();
  Status led = node_.wait_leader(deadline);
  if (led || led.code() != Code::kNoQuorum) return led;
  const std::string& warning = node_.status().warning;
  return {Code::kNoQuorum,
          "this node is a member, but no leader is known; a majority of the cluster's voters must be "
          "running and reachable" +
              (warning.empty() ? "" : "; " + warning)};
}

Status ClusterBootstrap::found_without_missing(Deadline deadline) {
  const bool is_member = node_.node_state() > NodeState::kJoining;
  if (gate_.is_closed() || (is_member && gate_.awaits_listed_machines())) return gate_.open();

  if (node_.node_state() == NodeState::kNew) {
    Status founded = found_by_force(deadline);
    if (founded.is_ok()) return gate_.open();
    // A node that has just started may have begun its join meanwhile.
    if (node_.node_state() != NodeState::kJoining) return founded;
  }

  // The founding continues after a time-out, and must not end at a closed gate then.
  if (node_.node_state() == NodeState::kJoining) DQLITE_TRY(gate_.open());
  const Status founded = node_.found_without_missing(deadline);
  if (founded.code() == Code::kRefused && node_.node_state() == NodeState::kJoining)
    DQLITE_TRY(gate_.close());
  DQLITE_TRY(founded);
  return gate_.open();
}

Status ClusterBootstrap::begin_join(const raft::net::Addresses& addresses) {
  const MutexLock lock(mutex_);
  if (node_.node_state() == NodeState::kNew && databases_.has_data()) {
    return {Code::kRefused, "cannot join a cluster: the databases in " + databases_.paths().directory +
                                " already contain data, which would be lost; join from an empty directory"};
  }
  if (node_.node_state() <= NodeState::kJoining) {
    if (Status stored = gate_.expect_join(addresses); !stored)
      return stored.in("cannot store the join address");
  }
  joining_++;
  return Status::ok();
}

}  // namespace dqlite::extension
