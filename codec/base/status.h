// The result of an operation that can fail: a code for the program, and a message for people.
//
// A message names the thing, what was expected, what was found and, for a caller's mistake, what to do.
// There are three classes of failure (see `failure_class`): the caller's mistake, a temporary state that a
// retry may find gone, and a fault after which the node must stop acknowledging ("poisoned"). Plain data: any
// thread may make, copy and move it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "codec/base/formatted.h"

namespace dqlite {

enum class Code : uint8_t {
  kOk,
  // The caller's mistake: the same call fails again until something is changed.
  kInvalid,    // a malformed address, parameter, name or call
  kRefused,    // well-formed, but not allowed in this state: the message says what to do instead
  kNotFound,   // no such file, member or database
  kNotLeader,  // only the leader can do this: ask `dqlite_leader()` and go there
  // Temporary: a later retry may succeed.
  kNoQuorum,      // no leader is known; nothing was started
  kBusy,          // another operation is under way
  kTimeout,       // timed out; if the outcome is unknown, the message says so
  kFull,          // no space, found before anything was promised
  kNotCommitted,  // certainly had no effect
  kUnknown,       // may or may not have taken effect
  // Fatal to the node, or to one database of it.
  kCorrupt,      // bytes that must be right are not
  kIo,           // the operating system refused to read, write or sync
  kUnsupported,  // a format, entry or message of a version that this build does not know
  kPoisoned,     // the node stopped acknowledging because of an earlier fault, named in the message
};

enum class FailureClass : uint8_t { kNone, kCaller, kTemporary, kFatal };

constexpr FailureClass failure_class(Code code) {
  if (code == Code::kOk) return FailureClass::kNone;
  if (code <= Code::kNotLeader) return FailureClass::kCaller;
  if (code <= Code::kUnknown) return FailureClass::kTemporary;
  return FailureClass::kFatal;
}

// Distinguishes failures that have the same code. Programs decide by the code and the reason, never by the message.
enum class Reason : uint8_t {
  kNone,
  kDropped,              // the database was dropped
  kUnexplained,          // there is no message, because the caller knows better what it was waiting for
  kUnreadableDirectory,  // a search has skipped a directory
};

// Part of every message with Reason::kDropped. Other versions recognize the reason by it, so it must not change.
constexpr const char* kWasDropped = " was dropped; ";

// Failures are built without inlining, because thousands of places build one.
class [[nodiscard]] Status {
 public:
  Status() = default;
  [[gnu::noinline]] Status(Code code, std::string message, Reason reason = Reason::kNone)
      : code_(code), reason_(reason), message_(std::move(message)) {}

  static Status ok() { return {}; }
  static Status unexplained(Code code) { return {code, "", Reason::kUnexplained}; }
  // Returns a failure that another process has sent. The protocols have no field for the reason.
  static Status received(Code code, std::string message) {
    if (message.empty()) return unexplained(code);
    const bool is_drop = code == Code::kNotFound && message.contains(kWasDropped);
    return {code, std::move(message), is_drop ? Reason::kDropped : Reason::kNone};
  }

  [[nodiscard]] bool is_ok() const { return code_ == Code::kOk; }
  explicit operator bool() const { return is_ok(); }
  [[nodiscard]] Code code() const { return code_; }
  [[nodiscard]] Reason reason() const { return reason_; }
  [[nodiscard]] const std::string& message() const { return message_; }

  // Adds context in front of the message: "<context>: <message>".
  [[nodiscard, gnu::noinline]] Status in(const std::string& context) const {
    if (is_ok()) return *this;
    return reason_ == Reason::kUnexplained ? Status(code_, context)
                                           : Status(code_, context + ": " + message_, reason_);
  }

 private:
  Code code_ = Code::kOk;
  Reason reason_ = Reason::kNone;
  std::string message_;
};

// A value, or the Status that says why there is none. A std::variant here would make the build a tenth longer.
template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : value_(std::move(value)), is_ok_(true) {}              // NOLINT: implicit on purpose
  [[gnu::noinline]] Result(Status status) : status_(std::move(status)) {}  // NOLINT: implicit on purpose
  Result(const Result& other) requires std::is_copy_constructible_v<T> { construct(other); }
  Result(Result&& other) noexcept(std::is_nothrow_move_constructible_v<T>) { construct(std::move(other)); }
  Result& operator=(Result other) noexcept {
    static_assert(std::is_nothrow_move_constructible_v<T>);
    destroy();
    construct(std::move(other));
    return *this;
  }
  ~Result() { destroy(); }

  [[nodiscard]] bool is_ok() const { return is_ok_; }
  explicit operator bool() const { return is_ok(); }
  [[nodiscard]] Status status() const { return is_ok() ? Status::ok() : failure(); }
  T& value() { return is_ok_ ? value_ : throw std::bad_optional_access(); }
  const T& value() const { return is_ok_ ? value_ : throw std::bad_optional_access(); }
  T& operator*() { return value(); }
  const T& operator*() const { return value(); }
  T* operator->() { return &value(); }
  const T* operator->() const { return &value(); }

 private:
  [[nodiscard, gnu::noinline]] Status failure() const { return status_; }
  template <typename Other>
  void construct(Other&& other) {
    is_ok_ = other.is_ok_;
    if (is_ok_) {
      new (&value_) T(std::forward<Other>(other).value_);
    } else {
      new (&status_) Status(std::forward<Other>(other).status_);
    }
  }
  void destroy() { is_ok_ ? value_.~T() : status_.~Status(); }

  union {
    T value_;        // NOLINT(readability-identifier-naming): it is private
    Status status_;  // NOLINT(readability-identifier-naming)
  };
  bool is_ok_ = false;
};

inline Status status_of(Status status) {
  return status;
}
template <typename T>
Status status_of(const Result<T>& result) {
  return result.status();
}

}  // namespace dqlite

// Evaluates a Status or a Result, and returns its error from the calling function.
//
//   DQLITE_TRY(file->sync());
#define DQLITE_TRY(...) DQLITE_TRY_AS(DQLITE_NUMBERED(tried_, __COUNTER__), __VA_ARGS__)
// Evaluates a Result, and returns its error or moves its value into a variable. It expands to several statements.
//
//   DQLITE_TRY_VALUE(const size_t size, file->read(0, bytes));
#define DQLITE_TRY_VALUE(variable, ...) \
  DQLITE_TRY_VALUE_AS(DQLITE_NUMBERED(tried_, __COUNTER__), variable, __VA_ARGS__)

// NOLINTBEGIN(bugprone-macro-parentheses): the parameters are declarations
#define DQLITE_JOINED(name, number) name##number
#define DQLITE_NUMBERED(name, number) DQLITE_JOINED(name, number)
#define DQLITE_TRY_AS(outcome, ...)                                                            \
  do {                                                                                         \
    if (::dqlite::Status outcome = ::dqlite::status_of(__VA_ARGS__); !outcome) return outcome; \
  } while (false)
#define DQLITE_TRY_VALUE_AS(result, variable, ...) \
  auto result = (__VA_ARGS__);                     \
  if (!result) return result.status();             \
  variable = std::move(*result)
// NOLINTEND(bugprone-macro-parentheses)
