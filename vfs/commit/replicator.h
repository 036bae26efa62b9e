// What the databases of a node need of the consensus.
//
// The extension implements this over raft::Node, and tests have fakes. `vfs` and `raft` do not include each
// other, so indexes and terms are plain numbers here. Any thread; the applier thread calls only what never
// waits. The other direction (entries, changes of role, outcomes of proposals) arrives at vfs::NodeStorage on
// the applier thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "codec/bytes.h"
#include "codec/fence.h"
#include "codec/read_lease.h"

namespace dqlite::vfs {

// The log entry that a transaction's pages depend on [A1].
struct ProposalBase {
  uint64_t database = 0;
  uint64_t index = 0;
  uint64_t term = 0;
  // If not 0: the proposal of this node that becomes the entry, which has no index yet.
  uint64_t proposal = 0;
};

struct ReplicatedProposal {
  uint64_t id = 0;    // unique in this process
  uint64_t term = 0;  // in which this node led when it computed the pages; 0: they depend on nothing
  std::vector<ProposalBase> bases;
  SharedBytes payload;     // an encoded codec::Command
  SharedBytes preface{};   // null, or a command for the entry right before it: both are appended, or neither
  bool is_held = false;    // true: followers learn that it is committed only after this node has applied it
  codec::Fences fences{};  // the entry is appended only while these are current
};

enum class NodeState : uint8_t {
  kNew,         // member of no cluster: the first write creates one
  kJoining,     // a join has begun: no write may create a cluster
  kLeader,      // ordered events tell the NodeStorage whether this node may write
  kFollower,    // another node leads
  kLeaderless,  // no leader is known
  kSpare,       // a member that receives no entries, and is told of no leader
  kRemoved,     // the cluster continues without this node
  kFailed,      // the node stopped acknowledging
};

inline constexpr const char* kNoLeader =
    "no leader is known: a majority of the cluster's voters (a quorum) must be running and reachable";

inline Status refusal_of_spare() {
  return {
      Code::kNotLeader,
      "this node is a spare and stores no data; use a voter or a standby, or call dqlite_exec() or dqlite_query()"};
}

// Waits for a member's answer, and returns nothing at the deadline. Destroying the function cancels the question.
using PendingAnswer = std::function<std::optional<Result<Bytes>>(Deadline)>;

class Replicator {
 public:
  virtual ~Replicator() = default;

