#include "extension/admin/outcome_search.h"

#include <algorithm>

#include "codec/command.h"

namespace dqlite::extension {
namespace {

constexpr size_t kSearchedBytes = 1 << 20;  // of the log at a time
constexpr size_t kLongestNameEntry = 16;    // longer commands are not decoded
// Limit for one question to the cluster, after which an interrupt is noticed.
constexpr std::chrono::seconds kQuestionTime{1};
// Time for the abort record that follows a fence. None follows if the transaction was under way, or the leader changed.
constexpr std::chrono::milliseconds kAbortRecordTime{250};

// Tells `outcomes` of an entry as the applier would, but of no other name: so it forgets nothing.
void replay_name(vfs::Outcomes& outcomes, const raft::Entry& entry, uint64_t name) {
  if (entry.kind != raft::EntryKind::kCommand || entry.payload == nullptr) return;
  outcomes.applying(entry.index, entry.term);
  if (entry.payload->size() > kLongestNameEntry) return;
  const Result<codec::Command> command = codec::decode(*entry.payload);
  const auto* abort = command ? std::get_if<codec::TransactionAbort>(&*command) : nullptr;
  if (abort != nullptr && (abort->set == name || abort->set == vfs::Outcomes::abort_record_of(name)))
    outcomes.announced(abort->set, entry.index, entry.term);
}

}  // namespace

Result<bool> OutcomeSearch::decide() {
  Status obstacle(Code::kTimeout, "timed out waiting for the leader to decide the outcome");
  for (Deadline ask_at = Clock::now();;) {
    const uint64_t applied_before = node_.consensus().status().applied_index;
    DQLITE_TRY(search());
    if (outcome_ == Outcome::kCommitted) DQLITE_TRY(node_.consensus().wait_applied(index_, deadline_));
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
  const codec::Command fence(codec::TransactionAbort{vfs::Outcomes::fence_of(name_)});
  return node.propose_anywhere(std::make_shared<const Bytes>(codec::encode(fence)), end).status();
}

void OutcomeSearch::take(const vfs::Outcomes::Finding& found) {
  if (found.outcome <= outcome_) return;
  outcome_ = found.outcome;
  index_ = found.index;
}

// An abort record in memory counts only if nothing is missing before it.
Status OutcomeSearch::search() {
  vfs::Outcomes& memory = node_.databases().applier().outcomes();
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

}  // namespace dqlite::extension
