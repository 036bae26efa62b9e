#include "raft/loop/uv_loop.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::raft {

namespace {

// Longest time that executors may take of the loop's time. After a longer one they are left to their own
// threads for kRecovery. If the disk syncs faster than that, the next entries are answered sooner this way
// than by two threads that wake each other.
constexpr std::chrono::milliseconds kQuick{5};
constexpr std::chrono::seconds kRecovery{1};

Status failure(const char* what, int code) {
  return {Code::kIo, std::string("cannot create the network event loop: ") + what + ": " + uv_strerror(code)};
}

}  // namespace

UvLoop::~UvLoop() {
  if (is_open_) {
    // The loop is still open only if its thread never ran: that thread closes it at its end.
    end();
    uv_run(&loop_, UV_RUN_DEFAULT);
    uv_loop_close(&loop_);
  }
  if (wake_descriptor_ < 0) return;
  context_.descriptors.remove(wake_descriptor_);
  base::close_descriptor(wake_descriptor_);
}

Status UvLoop::open() {
  if (const int code = uv_loop_init(&loop_); code != 0) return failure("uv_loop_init", code);
  Status opened = open_handles();
  if (!opened) {
    uv_loop_close(&loop_);
    return opened;
  }
  is_open_ = true;
  MutexLock lock(mutex_);
  accepts_ = true;
  return Status::ok();
}

Status UvLoop::open_handles() {
  context_.loop = &loop_;
  wake_descriptor_ = base::open_descriptor([] { return eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC); });
  if (wake_descriptor_ < 0) return failure("eventfd", uv_translate_sys_error(errno));
  context_.descriptors.add(wake_descriptor_);
  if (const int code = uv_poll_init(&loop_, &wake_, wake_descriptor_); code != 0)
    return failure("uv_poll_init", code);
  context_.descriptors.add(uv_backend_fd(&loop_));
  uv_timer_init(&loop_, &timer_);
  uv_timer_init(&loop_, &soon_);
  wake_.data = timer_.data = soon_.data = this;
  uv_poll_start(&wake_, UV_READABLE, [](uv_poll_t* handle, int /*status*/, int /*events*/) {
    static_cast<UvLoop*>(handle->data)->woken();
  });
  return Status::ok();
}

Status UvLoop::start(int tick_ms, base::Thread::Failed failed) {
  const auto ticked = [](uv_timer_t* handle) {
    static_cast<UvLoop*>(handle->data)->delegate_.on_tick();
    uv_stop(handle->loop);  // ends the iteration before the loop waits again
  };
  // One tick is counted for each call, however late it is: after a pause of the whole process, the messages
  // that wait are read before time is believed to have passed [W1].
  uv_timer_start(&timer_, ticked, static_cast<uint64_t>(tick_ms), static_cast<uint64_t>(tick_ms));
  const auto ended_by_exception = [this, failed = std::move(failed)](const Status& reason) {
    refuse_jobs();
    failed(reason);
    ownership_.end();
  };
  ownership_.begin();
  Status started = standby_.start(
      "dqlite-loop",
      [this] {
        if (take_over()) drive();
      },
      ended_by_exception);
  if (started)
    started = thread_.start(
        "dqlite-loop", [this] { drive(); }, ended_by_exception);
  if (!started) ownership_.end();
  return started;
}

bool UvLoop::take_over() {
  if (!ownership_.take_over()) return false;
  executors_alone_until_ = now() + kRecovery;
  return true;
}

// Runs the loop while this thread owns it. Ownership is never released inside uv_run, since the other thread
// has to call that.
void UvLoop::drive() {
  bool is_running = true;
  while (is_running) {
    run_iteration();
    const IterationWork work = work_for_executors();
    if (work == IterationWork::kTookLong && !take_over()) return;
    // Results of the executors are sent at once, by another iteration; the loop waits only if there are none.
    if (work == IterationWork::kNone) is_running = wait_for_events();
  }
  context_.descriptors.remove(uv_backend_fd(&loop_));
  uv_loop_close(&loop_);
  is_open_ = false;
  ownership_.end();
}

