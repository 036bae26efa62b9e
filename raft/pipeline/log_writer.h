// Writes the core's persists to the log, on an executor of its own: many of them with one write and one sync.
//
// The loop thread calls `begin`, `put`, `wake`, `close_segment` and `close`; any thread calls `durable_token`. A batch has at
// most a megabyte (a single larger persist goes alone), since a vote may be queued behind it [C7]. If the disk
// is full, and the log says that nothing was written, the writer tries again until there is space. To the
// core this looks like a disk that hangs, and a leader with such a disk gives up its leadership. Any other
// failure ends the executor and is reported once [D11]: nothing is durable after it.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>

#include "codec/base/clock.h"
#include "raft/log/log.h"
#include "raft/loop/mailbox.h"

namespace dqlite::raft {

// Raises the feature level of the node's directory, durably (IdentityFile::raise_feature_level). Any thread may call
// it. It is called only for levels above the first, and before anything of that level is stored.
using RaiseDirectoryLevel = std::function<Status(uint32_t level)>;

class LogWriter {
 public:
  struct Events {
    std::function<void()> progressed;           // `durable_token` has risen
    std::function<void(const Status&)> failed;  // the writer has ended
    std::function<void(const Status&)> full;    // kFull: waits for space; ok: there is space again
  };

  LogWriter(std::unique_ptr<SerialExecutor> executor, Events events)
      : events_(std::move(events)), mailbox_(*executor), executor_(std::move(executor)) {}

  Status start();
  // Called before the first `put`.
  void begin(std::shared_ptr<Log> log, RaiseDirectoryLevel raise_level = {}) {
    log_ = std::move(log);
    raise_level_ = std::move(raise_level);
    has_begun_.store(true);
  }
  // Queues a persist. The executor begins with it at the next `wake`, or earlier.
  void put(Persist persist);
  void wake() { mailbox_.wake(); }
  void wake_by(EventLoop& loop) { mailbox_.wake_by(loop); }
  // Has Log::close_segment called between two batches. Called again only after `is_closing_segment` has returned false.
  void close_segment();
  [[nodiscard]] bool is_closing_segment() const { return is_closing_segment_.load(); }
  // Returns the result of that call, after `is_closing_segment` has returned false.
  [[nodiscard]] std::optional<Index> last_closed() const { return last_closed_; }
  // Ends the writer. It still writes what was put before, and then the exact commit index [A2]. Only the
  // first call counts.
  void close(Index commit);
  bool wait_ended(Deadline deadline) { return executor_->wait_ended(deadline); }
  // See Log::wait_until_idle. Any thread may call it.
  void wait_until_log_is_idle(Deadline deadline) {
    if (has_begun_.load()) log_->wait_until_idle(deadline);
  }
  // Size in memory of what was put and is not written yet.
  [[nodiscard]] size_t waiting_bytes() const { return waiting_bytes_.load(); }
  // True if the writer waits for disk space.
  [[nodiscard]] bool is_full() const { return is_full_.load(); }
  [[nodiscard]] uint64_t durable_token() const { return durable_token_.load(std::memory_order_acquire); }

 private:
  void work();
  void end();
  Status write_all();
  Status close_active_segment();
  void fill_batch();
  Status raise_level_for_batch();
  Status write_batch();

  const Events events_;
  std::shared_ptr<Log> log_;         // guarded by the mailbox's lock when it is handed over
  RaiseDirectoryLevel raise_level_;  // handed over with `log_`
  Mailbox<Persist> mailbox_;
  std::atomic<bool> has_begun_{false};  // `log_` does not change afterwards
  std::atomic<bool> closing_{false};
  std::atomic<Index> final_commit_{0};
  std::atomic<uint64_t> durable_token_{0};
  std::atomic<size_t> waiting_bytes_{0};
  std::atomic<bool> is_full_{false};
  std::atomic<bool> is_closing_segment_{false};
  std::optional<Index> last_closed_;  // belongs to the executor while `is_closing_segment_` is set

  // Members below are used by the executor alone.
  std::deque<Persist> taken_;
  std::vector<Persist> batch_;  // to be written, or to be tried again
  size_t batch_bytes_ = 0;
  bool has_failed_ = false;
  const std::unique_ptr<SerialExecutor> executor_;  // declared last: its thread ends first
};

}  // namespace dqlite::raft
