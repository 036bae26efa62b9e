// Includes CppUTest's header of this name, and makes a failed CHECK or CHECK_TRUE print the values that it saw:
// both sides of a comparison, or the message of a Status or a Result.
#pragma once

#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

// It comes last, because it can redefine `new`.
#include_next <CppUTest/TestHarness.h>

namespace dqlite::checked {

constexpr size_t kMostElements = 32;

// The values that the current CHECK has seen. A local string would add a destructor to each of thousands of checks, and slow their build.
inline thread_local std::string seen;

template <typename T>
std::string text_of(const T& value) {
  if constexpr (std::is_enum_v<T>) {
    return std::to_string(static_cast<long long>(value));
  } else if constexpr (std::is_arithmetic_v<T>) {
    return std::to_string(value);
  } else if constexpr (std::is_pointer_v<T> || std::is_null_pointer_v<T>) {
    return value == nullptr ? "null" : "a pointer";
  } else if constexpr (std::is_convertible_v<const T&, std::string_view>) {
    return '"' + std::string(std::string_view(value)) + '"';
  } else if constexpr (requires { value.is_ok() && value.message().empty(); }) {
    return value.is_ok() ? "ok" : value.message();
  } else if constexpr (requires { value.is_ok() && value.status().is_ok(); }) {
    return text_of(value.status());
  } else if constexpr (requires { value.has_value() && &*value; }) {
    return value.has_value() ? text_of(*value) : "nothing";
  } else if constexpr (requires { value.native().empty(); }) {  // a path, whose elements are paths
    return text_of(value.native());
  } else if constexpr (requires { value.time_since_epoch(); }) {
    return text_of(value.time_since_epoch());
  } else if constexpr (requires { typename T::period; }) {
    return text_of(value.count());
  } else if constexpr (requires { typename T::first_type; }) {
    return text_of(value.first) + ": " + text_of(value.second);
  } else if constexpr (requires { value.begin() != value.end(); }) {
    std::string text;
    size_t count = 0;
    for (const auto& element : value) {
      if (count++ < kMostElements) text += text_of(element) + " ";
    }
    return "[ " + text + "] (" + std::to_string(count) + " elements)";
  } else {
    return "(an object)";
  }
}

// The first operand of a condition. Each operator notes its operands if its result is false.
template <typename Left>
struct Operand {
  const Left& left;

  explicit operator bool() const {
    if (left) return true;
    if constexpr (std::is_class_v<Left>) seen = "saw " + text_of(left);
    return false;
  }

  template <typename Right>
  bool noted(bool result, const char* sign, const Right& right) const {
    if (!result) seen = "saw " + text_of(left) + sign + text_of(right);
    return result;
  }

  // For rvalues only. Otherwise the comparison of any value with a std::optional would match as well.
  bool operator==(const auto& right) && { return noted(left == right, " == ", right); }
  bool operator!=(const auto& right) && { return noted(left != right, " != ", right); }
  bool operator<(const auto& right) && { return noted(left < right, " < ", right); }
  bool operator<=(const auto& right) && { return noted(left <= right, " <= ", right); }
  bool operator>(const auto& right) && { return noted(left > right, " > ", right); }
  bool operator>=(const auto& right) && { return noted(left >= right, " >= ", right); }
  bool operator&(const auto& right) && { return noted(left & right, " & ", right); }
};

// In `Observer() << a == b`, the first operator binds to `a` alone, because comparisons have a lower precedence.
struct Observer {
  template <typename Left>
  Operand<Left> operator<<(const Left& left) const {
    return {left};
  }
};

inline void check(bool holds, const char* condition, const char* file, size_t line) {
  const std::string values = std::exchange(seen, {});
  UtestShell::getCurrent()->assertTrue(holds, "CHECK", condition, values.empty() ? nullptr : values.c_str(),
                                       file, line);
}

}  // namespace dqlite::checked

#undef CHECK
#undef CHECK_TRUE
#define CHECK_TRUE CHECK
// clang-format off
#define CHECK(...)                                                                                \
  do {                                                                                            \
    _Pragma("GCC diagnostic push") _Pragma("GCC diagnostic ignored \"-Wparentheses\"")            \
    ::dqlite::checked::check(static_cast<bool>(::dqlite::checked::Observer() << __VA_ARGS__),     \
                             #__VA_ARGS__, __FILE__, __LINE__);                                   \
    _Pragma("GCC diagnostic pop")                                                                 \
  } while (false)
// clang-format on
