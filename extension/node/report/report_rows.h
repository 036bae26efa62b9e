// The encoding of a ClusterReport: one row for each member or lock, with a value for each column. Pure.
//
// A flag is 0 or 1, and a list is a JSON array. The decoder leaves the facts unset that an older release has not sent, and ignores the
// columns and JSON keys of a later one.
#pragma once

#include "codec/base/status.h"
#include "extension/client/sql_rows.h"
#include "extension/node/report/cluster_report.h"

namespace dqlite::extension {

// The part of the report that is asked for. This is the number in the client request HEALTH.
enum class HealthScope : uint8_t {
  kOwnView = 0,     // the members; the node asks none of them, so only its own row is complete
  kAllMembers = 1,  // the members, after the node has asked them
  kLocks = 2,
};

// `Report` is MemberReport or LockReport.
template <typename Report>
std::vector<std::string> column_names() {
  std::vector<std::string> names;
  const Report any;
  Report::columns(any, [&names](const char* name, const auto&) { names.emplace_back(name); });
  return names;
}

SqlRow encode_row(const MemberReport& member);
SqlRow encode_row(const LockReport& lock);
SqlRows encode_report(const ClusterReport& report, HealthScope scope);
// Fails with kInvalid, and names the column, if a value has the wrong type or malformed JSON.
Result<ClusterReport> decode_report(const SqlRows& rows, HealthScope scope);

}  // namespace dqlite::extension
