#include "raft/pipeline/compactor.h"

#include <algorithm>
#include <utility>

#include "codec/base/log/check_evidence.h"

namespace dqlite::raft {

Compactor::Compactor(Core& core, EventLoop& loop, JobQueue& reader, LogWriter& writer,
                     StateMachine& state_machine, std::shared_ptr<Log> log, const NodeOptions& options,
                     std::function<std::optional<Index>()> pinned, std::function<bool()> has_followers)
    : core_(core),
      loop_(loop),
      reader_(reader),
      writer_(writer),
      state_machine_(state_machine),
      log_(std::move(log)),
      tail_bytes_(options.log_tail_bytes),
      pinned_(std::move(pinned)),
      has_followers_(std::move(has_followers)),
      hold_(options.log_hold),
      erasure_({.delay = std::chrono::milliseconds(options.erasure_delay_ms),
                .period = std::chrono::milliseconds(options.erasure_period_ms)},
               loop.now()) {}

void Compactor::ask(BytesCompletion completion) {
  waiting_.push_back(std::move(completion));
  ask();
}

void Compactor::ask(std::function<void()> done) {
  waiting_for_room_.push_back(std::move(done));
  ask();
}

// Followers know of each other from the leader's reports. A wrong guess costs a snapshot, and nothing else.
Index Compactor::held_by_all() const {
  Index held = core_.durable_index();
  for (const Member& member : core_.configuration().members) {
    if (member.id == core_.self() || member.role == MemberRole::kSpare) continue;
    held = std::min(held, core_.peer_record_for(member.id).promised.index);
  }
  return held;
}

// Returns the last entry that the hold allows to be dropped. Reader thread.
Index Compactor::hold_point(uint64_t disk_share_bytes) const {
  const Index last = log_->last_index();
  if (!hold_ || log_->is_short_of_space()) return last;
  const LogHold hold = hold_();
  const uint64_t bytes = log_->bytes_between(hold.after, last);
  return bytes <= std::min(hold.limit_bytes, disk_share_bytes) ? hold.after : last;
}

// Returns the last entry that the tail must not keep. Reader thread.
Index Compactor::prepare_erasure(Index erasable, Index durable) {
  // No write has caused this compaction, so nothing else has checked that the directory is still this node's.
  if (erasable <= log_->start().last.index || !log_->is_in_place()) return 0;

  // One entry above the durable point would keep its whole segment.
  if (durable < erasable) state_machine_.request_checkpoint(erasable);
  return erasable;
}

void Compactor::maybe_begin() {
  if (!asked_ || busy_) return;
  asked_ = false;
  busy_ = true;
  served_.swap(waiting_);
  served_with_room_.swap(waiting_for_room_);
  const Index held = held_by_all();
  reader_.post([this, is_wanted = has_followers_(), held, erasable = erasure_.erasable(held, loop_.now()),
                is_room_wanted = !served_with_room_.empty()] {
    constexpr uint64_t kShortTailShare = 16;
    if (is_room_wanted) log_->wait_for_spare();
    const Index durable = state_machine_.durable_point().index;
    const Result<uint64_t> free = log_->free_bytes();
    const uint64_t disk_share_bytes = free ? *free / 2 : UINT64_MAX;
    const bool has_room = is_wanted && !log_->is_short_of_space();
    const uint64_t tail_bytes = has_room ? std::min(tail_bytes_, disk_share_bytes) : 0;
    const Index short_tail = std::min(held, log_->tail_begin(tail_bytes_ / kShortTailShare));
    const Index tail =
        std::max({log_->tail_begin(tail_bytes), short_tail, prepare_erasure(erasable, durable)});
    const Index target = std::min({durable, tail, hold_point(disk_share_bytes)});
    loop_.post([this, target, durable] { found_target(target, durable); });
  });
}

void Compactor::tick() {
  if (was_pinned_ && !pinned_()) asked_ = true;

  const Deadline now = loop_.now();
  if (erasure_.is_closing() && !writer_.is_closing_segment()) erasure_.end_close(writer_.last_closed());
  if (erasure_.begin_close(now)) writer_.close_segment();

  const Index erasable = erasure_.erasable(held_by_all(), now);
  if (erasure_.begin_compaction(erasable, core_.log_start().index, now)) asked_ = true;
}

void Compactor::found_target(Index target, Index durable) {
  const std::optional<Index> pin = pinned_();
  was_pinned_ = pin && *pin < target;
  if (was_pinned_) target = *pin;
  target = std::min({target, core_.applied_index(), core_.durable_index()});
  Result<LogStart> start = core_.log_start_at(target);
  if (!start || target <= log_->start().last.index) return finish();
  if (!DQLITE_CHECK_EVIDENCE(start->last.index <= durable).is_ok()) return finish();

  reader_.post([this, start = std::move(*start), is_room_wanted = !served_with_room_.empty()] {
    // A failure that matters poisons the log, and the next append reports it. Any other one leaves files
    // behind that the next start removes.
    (void)log_->compact(start);
    if (is_room_wanted) log_->wait_for_spare();
    loop_.post([this, start] { compacted(start); });
  });
}

void Compactor::compacted(const LogStart& start) {
  if (log_->start().last.index >= start.last.index) core_.compacted(start);
  finish();
}

void Compactor::fail_all(const Status& reason) {
  for (auto* completions : {&waiting_, &served_}) {
    for (const BytesCompletion& completion : *completions) completion->complete(reason);
    completions->clear();
  }
  waiting_for_room_.clear();
  served_with_room_.clear();
}

void Compactor::finish() {
  busy_ = false;
  for (const BytesCompletion& completion : served_) completion->complete(log_->dropped_bytes());
  served_.clear();
  const std::vector<std::function<void()>> served = std::exchange(served_with_room_, {});
  for (const std::function<void()>& done : served) done();
}

}  // namespace dqlite::raft
