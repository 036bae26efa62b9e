// The rows of dqlite_ctl_health as typed values. The subcommands decide by the kinds and flags, and only print the texts.
//
// Plain data, for any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/node/advice/advice.h"
#include "extension/node/advice/health_kinds.h"
#include "extension/programs/ctl/contact/sql_connection.h"

namespace dqlite::ctl {

using extension::AdviceKind;
using extension::ReportedRole;
using extension::ReportedState;

struct MemberAdvice : extension::Advice {
  AdviceKind kind = AdviceKind::kOther;
  std::string directory;  // of the member; empty unless `is_local`
};

// docs/reference.md describes the columns. A text is empty if its column is NULL.
struct MemberHealth {
  std::string id;
  std::string address;
  ReportedRole role = ReportedRole::kUnknown;
  ReportedState state = ReportedState::kOther;
  bool is_self = false;
  bool is_replica = false;
  bool is_unready = false;  // false also if the member runs but has sent no report
  std::optional<int64_t> silent_ms;
  std::string problem;
  bool has_reported = false;  // true if `advice` is known
  std::vector<MemberAdvice> advice;
  bool is_copying = false;       // true if the member responds, and receives a copy of the data
  bool is_copy_blocked = false;  // true if that copy cannot continue
  std::string files;
  std::string failover;
  bool has_failover = false;
  int64_t feature_level = 0;
  std::string feature_level_reason;
  std::string reads;  // empty also if the member has reported, and its version has no read leases

  // Returns null if the member gives no advice of this kind.
  [[nodiscard]] const MemberAdvice* find_advice(AdviceKind kind) const;
};

struct HealthReport {
  Table table;                        // for display, and for `status --json`
  std::vector<MemberHealth> members;  // in the order of its rows

  [[nodiscard]] bool has_member_in(ReportedState state) const;
};

// Selects the table for `read_health_report`. The parameters are those of dqlite_ctl_health.
constexpr const char* kHealthQuery =
    "SELECT id, address, role, state, lag, version, is_self, is_ready, silent_ms, problem, is_replica, advice, "
    "copy_progress, copy_obstacle, files, failover, feature_level, feature_level_reason, reads "
    "FROM dqlite_ctl_health(?, ?) ORDER BY id";

// `connection` only parses JSON.
Result<HealthReport> read_health_report(SqlConnection& connection, Table table);

}  // namespace dqlite::ctl
