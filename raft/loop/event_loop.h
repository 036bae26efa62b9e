// Event loop as the parts of a member see it: they post results to it, and ask it for the time.
//
// `UvLoop` is the real one; simulations have one in virtual time.
#pragma once

#include <functional>

#include "codec/base/clock.h"
#include "raft/loop/serial_executor.h"

namespace dqlite::raft {

class EventLoop {
 public:
  using Job = std::function<void()>;

  virtual ~EventLoop() = default;
  // Runs the job on the loop thread. False: the loop has ended, and the job will not run. Any thread.
  virtual bool post(Job job) = 0;
  // Calls `MemberRuntime::soon` after `delay_ms`. A call that is already due stays as it is. Loop thread.
  virtual void call_soon(int delay_ms) = 0;
  // Has `executor` do its pending work, at a moment when the loop has nothing else to do before that is done.
  // So the loop thread may do the work itself at the end of the iteration, which saves waking another thread.
  // Loop thread.
  virtual void attend(SerialExecutor& executor) { executor.wake(); }
  [[nodiscard]] virtual Deadline now() const = 0;
  // Returns the time of the clock that runs during suspend.
  [[nodiscard]] virtual Deadline boot_time() const { return now(); }
};

}  // namespace dqlite::raft
