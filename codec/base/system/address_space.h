// The limit of this process's address space (RLIMIT_AS, `ulimit -v`, systemd's LimitAS=).
#pragma once

#include <sys/resource.h>

#include <cstddef>
#include <optional>

namespace dqlite::base {

// Returns the limit in bytes, or nothing if there is none that a node could come near.
inline std::optional<size_t> address_space_limit() {
  constexpr rlim_t kAmple = rlim_t{8} << 30;
  rlimit limit{};
  if (::getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur >= kAmple) return std::nullopt;
  return limit.rlim_cur;
}

}  // namespace dqlite::base
