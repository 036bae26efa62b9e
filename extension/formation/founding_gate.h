// Keeps the founder of a cluster from committing until as many members vote as its list of machines calls for.
// Before that, the loss of one disk would lose the transaction and the cluster.
//
// The databases learn that this node leads only when the gate is open. Until then every writer, whether of this
// process, a guest, a follower or a client, waits as it does during an election.
//
// The gate remembers how many machines it waits for, from before the founding until enough members vote or a user
// opens it: `awaited_machines` in extension/start/remembered_parameters.h. So it stays closed over a restart, and never
// closes again when members are removed later. The value is 1 for a founder without a list, which commits at
// once, and may be started with a list later.
//
// Such a founder may also be started with the address of another cluster, which it cannot join. Its commits would be missing
// there, so the gate is closed until the nodes in `join` have been asked, and whenever one of them belongs to another cluster.
//
// Any thread; all but the const functions may block on the disk.
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "codec/base/mutex.h"
#include "extension/start/remembered_parameters.h"
#include "raft/net/address.h"
#include "raft/node.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

class FoundingGate {
 public:
  // `voters` and `join` are the node's parameters. The caller saves `remembered` before `begin`.
  FoundingGate(vfs::DatabaseSet& databases, RememberedParameters& remembered, ParameterWriter& writer,
               size_t voters, const std::optional<std::string>& join);

  // `node` must outlive all later calls.
  void begin(raft::Node& node);
  // Called on a new node before it founds a cluster by itself, and before it joins `addresses`.
  Status expect_founding() { return expect(1); }
  Status expect_join(const raft::net::Addresses& addresses);
  // Opens the gate permanently, because a user asked for that.
  Status open();
  // Undoes `open` on a node that is still joining.
  Status close();
  // Called when a member is opened with `join`. The only member waits until it has asked those nodes.
  void check_join(const std::string& join, Deadline deadline);
  // Takes their later answers into account. Called once a second.
  void refresh();

  // Events of the consensus, in their order.
  void leadership_gained(raft::Term term);
  void leadership_lost();
  void members_changed();

  // True on a founder that is a member, and must not commit.
  [[nodiscard]] bool is_closed();
  // True on a founder until enough machines of its list have joined, or after `note_conflict`. Never waits.
  [[nodiscard]] bool awaits_listed_machines() const { return machines_ > 1 || has_conflict_; }
  // Like `awaits_listed_machines`, but also true on a founder without a list until it has a second voter. Never waits.
  [[nodiscard]] bool is_forming() const { return machines_ != 0 || has_conflict_; }
  // Called when a machine is refused for its files. Other machines that join must not end that refusal. Never waits.
  void note_conflict() { has_conflict_ = true; }
  // Returns why a closed gate is closed.
  [[nodiscard]] std::string reason() const;
  // Returns why this node leads and does not commit; empty if that is not so.
  [[nodiscard]] std::string obstacle() const;

 private:
  Status expect(size_t machines);
  Status store(size_t machines) DQLITE_REQUIRES(mutex_);
  void reconsider() DQLITE_REQUIRES(mutex_);
  void begin_check(const std::string& join) DQLITE_REQUIRES(mutex_);
  void judge_listed_nodes(const raft::NodeStatus& status) DQLITE_REQUIRES(mutex_);
  [[nodiscard]] std::string objection() const;
  [[nodiscard]] size_t required_voters() const;

  vfs::DatabaseSet& databases_;
  ParameterWriter& writer_;
  const size_t voters_;
  const std::optional<std::string> join_;
  Mutex mutex_;  // serializes changes of the atomics, too; taken before LogApplier::applying
  raft::Node* node_ DQLITE_GUARDED_BY(mutex_) = nullptr;
  raft::net::Addresses list_ DQLITE_GUARDED_BY(mutex_);
  std::atomic<size_t> listed_replicas_{0};  // the machines of `list_` that have joined, and will never vote
  std::atomic<size_t> machines_{0};         // 0: the gate is open permanently
  std::atomic<raft::Term> held_term_{0};    // a term of this leader that the databases do not know yet
  raft::Term term_ DQLITE_GUARDED_BY(mutex_) = 0;  // in which this node leads
  bool is_opened_by_user_ DQLITE_GUARDED_BY(mutex_) = false;
  bool knows_join_ DQLITE_GUARDED_BY(mutex_) = false;  // true if this process has used or checked `join`
  std::atomic<bool> checks_listed_nodes_{false};
  std::atomic<bool> has_conflict_{false};  // until `open`
  mutable Mutex objection_mutex_;
  std::string objection_ DQLITE_GUARDED_BY(objection_mutex_);  // why those nodes keep the gate closed
};

}  // namespace dqlite::extension