// Returns when an event has come. False: there is nothing left to wait for.
bool UvLoop::wait_for_events() {
  // Writes first and then reads, as `wake` does with the other flag, so that at least one thread sees the
  // other.
  may_sleep_ = true;
  const bool is_woken = is_woken_;
  if (is_woken) {
    may_sleep_ = false;
    uv_update_time(&loop_);
    run_jobs();
  }
  const bool is_running = uv_run(&loop_, is_woken ? UV_RUN_NOWAIT : UV_RUN_ONCE) != 0;
  may_sleep_ = false;
  return is_running;
}

void UvLoop::run_iteration() {
  if (gathers_) run_jobs();
  if (uv_is_closing(reinterpret_cast<uv_handle_t*>(&wake_)) != 0) return;
  delegate_.on_iteration_end();
  gathers_ = delegate_.is_gathering();
  context_.flush_all();
  delegate_.on_iteration_sent();
}

void UvLoop::attend(SerialExecutor& executor) {
  if (!ownership_.is_watched() || now() < executors_alone_until_) return executor.wake();
  attended_.push_back(&executor);
}

UvLoop::IterationWork UvLoop::work_for_executors() {
  if (attended_.empty()) return IterationWork::kNone;
  const std::vector<SerialExecutor*> executors = std::exchange(attended_, {});
  IterationWork work = IterationWork::kNone;
  const Deadline begin = ownership_.release();
  for (SerialExecutor* executor : executors) {
    // An executor that is running or pausing does the work itself.
    if (executor->work_here()) {
      work = IterationWork::kDone;
    } else {
      executor->wake();
    }
  }
  if (!ownership_.reclaim(begin)) return IterationWork::kTookLong;
  const Deadline end = now();
  if (end - begin > kQuick) executors_alone_until_ = end + kRecovery;
  uv_update_time(&loop_);
  return work;
}

bool UvLoop::queue(Job job, bool may_wait) {
  {
    MutexLock lock(mutex_);
    if (!accepts_) return false;
    jobs_.push_back(std::move(job));
    if ((may_wait && gathers_) || is_woken_.exchange(true)) return true;
  }
  wake();
  return true;
}

void UvLoop::poke() {
  {
    MutexLock lock(mutex_);
    if (!accepts_ || is_woken_.exchange(true)) return;
  }
  wake();
}

// Wakes the loop without holding the mutex, which the loop takes first. Harmless when the loop has ended.
void UvLoop::wake() {
  if (!may_sleep_) return;
  const uint64_t one = 1;
  while (write(base::writable_descriptor(wake_descriptor_), &one, sizeof one) < 0 && errno == EINTR) {
  }
}

void UvLoop::woken() {
  uint64_t count = 0;
  while (read(base::readable_descriptor(wake_descriptor_), &count, sizeof count) < 0 && errno == EINTR) {
  }
  run_jobs();
}

void UvLoop::call_soon(int delay_ms) {
  const auto called = [](uv_timer_t* handle) {
    static_cast<UvLoop*>(handle->data)->delegate_.on_soon();
    uv_stop(handle->loop);
  };
  if (uv_is_active(reinterpret_cast<uv_handle_t*>(&soon_)) == 0 &&
      uv_is_closing(reinterpret_cast<uv_handle_t*>(&soon_)) == 0) {
    uv_timer_start(&soon_, called, static_cast<uint64_t>(delay_ms), 0);
  }
}

void UvLoop::run_jobs() {
  std::vector<Job> jobs = std::move(spare_jobs_);
  {
    MutexLock lock(mutex_);
    jobs.swap(jobs_);
    is_woken_ = false;
    gathers_ = false;
  }
  for (Job& job : jobs) job();
  jobs.clear();
  spare_jobs_ = std::move(jobs);
}

void UvLoop::refuse_jobs() {
  std::vector<Job> left;  // destroyed without the lock, since they may hold anything
  MutexLock lock(mutex_);
  accepts_ = false;
  left.swap(jobs_);
}

void UvLoop::end() {
  refuse_jobs();
  if (uv_is_closing(reinterpret_cast<uv_handle_t*>(&wake_)) != 0) return;
  uv_close(reinterpret_cast<uv_handle_t*>(&wake_), nullptr);
  uv_close(reinterpret_cast<uv_handle_t*>(&timer_), nullptr);
  uv_close(reinterpret_cast<uv_handle_t*>(&soon_), nullptr);
}

}  // namespace dqlite::raft
