// Runs jobs one after the other, on an executor of its own: the node's reader. It reads old log records and
// snapshots for members that lag, stores arriving snapshots, drops the log's prefix, and saves the identity.
// All this may block on a disk, and must hold up neither the loop nor the log writer [C7]. Any thread may
// call `post`.
#pragma once

#include <functional>
#include <memory>

#include "codec/base/clock.h"
#include "raft/loop/mailbox.h"

namespace dqlite::raft {

class JobQueue {
 public:
  using Job = std::function<void()>;

  explicit JobQueue(std::unique_ptr<SerialExecutor> executor)
      : mailbox_(*executor), executor_(std::move(executor)) {}

  Status start(const char* name, base::Thread::Failed failed) {
    return executor_->start(name, {[this] { run(); }}, std::move(failed));
  }
  // False: the queue is closed, and the job will not run.
  bool post(Job job) { return mailbox_.put(std::move(job)); }
  void close() { mailbox_.close(); }
  bool wait_ended(Deadline deadline) { return executor_->wait_ended(deadline); }

 private:
  void run() {
    std::vector<Job> jobs;
    mailbox_.take_all(jobs);
    for (Job& job : jobs) job();
  }

  Mailbox<Job> mailbox_;
  const std::unique_ptr<SerialExecutor> executor_;  // declared last: its thread ends first
};

}  // namespace dqlite::raft
