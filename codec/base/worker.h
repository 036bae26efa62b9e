// Background work on the threads of a node, and the cancellation of long calls.
#pragma once

#include <concepts>
#include <functional>
#include <type_traits>
#include <utility>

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

}  // namespace dqlite
