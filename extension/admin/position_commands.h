// The admin commands behind dqlite_position(), dqlite_wait(), dqlite_transaction() and dqlite_outcome(), and the
// texts that these give to applications.
//
//   position   p-3fa85f64-1c2                    cluster, log index
//   name       t-3fa85f64-1c2-9b1deb4d3b7d4bad   cluster, TransactionName::after, TransactionName::name
//
// All numbers are hexadecimal. The cluster is named by the first digits of its id.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "extension/admin/admin_command.h"
#include "vfs/commit/outcomes.h"

namespace dqlite::extension {

// A position, or the name of a transaction.
struct LogPosition {
  uint32_t cluster = 0;
  uint64_t index = 0;
  uint64_t name = 0;  // 0: it is a position

  [[nodiscard]] std::string text() const;
  // Accepts only what `text` returns.
  static std::optional<LogPosition> parse(const std::string& text);
  [[nodiscard]] vfs::TransactionName transaction() const { return {name, index}; }
};

// Returns the position of all that the node has applied; no row if it belongs to no cluster.
extern const AdminCommand kPositionCommand;
// Takes a position.
extern const AdminCommand kWaitCommand;
// Takes a name. The row has the answer and, with 'unknown', the reason.
extern const AdminCommand kOutcomeCommand;

}  // namespace dqlite::extension
