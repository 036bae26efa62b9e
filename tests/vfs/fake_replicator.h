// A cluster of one in memory, for tests of the databases without a real consensus.
//
// Its log obeys the rules of a real one: a proposal is appended at once if it depends on the newest entry of
// its databases, in the leader's term [A1]. A thread commits the entries in order, and plays the applier. A
// test can pause the commits, refuse proposals, take leadership away with or without the uncommitted entries,
// commit an entry of "another leader", and restart from the log. Any thread.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "codec/base/clock.h"
#include "tests/vfs/fake_locks.h"
#include "vfs/commit/replicator.h"
#include "vfs/replica/node_storage.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs::test {

struct LogEntry {
  uint64_t term = 0;
  SharedBytes payload;  // null: a no-op

  [[nodiscard]] bool is_checkpoint() const;
};

class FakeReplicator : public Replicator {
 public:
  // Returns when the checkpoints that the log asks for were tried. `dropped` is the number of entries at the
  // start of the log that the node did not need and that are gone.
  explicit FakeReplicator(NodeStorage& storage, std::vector<LogEntry> log = {}, uint64_t dropped = 0);
  ~FakeReplicator() override;

  // --- Replicator ---
  NodeState node_state() override;
  Status bootstrap(Deadline) override { return found(false); }
  Status found(bool adopted);
  void propose(ReplicatedProposal proposal) override;
  Status check_fence(const codec::Fence& fence) override { return locks.check(fence); }
  void expect_entry(uint64_t index) override;
  Status confirm_leadership(uint64_t term, Deadline deadline) override;
  Status read_barrier(Deadline deadline, const Cancel& is_cancelled = {}) override;
  codec::ReadLease* read_lease() override { return lease; }
  void await_readers(uint64_t index) override { awaited_index = index; }
  uint64_t durable_index() override;
  uint64_t applied_index() override { return storage_.applier().applied_point().index; }
  bool is_caught_up() override;
  Status check_first_state() override {
    if (!awaits_first_state_) return Status::ok();
    return {Code::kBusy, "this node is joining a cluster and has not received its data yet"};
  }
  Status check_creation(const std::string& /*name*/, Deadline /*deadline*/) override {
    return reserves_names ? Status(Code::kBusy, "the name is reserved") : Status::ok();
  }
  Status wait_caught_up(Deadline deadline) override;
  Status wait_leader(Deadline deadline) override;
  Result<uint64_t> request_checkpoint(Deadline deadline) override;
  void checkpoint_done() override;
  void report_corrupt_copy(const std::string& reason) override;
  void fail(const Status& reason) override;
  Result<Bytes> ask_leader(const Bytes& question, Deadline deadline) override;
  Result<Bytes> ask_others(const Bytes& question, Deadline deadline) override;
  std::vector<Result<Bytes>> ask_each(const Bytes& question, Deadline deadline) override;
  Result<std::vector<uint64_t>> members_to_ask(bool only_leader) override;
  PendingAnswer send_question(uint64_t member, const Bytes& question) override;
  std::string fault() override { return "a test"; }
  std::string leader_address() override { return "127.0.0.1:9999"; }

  // --- what a test can make happen ---
  FakeLocks locks;
  void pause();  // proposals are appended, but nothing is committed
  void resume();
  void commit_one();  // also while paused; returns when one more entry is applied
  // Refuses the `number`th proposal from now on and the `count` - 1 after it, as while leadership
  // is transferred.
  void refuse_proposal(size_t number, size_t count = 1);
  // Leaves no space in the log for anything that depends on a term.
  void fill_log(bool full);
  // The next expect_entry() finds no memory, and resets this.
  std::atomic<bool> expecting_fails{false};
  std::atomic<bool> reserves_names{false};  // true if check_creation() fails
  void wait_proposed(size_t count);         // until this many proposals have arrived, in all
  // Makes another node the leader. With `keep` it has the uncommitted entries, and commits them; else it
  // overwrites them.
  void lose_leadership(bool keep);
  void gain_leadership();  // in a new term; returns when its first entry is committed
  void set_node_state(NodeState node_state);
  // After `calls` more calls, node_state() reports kLeaderless ten times, or until wait_leader() is called.
  void begin_election_after(int calls);
  void refuse_confirmation(bool refuse);
  // The read lease, which only the test changes. Null: all reads are local. Set before the first connection.
  codec::ReadLease* lease = nullptr;
  std::atomic<bool> barriers_time_out{false};  // true if read_barrier() fails, which it does at once
  std::atomic<uint64_t> awaited_index{0};      // of the last call of await_readers()
  // Runs `action` in the next read barrier, once. Commits of another node may arrive there.
  void at_barrier(std::function<Status()> action);
  // Runs `action` on the thread of the next proposal, once, when that has been appended.
  void after_proposal(std::function<void()> action);
  // Tells `listener` of each entry from now on, on the applier thread: before it is applied, or after if it is held.
  using Listener = std::function<void(uint64_t index, const LogEntry& entry)>;
  void at_commit(Listener listener);
  // Appends the drop of a database, after which proposals for it are refused.
  void drop(uint64_t database);
  void mark_drop(const codec::DropMark& mark);
  // Commits an entry of another leader, in a new term.
  void commit_foreign(SharedBytes payload);
  // Follows another leader, which has this log: entries that are missing here are committed.
  void follow(const std::vector<LogEntry>& log);
  void hold_durable(uint64_t index);  // durable_index() stops at `index`, as with a slow disk; 0: no limit
  void set_caught_up(bool caught_up);
  void await_first_state(bool awaits) { awaits_first_state_ = awaits; }
  // Sets the node that is asked; null: there is none. Returns the previous one.
  NodeStorage* set_other(NodeStorage* other);
  std::atomic<Code> drop_marks_failure{Code::kOk};  // of the question for the leader's dropped copies
  // Calls `hook` with each answer to `send_question`, on the thread that takes it. The hook may change the answer.
  using AnswerHook = std::function<void(const Question&, Result<Bytes>& answer)>;
  void at_answer(AnswerHook hook);
  std::atomic<uint64_t> answer_bytes{0};  // of all these answers
  [[nodiscard]] std::string corruption();
  // Returns every corruption that was reported, in order.
  [[nodiscard]] std::vector<std::string> corruption_reports();
  [[nodiscard]] std::string difference();
  void wait_idle();  // until all appended entries are applied, or commits are paused
  void stop();

