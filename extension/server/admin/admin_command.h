// The part of an SQL function or table that needs the running node: a function from values to rows.
//
// An admin command runs in the process that has the node: on the application's thread there, or for a guest on the
// thread of its link handler (sharing/remote_call.h). So it never calls SQLite, except as the open of a database does.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <variant>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/local_node.h"

namespace dqlite::extension {

using SqlValue = std::variant<std::nullptr_t, int64_t, double, std::string>;
using SqlRow = std::vector<SqlValue>;
using SqlRows = std::vector<SqlRow>;

// Returns null if `row` is too short, or has another type there.
template <typename T>
const T* value_at(const SqlRow& row, size_t column) {
  return column < row.size() ? std::get_if<T>(&row[column]) : nullptr;
}

// Returns an empty text for whatever is no text.
inline std::string text_at(const SqlRow& row, size_t column) {
  const auto* text = value_at<std::string>(row, column);
  return text == nullptr ? "" : *text;
}

inline SqlValue text_or_null(const std::string& text) {
  return text.empty() ? SqlValue() : text;
}
// Returns NULL unless `is_known`.
inline SqlValue number_if(bool is_known, uint64_t number) {
  return is_known ? static_cast<int64_t>(number) : SqlValue();
}
inline SqlRows one_value(SqlValue value) {
  return {SqlRow{std::move(value)}};
}

struct CommandCall {
  SqlRow arguments{};
  int timeout_ms = 0;  // the connection's
  // True when nobody wants the rows any more. The command may then return `interrupted()`.
  Cancel is_cancelled{};
  // Lets the application's busy handler wait for a moment, if set. Returns false if the handler gives up.
  std::function<bool()> busy_handler{};
  bool may_call_sqlite = true;  // see vfs::OpenRequest for these two
  codec::Fence fence{};

  // The cluster must answer by then.
  [[nodiscard]] Deadline deadline() const { return Clock::now() + std::chrono::milliseconds(timeout_ms); }
};

struct AdminCommand {
  enum class Effect : uint8_t {
    kIdempotent,  // a second run does no harm, so the next host is asked if the host stops meanwhile
    kOnce,
  };

  const char* name;  // travels between processes, which may be of different versions
  Result<SqlRows> (*run)(LocalNode& node, const CommandCall& call);
  Effect effect = Effect::kIdempotent;
};

// Runs a command in this process. A failure for lack of a leader gets its cause, if the node knows one.
inline Result<SqlRows> run_locally(const AdminCommand& command, LocalNode& node, const CommandCall& call) {
  Result<SqlRows> rows = command.run(node, call);
  if (!rows) return with_refusal(rows.status(), node.consensus());
  return rows;
}

}  // namespace dqlite::extension
