// The admin commands behind dqlite_position(), dqlite_wait(), dqlite_transaction() and dqlite_outcome().
#include <algorithm>
#include <utility>

#include "codec/base/clock.h"
#include "codec/command.h"
#include "extension/client/log_position.h"
#include "extension/node/health/node_condition.h"
#include "extension/server/admin/admin_command.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::extension {
namespace {

// Finds out whether a named transaction is committed, and sees to it that the answer stays true.
//
// What the node does not remember (vfs/commit/outcomes.h) is read from its log. If neither has the transaction
// or its abort record, the name is fenced, and the leader's next entries decide. Runs on the thread of an admin command.
class OutcomeSearch {
 public:
  // The node has applied the entry `named.after`.
  OutcomeSearch(LocalNode& node, const vfs::TransactionName& named, Cancel is_cancelled, Deadline deadline)
      : node_(node),
        name_(named.name),
        after_(named.after),
        is_cancelled_(std::move(is_cancelled)),
        deadline_(deadline) {}

  // True: it is committed, and applied here. False: it never will be. A failure says why nobody knows.
  Result<bool> decide();

 private:
  using Outcome = vfs::Outcomes::Outcome;

  Status search();
  Status read_log();
  Status ask_cluster();
  void take(const vfs::Outcomes::Finding& found);
  [[nodiscard]] bool is_decided() const {
    return outcome_ == Outcome::kCommitted || (outcome_ == Outcome::kClosed && !has_gap_);
  }
  [[nodiscard]] bool is_over() const { return Clock::now() >= deadline_ || is_cancelled_(); }

