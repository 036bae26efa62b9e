// Delivers everything to the state machine, on an executor of its own and in ONE order [A1 iv]: committed
// entries, changes of leadership, outcomes of proposals, arriving snapshots.
//
// The loop thread fills the queue. The executor alone calls `StateMachine`, except for its methods that allow
// any thread. Beside the queue the applier keeps this node's appended proposals whose outcome is open.
// Guarantees:
//   1. `leadership_gained` is delivered as soon as the no-op of its term is applied and `allow_writes` has named that term;
//      `leadership_lost` only after a `leadership_gained` that was delivered.
//   2. Every proposal gets exactly one outcome: applied as `own`, or dropped. An entry that is cut from this
//      node's log may still be committed by another leader. It is dropped only when another entry is
//      committed at its index, or one of a later term before it. No outcome follows after `poisoned`.
//   3. Entries arrive once and without a gap.
// A failed apply or check is reported once, and nothing is applied after it.
#pragma once

#include <algorithm>
#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <variant>
#include <vector>

#include "codec/base/clock.h"
#include "raft/core/core.h"
#include "raft/log/log.h"
#include "raft/loop/mailbox.h"
#include "raft/pipeline/shared_node_state.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

// Origin of a proposal, which learns its outcome: the state machine, by its own id, or the node itself, by a
// ticket.
struct Origin {
  ProposalId proposal_id = 0;
  uint64_t ticket = 0;  // 0: the state machine's
};

class Applier {
 public:
  struct Events {
    // `SharedNodeState::applied` has reached `SharedNodeState::report_at`.
    std::function<void()> progressed;
    std::function<void(const Status&)> failed;
    std::function<void(uint64_t ticket, Result<Index>)> ticket_decided;
  };

  Applier(std::unique_ptr<SerialExecutor> executor, StateMachine& state_machine, SharedNodeState& shared,
          Events events)
      : state_machine_(state_machine),
        shared_(shared),
        events_(std::move(events)),
        mailbox_(*executor),
        executor_(std::move(executor)) {}

  // Starts the thread. If an exception ends it, the thread itself tells the state machine, since nobody would
  // take a `poison` from the queue.
  Status start();

  // --- called by the loop thread, in order ---
  // `applied`: the newest entry that the state machine already holds.
  void begin(std::shared_ptr<Log> log, Index applied) { put(Begin{std::move(log), applied}); }
  // Queues entries. The executor begins with them at the next `wake`, or earlier.
  void apply(std::vector<Entry> entries);
  void wake() { mailbox_.wake(); }
  void wake_by(EventLoop& loop) { mailbox_.wake_by(loop); }
  // Queues entries that are read from the log when they are due: they must be durable here.
  void apply_from_log(Index from, Index to) { put(Range{from, to}); }
  void change_leadership(const LeadershipEvent& event) { put(event); }
  // Called when no read lease of a term before `term` is valid any more. It may precede the change of leadership.
  void allow_writes(Term term) { put(WritesAllowed{term}); }
  // Announces the entry of an own proposal. The executor is not woken: only a later call can decide the
  // outcome.
  void appended(EntryId entry, Origin origin) { mailbox_.put_quietly(Appended{entry, origin}); }
  void truncated(Index from) { put(Truncated{from}); }
  void dropped(Origin origin, const Status& reason) { put(Dropped{origin, reason}); }
  // `installed` is called on this executor with the outcome.
  void install(std::shared_ptr<SnapshotSink> sink, EntryId last, std::function<void(Status)> installed) {
    put(Install{std::move(sink), last, std::move(installed)});
  }
  // Wakes every waiter of the state machine; nothing is applied afterwards.
  void poison(const Status& reason) {
    poisoned_.store(true);
    put(Poison{reason});
  }
  void close() { mailbox_.close(); }

  bool wait_ended(Deadline deadline) { return executor_->wait_ended(deadline); }
  // Size of the entries that wait in the queue with their payloads.
  [[nodiscard]] size_t backlog_bytes() const { return backlog_bytes_.load(); }

