// The timeout of dqlite-ctl, which also limits the waits that an application makes without a limit, or with a longer one.
//
// The command sets a variable of the environment before it loads the library. Any thread.
#pragma once

#include <chrono>
#include <cstdlib>
#include <optional>

namespace dqlite::codec {

// The value is in milliseconds. It is 0 if the command has no `--timeout`.
constexpr const char* kCtlTimeoutVariable = "_DQLITE_CTL_TIMEOUT";
constexpr int kDefaultCtlTimeoutMs = 10000;

struct CtlTimeout {
  std::chrono::milliseconds duration{kDefaultCtlTimeoutMs};
  bool is_given = false;
};

inline std::optional<CtlTimeout> read_ctl_timeout() {
  const char* text = ::secure_getenv(kCtlTimeoutVariable);
  if (text == nullptr) return std::nullopt;

  const std::chrono::milliseconds given(std::strtol(text, nullptr, 10));
  if (given.count() <= 0) return CtlTimeout{};
  return CtlTimeout{given, true};
}

// Unset in all other programs.
inline const std::optional<CtlTimeout> kCtlTimeout = read_ctl_timeout();

}  // namespace dqlite::codec
