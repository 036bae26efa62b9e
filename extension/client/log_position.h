// The texts by which applications name an entry of the Raft log, or a transaction. Pure functions.
//
//   position   p-3fa85f64-1c2                    cluster, log index
//   name       t-3fa85f64-1c2-9b1deb4d3b7d4bad   cluster, TransactionName::after, TransactionName::name
//
// All numbers are hexadecimal. The cluster is named by the first digits of its id.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "raft/core/types.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::extension {

// A position, or the name of a transaction.
struct LogPosition {
  uint32_t cluster = 0;
  uint64_t index = 0;
  uint64_t name = 0;  // 0: it is a position

  static uint32_t prefix_of(const raft::ClusterId& id) { return static_cast<uint32_t>(id.high >> 32); }
  [[nodiscard]] std::string text() const;
  // Accepts only what `text` returns.
  static std::optional<LogPosition> parse(const std::string& text);
  [[nodiscard]] vfs::TransactionName transaction() const { return {name, index}; }
};

inline std::string position_text(const raft::ClusterId& cluster, raft::Index index) {
  return LogPosition{LogPosition::prefix_of(cluster), index}.text();
}

}  // namespace dqlite::extension
