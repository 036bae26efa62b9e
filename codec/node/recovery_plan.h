// The part of the plan of dqlite_recover() that programs may rely on. The plan reaches them only as text. Any thread.
#pragma once

#include <string_view>

namespace dqlite::codec {

// Begins the plan of a recovery that would be refused. The previous release recognizes it too, so it must not change.
constexpr const char* kRefusedRecovery =
    "Nothing was changed, and dqlite_recover('force') would be refused: ";

inline bool is_refused_recovery(std::string_view plan) {
  return plan.starts_with(kRefusedRecovery);
}

}  // namespace dqlite::codec