  LocalNode& node_;
  const uint64_t name_;
  uint64_t after_;  // what the entries up to here say is in `outcome_`
  const Cancel is_cancelled_;
  const Deadline deadline_;
  Outcome outcome_ = Outcome::kOpen;
  uint64_t index_ = 0;         // of the entry that says so
  bool has_gap_ = false;       // the log has dropped entries that may have been the transaction
  bool is_caught_up_ = false;  // with what was committed when the search began
};

constexpr size_t kSearchedBytes = 1 << 20;  // of the log at a time
// Limit for one question to the cluster, after which an interrupt is noticed.
constexpr std::chrono::seconds kQuestionTime{1};
// Time for the abort record that follows a fence. None follows if the transaction was under way, or the leader changed.
constexpr std::chrono::milliseconds kAbortRecordTime{250};

// Tells `outcomes` of an entry as the applier would, but of no other name: so it forgets nothing.
void replay_name(vfs::Outcomes& outcomes, const raft::Entry& entry, uint64_t name) {
  if (entry.kind != raft::EntryKind::kCommand || entry.payload == nullptr) return;
  outcomes.applying(entry.index, entry.term);

  const auto preface = codec::decode_short<codec::Preface>(*entry.payload);
  if (preface && preface->name == name) outcomes.announced(name, entry.index, entry.term);
  const auto record = codec::decode_short<codec::AbortRecord>(*entry.payload);
  if (record && record->name == name) outcomes.closed(name, entry.index);
}

Result<bool> OutcomeSearch::decide() {
  Status obstacle(Code::kTimeout, "timed out waiting for the leader to decide the outcome");
  for (Deadline ask_at = Clock::now();;) {
    const uint64_t applied_before = node_.consensus().status().applied_index;
    DQLITE_TRY(search());
    if (outcome_ == Outcome::kCommitted) {
      DQLITE_TRY(node_.consensus().wait_applied(index_, deadline_));
      node_.consensus().await_readers(index_);
    }
    if (is_decided()) return outcome_ == Outcome::kCommitted;
    if (has_gap_ && is_caught_up_)
      return Status(Code::kNotFound, "the transaction is older than this node's Raft log; try another node");
    if (is_over()) return obstacle;
    if (Clock::now() < ask_at) {
      const Status next = node_.consensus().wait_applied(applied_before + 1, std::min(ask_at, deadline_));
      if (!next && next.code() != Code::kTimeout) return next;
      continue;
    }
    const bool sends_fence = is_caught_up_;
    const Status asked = ask_cluster();
    if (failure_class(asked.code()) == FailureClass::kFatal) return asked;
    if (!asked) obstacle = {Code::kTimeout, asked.message()};
    if (sends_fence || !asked) ask_at = Clock::now() + kAbortRecordTime;
  }
}

// Catches up first: a transaction that is committed needs no entry.
Status OutcomeSearch::ask_cluster() {
  raft::Node& node = node_.consensus();
  const Deadline end = std::min(deadline_, Clock::now() + kQuestionTime);
  if (!is_caught_up_) {
    Status barrier = node.read_barrier(end);
    is_caught_up_ = barrier.is_ok();
    return barrier;
  }
  const codec::Command fence(codec::NameFence{name_});
  return node.propose_anywhere(std::make_shared<const Bytes>(codec::encode(fence)), end).status();
}

void OutcomeSearch::take(const vfs::Outcomes::Finding& found) {
  if (found.outcome <= outcome_) return;
  outcome_ = found.outcome;
  index_ = found.index;
}

// An abort record in memory counts only if nothing is missing before it.
Status OutcomeSearch::search() {
  vfs::Outcomes& memory = node_.storage().applier().outcomes();
  vfs::Outcomes::Finding found = memory.look_up(name_, after_);
  if (!found.is_complete && found.outcome != Outcome::kCommitted) {
    DQLITE_TRY(read_log());
    found = memory.look_up(name_, after_);
  }
  if (found.is_complete || found.outcome == Outcome::kCommitted) take(found);
  return Status::ok();
}

// Reads to the end of what is committed. The last entry is read again next time, since it may be the preface.
Status OutcomeSearch::read_log() {
  vfs::Outcomes read;
  for (uint64_t from = after_ + 1; !is_decided();) {
    const Result<std::vector<raft::Entry>> entries =
        node_.consensus().read_committed(from, kSearchedBytes, deadline_);
    if (entries.status().code() == Code::kNotFound) {
      has_gap_ = true;
      from = std::max(from + 1, node_.consensus().status().log_start + 1);
    } else if (!entries || entries->empty()) {
      return entries.status();
    } else {
      for (const raft::Entry& entry : *entries) replay_name(read, entry, name_);
      take(read.look_up(name_, after_));
      after_ = entries->back().index - 1;
      from = entries->back().index + 1;
    }
    if (is_over()) return {Code::kTimeout, "timed out searching the Raft log"};
  }
  return Status::ok();
}

// How soon a wait notices an interrupt.
constexpr std::chrono::milliseconds kWaitStep{50};

std::optional<uint32_t> cluster_of(const raft::NodeStatus& status) {
  if (!status.identity.cluster_id.is_set()) return std::nullopt;
  return LogPosition::prefix_of(status.identity.cluster_id);
}

// Waits until the node has applied the entry of `position`. kTimeout: it has not in time.
Status reach(LocalNode& node, const LogPosition& position, const CommandCall& call, Deadline deadline) {
  for (;;) {
    // A node that joins learns its cluster, and dqlite_recover() changes it.
    const raft::NodeStatus status = node.consensus().status();
    const std::optional<uint32_t> cluster = cluster_of(status);
    if (cluster ? cluster != position.cluster : status.node_state == raft::NodeState::kNew) {
      return {Code::kInvalid,
              position.text() + " belongs to a different cluster: this node's cluster_id in dqlite_status " +
                  (cluster ? "has a different prefix" : "is empty")};
    }
    if (cluster && status.applied_index >= position.index) return Status::ok();
    if (call.is_cancelled()) return interrupted();
    if (Clock::now() >= deadline) {
      return {Code::kTimeout, formatted("timed out waiting for position {}: this node has applied entry {} "
                                        "of {}; see state and warning in dqlite_status",
                                        position.text(), status.applied_index, position.index)};
    }
    node.consensus().expect_entry(std::min(position.index, status.last_index + 1));
    Status waited = node.consensus().wait_applied(std::max<uint64_t>(position.index, 1),
                                                  std::min(deadline, Clock::now() + kWaitStep));
    if (!waited && waited.code() != Code::kTimeout) return waited;
  }
}

Result<admin::OptionalText> applied_position(LocalNode& node, const CommandCall&) {
  const raft::NodeStatus status = node.consensus().status();
  if (is_spare(status)) {
    return Status(Code::kRefused,
                  "this node has no position: it is a spare and stores no data; ask the leader with "
                  "dqlite_query(NULL, 'SELECT dqlite_position()')");
  }
  const std::optional<uint32_t> cluster = cluster_of(status);
  if (!cluster) return {std::nullopt};
  return {LogPosition{*cluster, status.applied_index}.text()};
}

Result<bool> wait_until_applied(LocalNode& node, const CommandCall& call, const std::string& text) {
  const std::optional<LogPosition> position = LogPosition::parse(text);
  if (!position || position->name != 0)
    return Status(
        Code::kInvalid,
        "invalid argument to dqlite_wait(): expected a value returned by dqlite_position(), or NULL");
  DQLITE_TRY(reach(node, *position, call, call.deadline()));
  return true;
}

Result<admin::TransactionOutcome> tell_outcome(LocalNode& node, const CommandCall& call,
                                               const std::string& text) {
  const std::optional<LogPosition> position = LogPosition::parse(text);
  if (!position || position->name == 0)
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_outcome(): expected a value returned by dqlite_transaction()");
  const Deadline deadline = call.deadline();
  Status status = reach(node, *position, call, deadline);
  if (status) {
    const Result<bool> is_committed =
        OutcomeSearch(node, position->transaction(), call.is_cancelled, deadline).decide();
    if (is_committed) return admin::TransactionOutcome{*is_committed ? "committed" : "not committed"};
    status = is_committed.status();
  }
  if (call.is_cancelled()) return interrupted();
  if (status.code() == Code::kInvalid || failure_class(status.code()) == FailureClass::kFatal) return status;
  return admin::TransactionOutcome{"unknown", "the outcome is unknown: " + status.message()};
}

const auto kPositionHandler = AdminHandler::of<admin::kPosition, applied_position>();
const auto kWaitHandler = AdminHandler::of<admin::kWait, wait_until_applied>();
const auto kOutcomeHandler = AdminHandler::of<admin::kOutcome, tell_outcome>();

}  // namespace

}  // namespace dqlite::extension