  [[nodiscard]] std::vector<LogEntry> log();  // committed entries
  [[nodiscard]] std::vector<LogEntry> whole_log();
  [[nodiscard]] uint64_t term();
  [[nodiscard]] size_t held_entries() const { return held_entries_; }
  [[nodiscard]] size_t confirmations() const { return confirmations_; }
  [[nodiscard]] size_t barriers() const { return barriers_; }
  [[nodiscard]] size_t waits() const { return waits_; }  // calls of wait_caught_up()
  [[nodiscard]] size_t checkpoints() const { return checkpoints_; }
  // Returns the durable point after the last checkpoint. A log that is truncated then begins behind it.
  [[nodiscard]] uint64_t droppable() const { return droppable_; }
  [[nodiscard]] size_t proposals();

 private:
  struct Step {
    uint64_t index = 0;            // of the entry to commit
    uint64_t own = 0;              // the proposal that became the entry; 0: another node's
    std::function<void()> action;  // runs instead of committing an entry
    bool is_held = false;          // true: the listener is called after the entry is applied
  };
  struct Newest {
    uint64_t index = 0;
    uint64_t term = 0;
    uint64_t proposal = 0;
  };

  void run();
  void commit(const Step& step);
  // Requires mutex_. Returns the index of the new entry, 0 if it was refused.
  uint64_t append(const LogEntry& entry, uint64_t own);
  uint64_t append_proposal(const ReplicatedProposal& proposal);
  void note_newest(const LogEntry& entry, uint64_t index, uint64_t proposal);
  void truncate_to_applied();

  NodeStorage& storage_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Step> queue_;
  std::vector<LogEntry> log_;          // log_[0] is entry 1
  std::map<uint64_t, Newest> newest_;  // for each database its newest entry, committed or not
  NodeState node_state_ = NodeState::kNew;
  int calls_before_election_ = 0;
  int calls_in_election_ = 0;
  uint64_t term_ = 0;
  uint64_t committed_ = 0;  // newest entry that the applier has begun
  uint64_t applied_ = 0;    // newest entry that it has completed
  uint64_t held_durable_ = 0;
  bool caught_up_ = true;
  bool paused_ = false;
  size_t allowed_ = 0;        // entries that may still be committed while paused
  size_t until_refused_ = 0;  // proposals to accept before the refused ones
  size_t refused_ = 0;
  bool log_full_ = false;
  bool busy_ = false;
  bool stopping_ = false;
  bool refuse_confirmation_ = false;
  NodeStorage* other_ = nullptr;
  std::vector<std::string> corruption_reports_;
  std::string difference_;
  size_t proposals_ = 0;
  size_t truncations_ = 0;
  std::atomic<bool> awaits_first_state_{false};
  std::atomic<size_t> held_entries_{0};
  std::atomic<size_t> confirmations_{0};
  std::atomic<size_t> barriers_{0};
  std::atomic<size_t> waits_{0};
  std::function<Status()> at_barrier_;
  std::function<void()> after_proposal_;
  Listener at_commit_;
  AnswerHook at_answer_;
  std::atomic<size_t> checkpoints_{0};
  std::atomic<uint64_t> droppable_{0};
  std::thread thread_;
};

}  // namespace dqlite::vfs::test
