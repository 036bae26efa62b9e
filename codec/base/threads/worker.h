// Background work on the threads of a node, and the cancellation of long calls.
//
//   Worker         calls one function whenever it is woken, or at the time that the function asked for
//   Thread         runs one function to its end, and reports an exception
//   run_detached   makes one blocking call, for which the caller waits only as long as it wants
//
// Each has a thread of its own, because they block on different things. These threads block every signal
// (codec/base/threads/thread.h).
#pragma once

#include <atomic>
#include <concepts>
#include <functional>
#include <future>
#include <memory>
#include <thread>
#include <type_traits>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/thread.h"

namespace dqlite {

// Tells a long call whether its caller has given up. The call asks on its own thread, between two steps of its work
// and at least ten times a second while it waits. The caller may use these moments for other work.
class Cancel {
 public:
  Cancel() = default;  // never cancels
  template <typename Function>
  requires(!std::same_as<Function, Cancel> && std::is_invocable_r_v<bool, Function&>)
      Cancel(Function is_cancelled)
      : is_cancelled_(std::move(is_cancelled)) {}  // NOLINT: implicit on purpose

  // True if the call should end.
  bool operator()() const { return is_cancelled_ && is_cancelled_(); }

 private:
  std::function<bool()> is_cancelled_;
};

// The usual result of a cancelled call.
inline Status interrupted() {
  return {Code::kBusy, "interrupted"};
}

namespace base {

// A thread that waits when memory is short (codec/base/threads/memory_retry.h). Any number of threads can wait for its end,
// with a deadline.
class Thread {
 public:
  ~Thread();  // waits without a limit: only tests destroy a node
  using Failed = std::function<void(const Status&)>;
  // `name`: at most 15 characters. `failed` is called, on the thread, if an exception ended `body` (out of
  // memory).
  Status start(const char* name, std::function<void()> body, Failed failed);
  // True: the thread has ended, or was never started.
  bool wait_ended(Deadline deadline);

 private:
  struct Ended {
    Mutex mutex;
    Condition changed;
    bool is_set DQLITE_GUARDED_BY(mutex) = false;
  };

  std::shared_ptr<Ended> ended_ = std::make_shared<Ended>();
  std::thread thread_;
};

// Any thread may call the methods, also with a mutex held, except for `join`. The owner declares its Worker last, so
// that the thread ends before the other members are destroyed.
class Worker {
 public:
  // Does the work that is due, and returns when it wants to be called again; kWhenWoken if it has no such time.
  using Step = std::function<Deadline()>;
  static constexpr Deadline kWhenWoken = Deadline::max();
  // The pause after a step that has thrown an exception, usually for lack of memory. `wake` does not shorten it.
  static constexpr std::chrono::seconds kPauseAfterException{1};
  // What `new` does on the thread if there is no memory (codec/base/threads/memory_retry.h).
  enum class OnNoMemory : uint8_t { kWait, kThrow };

  // `name`: a literal of at most 15 characters.
  Worker(const char* name, Step step, OnNoMemory on_no_memory = OnNoMemory::kWait)
      : name_(name), step_(std::move(step)), on_no_memory_(on_no_memory) {}
  ~Worker() { join(); }

  // Starts the thread, unless it was started or stopped before. Throws std::system_error if none can be created.
  void start(Deadline first_step = {});
  // Does the same, but returns that failure.
  Status try_start();
  // Causes a step that begins after this call.
  void wake();
  // Lets the thread end after its current step.
  void stop();
  // Calls `stop`, and waits until the thread has ended. One thread at a time.
  void join();
  // Sleeps until `deadline`, regardless of `wake`. Returns false as soon as the worker is stopped.
  bool sleep_until(Deadline deadline);

  [[nodiscard]] bool is_running();  // true from `start` until `join`
  [[nodiscard]] bool is_stopping() const { return is_stopping_; }
  [[nodiscard]] bool is_this_thread();

 private:
  void run(Deadline due);
  // Returns false if the worker is stopped.
  bool wait_for_work(Deadline due);

  const char* const name_;
  const Step step_;
  const OnNoMemory on_no_memory_;
  Mutex mutex_;  // taken last
  Condition changed_;
  bool is_woken_ DQLITE_GUARDED_BY(mutex_) = false;  // since the last step began
  std::atomic<bool> is_stopping_{false};             // read without the mutex, changed under it
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
};

// Calls `function` on a thread for which nobody waits, because the call may hang and cannot be cancelled. The future
// gets its result or exception, and may be destroyed at any time. Throws std::system_error if no thread can be created.
template <typename Function>
auto run_detached(const char* name, Function function) {
  std::packaged_task<std::invoke_result_t<Function&>()> task(std::move(function));
  auto result = task.get_future();
  start_thread(name, std::move(task)).detach();
  return result;
}

// Gives the calling thread the lowest priority for the processor and the disk, if the system allows that.
void lower_thread_priority();

}  // namespace base
}  // namespace dqlite