 private:
  struct Begin {
    std::shared_ptr<Log> log;
    Index applied;
  };
  struct Entries {
    std::vector<Entry> entries;
  };
  struct Range {
    Index from;
    Index to;
  };
  struct WritesAllowed {
    Term term;
  };
  struct Appended {
    EntryId entry;
    Origin origin;
  };
  struct Truncated {
    Index from;
  };
  struct Dropped {
    Origin origin;
    Status reason;
  };
  struct Install {
    std::shared_ptr<SnapshotSink> sink;
    EntryId last;
    std::function<void(Status)> installed;
  };
  struct Poison {
    Status reason;
  };
  using Item = std::variant<Begin, Entries, Range, LeadershipEvent, WritesAllowed, Appended, Truncated,
                            Dropped, Install, Poison>;

  void put(Item item) { mailbox_.put(std::move(item)); }
  void work();
  void handle(Begin& begin);
  void handle(Entries& entries);
  void handle(Range& range);
  void handle(LeadershipEvent& event);
  void handle(WritesAllowed& allowed);
  void handle(Appended& appended);
  void handle(Truncated& truncated);
  void handle(Dropped& dropped);
  void handle(Install& install);
  void handle(Poison& poison);

  Status apply_one(const Entry& entry);
  void maybe_lead();
  std::optional<Origin> decide(const Entry& entry);
  void drop(Origin origin, const Status& reason);
  void drop_all(const Status& reason);
  void fail(const Status& reason);
  void note_applied(Index index);

  StateMachine& state_machine_;
  SharedNodeState& shared_;
  const Events events_;
  Mailbox<Item> mailbox_;
  std::atomic<size_t> backlog_bytes_{0};
  std::atomic<bool> poisoned_{false};  // what waits in the queue is not applied then

  // Members below are used by the executor alone.
  std::shared_ptr<Log> log_;
  Index applied_ = 0;
  std::deque<std::pair<EntryId, Origin>> pending_;  // ascending by index
  // Entries cut from this node's log that may still be committed: another member that has them may lead.
  std::vector<std::pair<EntryId, Origin>> overwritten_;
  std::optional<LeadershipEvent> gaining_;  // not delivered yet
  Term writable_term_ = 0;                  // of the last `allow_writes`
  Term led_term_ = 0;                       // 0 unless the state machine has gained leadership
  Checks checks_;
  bool failed_ = false;
  const std::unique_ptr<SerialExecutor> executor_;  // declared last: its thread ends first
};

// The loop's side of the applier: hands it the committed entries, decides when to wake it, and tells the core
// what it has applied. Loop thread.
class ApplyScheduler {
 public:
  ApplyScheduler(Core& core, Applier& applier, const SharedNodeState& shared, EventLoop& loop)
      : core_(core), applier_(applier), shared_(shared), loop_(loop) {}

  // Called when the state machine holds the entries up to `index` without them being applied.
  void skip_to(Index index);
  void apply_to(Index to);
  // Has the entries up to `index` applied without delay.
  void expect(Index index) { expected_ = std::max(expected_, index); }
  // Called when the queued entries have waited long enough (`EventLoop::call_soon`).
  void set_late() { is_late_ = true; }
  // Wakes the applier, or asks the loop for a call after `delay_ms` if the queued entries can wait.
  void maybe_wake(int delay_ms);
  void tell_core();

  // Returns the last entry that was handed to the applier, or skipped.
  [[nodiscard]] Index sent() const { return sent_; }
  // Returns the last entry that the core knows to be applied.
  [[nodiscard]] Index told() const { return told_; }

 private:
  Core& core_;
  Applier& applier_;
  const SharedNodeState& shared_;
  EventLoop& loop_;
  Index sent_ = 0;
  Index told_ = 0;
  Index expected_ = 0;
  bool has_queued_ = false;  // entries for which the applier was not woken
  bool is_late_ = false;
};

}  // namespace dqlite::raft
