// Assertions that stay on in release builds. A failed check is a bug in this library. It fails the node and never
// the process: the node commits nothing more, and says where the check failed. In a guest it ends the writes of
// that process only.
//
//   if (!DQLITE_CHECK(checks_, phase_ == Phase::kOpen)) return checks_.failure();
//
// Any thread, also with a mutex held.
#pragma once

#include <atomic>
#include <functional>
#include <new>
#include <string>

#include "codec/base/status.h"

#define DQLITE_QUOTE(text) #text
#define DQLITE_QUOTE_VALUE(macro) DQLITE_QUOTE(macro)
// Returns the value of `condition`, and reports to `checks` if that is false.
#define DQLITE_CHECK(checks, condition) \
  (checks).verify((condition), #condition " at " __FILE_NAME__ ":" DQLITE_QUOTE_VALUE(__LINE__))

namespace dqlite {

// Remembers the first check that has failed in one node.
class Checks {
 public:
  // Sets the function that fails the node, which must not block. Called before the first check.
  void on_failure(std::function<void(const Status&)> handler) { handler_ = std::move(handler); }

  bool verify(bool condition, const char* text) noexcept {
    if (!condition) report(text);
    return condition;
  }

  [[nodiscard]] bool has_failed() const { return first_.load() != nullptr; }
  // Requires `has_failed`.
  [[nodiscard]] Status failure() const {
    return {Code::kPoisoned, std::string("internal check failed: ") + first_.load() +
                                 "; restart the process, and report this as a bug"};
  }
  // Returns the first check that has failed in this process since the previous call, or null. A unit test fails unless it takes that.
  static const char* take_process_failure() { return process_failure.exchange(nullptr); }

 private:
  // Not inlined, so that `verify` is.
  [[gnu::noinline]] void report(const char* text) noexcept {
    if (process_failure.load() == nullptr) process_failure.store(text);

    const char* none = nullptr;
    if (!first_.compare_exchange_strong(none, text) || !handler_) return;
    try {
      handler_(failure());
    } catch (const std::bad_alloc&) {
      // Commits are refused all the same, because `has_failed` is true.
    }
  }

  static inline std::atomic<const char*> process_failure{nullptr};
  std::atomic<const char*> first_{nullptr};
  std::function<void(const Status&)> handler_;
};

}  // namespace dqlite