  [[nodiscard]] virtual NodeState node_state() = 0;  // cheap
  // Makes a new node a cluster of one.
  virtual Status bootstrap(Deadline deadline) = 0;
  // Raises the cluster's feature level, so that a database may be created in a subdirectory. kRefused names the members
  // that run an older version.
  virtual Status allow_subdirectories(Deadline /*deadline*/) { return Status::ok(); }
  // Proposes an entry and does not wait; the outcome arrives at the NodeStorage. If it throws, nothing was
  // proposed.
  virtual void propose(ReplicatedProposal proposal) = 0;
  // Returns an error if a proposal with this fence would certainly be refused. Never waits.
  virtual Status check_fence(const codec::Fence& /*fence*/) { return Status::ok(); }
  Status check_fences(const codec::Fences& fences) {
    return fences.check([this](const codec::Fence& fence) { return check_fence(fence); });
  }
  // Tells the followers at once what is committed: one of them waits for that [G49]. Never waits.
  virtual void tell_commit() {}
  // Has this follower apply entries up to `index` without delay. Never waits.
  virtual void expect_entry(uint64_t /*index*/) {}
  // Confirms that this node led `term` at a moment after the call began: a read barrier [A7].
  virtual Status confirm_leadership(uint64_t term, Deadline deadline) = 0;
  // Returns when this node has applied all that was committed anywhere before the call.
  virtual Status read_barrier(Deadline deadline, const Cancel& is_cancelled = {}) = 0;
  // Returns the node's read lease, or null if all reads are local. Cheap.
  [[nodiscard]] virtual codec::ReadLease* read_lease() { return nullptr; }
  // Called before a transaction is proposed for which `await_readers` follows. Never waits.
  virtual void announce_commit() {}
  // Returns when no read lease of another member allows a read without the committed entry `index`. Never fails.
  virtual void await_readers(uint64_t /*index*/) {}
  // Entries up to this one are committed, and durable on this node. No checkpoint passes it.
  [[nodiscard]] virtual uint64_t durable_index() = 0;
  // The last entry that was applied, which is the start of the log before the first one. May lag.
  [[nodiscard]] virtual uint64_t applied_index() { return 0; }
  // False after a restart until this node knows that all it had acknowledged is committed [A2].
  [[nodiscard]] virtual bool is_caught_up() = 0;
  virtual Status wait_caught_up(Deadline deadline) = 0;
  // Returns kBusy, with the cause, until this node has the first state of its cluster. A database may be empty then, or be
  // one that was dropped long ago.
  virtual Status check_first_state() { return Status::ok(); }
  // Returns kBusy while a machine has a plain file that is to become the database of this name. Never waits.
  virtual Status check_unreserved(const std::string& /*name*/) { return Status::ok(); }
  // Like `check_unreserved`, on a leader that is about to create the database. Ok for the adoption of that file.
  virtual Status check_creation(const std::string& /*name*/, Deadline /*deadline*/) { return Status::ok(); }
  // Waits until a leader is known, which may be this node, or until it is clear that there is none to wait
  // for.
  virtual Status wait_leader(Deadline deadline) = 0;
  // Asks the leader for a checkpoint of the cluster. Returns the index of its entry, which is committed.
  virtual Result<uint64_t> request_checkpoint(Deadline deadline) = 0;
  // Called when a checkpoint is durable: the log may be compacted.
  virtual void checkpoint_done() = 0;
  // Called when a copy of this node has corrupt pages, which are being repaired, and with an empty message
  // when it has none any more. Such a node should not lead [B9]. Never waits.
  virtual void report_corrupt_copy(const std::string& reason) = 0;
  // Fails the node, because a check has failed, a copy differs in an unknown page, or the disk loses writes.
  // Never blocks.
  virtual void fail(const Status& reason) = 0;
  // Asks the other members a question of vfs/replica/verification.h, and returns the first answer that is no
  // failure. kRefused: there is no other member.
  virtual Result<Bytes> ask_others(const Bytes& question, Deadline deadline) = 0;
  // Asks all other members that have data at once, and returns the answer or the failure of each.
  virtual std::vector<Result<Bytes>> ask_each(const Bytes& /*question*/, Deadline /*deadline*/) { return {}; }
  // Asks the leader a question. Fails at once if no other member is known to lead.
  virtual Result<Bytes> ask_leader(const Bytes& /*question*/, Deadline /*deadline*/) {
    return Status(Code::kNoQuorum, kNoLeader);
  }
  // Returns the IDs of the other members, the most promising first, or only that of the leader. Fails if there are some,
  // but none can be asked now.
  virtual Result<std::vector<uint64_t>> members_to_ask(bool /*only_leader*/) {
    return std::vector<uint64_t>();
  }
  // Sends a question to one member, and does not wait.
  virtual PendingAnswer send_question(uint64_t /*member*/, const Bytes& /*question*/) {
    return [](Deadline) { return Status(Code::kNoQuorum, kNoLeader); };
  }
  // Texts for messages: the reason for kFailed, kRemoved or kJoining, if there is more to say than that, and
  // who leads.
  [[nodiscard]] virtual std::string fault() = 0;
  [[nodiscard]] virtual std::string leader_address() = 0;
  // Returns kNoLeader, and the cause if this node knows one.
  [[nodiscard]] virtual std::string why_no_leader() { return kNoLeader; }
};

}  // namespace dqlite::vfs
