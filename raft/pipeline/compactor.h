// Drops the log's prefix up to the state machine's durable point. A tail of the log stays for followers that
// were away for a while, and so does what a snapshot under way will need. The tail takes at most half as much
// as is free on the disk. There is no tail while the disk has no space for the log's next segment, or while
// no other member gets the log. Of entries that all members have, only a sixteenth of the tail stays: the
// node's next process reads the whole log before it serves. A hold (raft/node.h) keeps more, also on a node that is alone.
// The tail does not keep entries that are due for erasure (erasure_schedule.h), but a hold and a snapshot do.
//
// The reader asks for the durable point and removes the files, as both may block [C7]; the core is told when
// that is done. Loop thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "raft/log/log.h"
#include "raft/loop/completion.h"
#include "raft/loop/event_loop.h"
#include "raft/loop/job_queue.h"
#include "raft/node.h"
#include "raft/pipeline/erasure_schedule.h"
#include "raft/pipeline/log_writer.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

using BytesCompletion = std::shared_ptr<Completion<Result<uint64_t>>>;

class Compactor {
 public:
  Compactor(Core& core, EventLoop& loop, JobQueue& reader, LogWriter& writer, StateMachine& state_machine,
            std::shared_ptr<Log> log, const NodeOptions& options,
            std::function<std::optional<Index>()> pinned, std::function<bool()> has_followers);

  // Called when the durable point has risen.
  void ask() { asked_ = true; }
  // Like `ask()`. Completed when everything that can go now is gone, with the bytes of records dropped since
  // the start of the node.
  void ask(BytesCompletion completion);
  // Like `ask()`. `done` is called when the log has tried to prepare its spare, also with the freed space.
  void ask(std::function<void()> done);
  // Called once per iteration.
  void maybe_begin();
  void tick();
  void fail_all(const Status& reason);

 private:
  [[nodiscard]] Index held_by_all() const;
  [[nodiscard]] Index hold_point(uint64_t disk_share_bytes) const;
  [[nodiscard]] Index prepare_erasure(Index erasable, Index durable);
  void found_target(Index target, Index durable);
  void compacted(const LogStart& start);
  void finish();

  Core& core_;
  EventLoop& loop_;
  JobQueue& reader_;
  LogWriter& writer_;
  StateMachine& state_machine_;
  const std::shared_ptr<Log> log_;
  const uint64_t tail_bytes_;
  const std::function<std::optional<Index>()> pinned_;
  const std::function<bool()> has_followers_;
  const std::function<LogHold()> hold_;  // may be unset
  ErasureSchedule erasure_;
  bool asked_ = false;
  bool busy_ = false;
  std::vector<BytesCompletion> waiting_;  // answered by the next pass
  std::vector<BytesCompletion> served_;   // answered by the pass under way
  std::vector<std::function<void()>> waiting_for_room_;
  std::vector<std::function<void()>> served_with_room_;
  bool was_pinned_ = false;  // a snapshot needed entries that could have been dropped
};

}  // namespace dqlite::raft
