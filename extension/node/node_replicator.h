// The adapter through which the databases of a node use the consensus: vfs::Replicator on top of raft::Node.
//
// The databases exist before the node, which replays its log into them while it opens. Until `connect` is
// called no leader is known, and nothing is durable. Any thread.
#pragma once

#include <atomic>
#include <map>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "extension/node/formation/formation_driver.h"
#include "raft/node.h"
#include "vfs/commit/replicator.h"

namespace dqlite::extension {

class ReservedFiles;

class NodeReplicator : public vfs::Replicator {
 public:
  // Both objects must outlive all calls of this one.
  void connect(raft::Node& node, FormationDriver& formation) {
    formation_ = &formation;
    node_.store(&node, std::memory_order_release);
  }

  vfs::NodeState node_state() override;
  Status bootstrap(Deadline deadline) override;
  Status allow_subdirectories(Deadline deadline) override;
  void propose(vfs::ReplicatedProposal proposal) override;
  Status check_fence(const codec::Fence& fence) override;
  void tell_commit() override;
  void expect_entry(uint64_t index) override;
  Status confirm_leadership(uint64_t term, Deadline deadline) override;
  Status read_barrier(Deadline deadline, const Cancel& is_cancelled) override;
  codec::ReadLease* read_lease() override { return read_lease_; }
  void announce_commit() override;
  void await_readers(uint64_t index) override;
  uint64_t durable_index() override;
  uint64_t applied_index() override;
  bool is_caught_up() override;
  Status check_first_state() override;
  Status check_unreserved(const std::string& name) override;
  Status check_creation(const std::string& name, Deadline deadline) override;
  Status wait_caught_up(Deadline deadline) override;
  Status wait_leader(Deadline deadline) override;
  Result<uint64_t> request_checkpoint(Deadline deadline) override;
  void checkpoint_done() override;
  void report_corrupt_copy(const std::string& reason) override;
  void fail(const Status& reason) override;
  Result<Bytes> ask_others(const Bytes& question, Deadline deadline) override;
  std::vector<Result<Bytes>> ask_each(const Bytes& question, Deadline deadline) override;
  Result<std::vector<uint64_t>> members_to_ask(bool only_leader) override;
  vfs::PendingAnswer send_question(uint64_t member, const Bytes& question) override;
  Result<Bytes> ask_leader(const Bytes& question, Deadline deadline) override;
  std::string fault() override;
  std::string leader_address() override;
  std::string why_no_leader() override;

  // Puts a time mark (codec/command.h) before each transaction that this node proposes. Called before `connect`.
  void mark_time() { marks_time_ = true; }
  // Called before `connect`.
  void set_reserved_files(ReservedFiles& files) { reserved_files_ = &files; }
  // Called before the first connection.
  void set_read_lease(codec::ReadLease& lease) { read_lease_ = &lease; }

 private:
  [[nodiscard]] raft::Node* node() const { return node_.load(std::memory_order_acquire); }

  bool was_silent(raft::NodeId id);
  void note_silence(raft::NodeId id);

  bool marks_time_ = false;                  // written before node_
  FormationDriver* formation_ = nullptr;     // written before node_
  ReservedFiles* reserved_files_ = nullptr;  // written before node_
  codec::ReadLease* read_lease_ = nullptr;
  std::atomic<raft::Node*> node_{nullptr};
  Mutex mutex_;
  std::map<raft::NodeId, Deadline> silent_until_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
