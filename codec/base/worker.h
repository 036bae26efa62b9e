// Background work on the threads of a node, and the cancellation of long calls.
#pragma once

#include <concepts>
#include <functional>
#include <memory>
#include <thread>
#include <type_traits>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "codec/base/status.h"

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

// A thread that waits when memory is short (codec/base/memory_retry.h). Any number of threads can wait for its end,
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

}  // namespace base
}  // namespace dqlite
