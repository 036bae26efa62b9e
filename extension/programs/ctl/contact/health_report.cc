#include "extension/programs/ctl/contact/health_report.h"

#include <algorithm>
#include <cstdlib>

namespace dqlite::ctl {
namespace {

Status read_advice(SqlConnection& connection, const std::string& json, std::vector<MemberAdvice>& all) {
  const char* sql =
      "SELECT json_extract(value, '$.text'), json_extract(value, '$.command'), json_extract(value, '$.directory'), "
      "json_extract(value, '$.is_failure'), json_extract(value, '$.left_by_lock'), "
      "json_extract(value, '$.is_stored_at_exit') FROM json_each(?)";
  return connection.run_first(sql, {json}, [&all](const launcher::SqlRow& row) {
    MemberAdvice& advice = all.emplace_back();
    advice.text = row.text(0);
    advice.command = row.text(1);
    advice.kind = extension::advice_kind(advice.command);
    advice.directory = row.text(2);
    advice.is_local = !advice.directory.empty();
    advice.is_failure = row.number(3) != 0;
    advice.left_by_lock = row.text(4);
    advice.is_stored_at_exit = row.number(5) != 0;
    return Status::ok();
  });
}

Result<MemberHealth> read_member(SqlConnection& connection, const Table& table, size_t row) {
  const auto has = [&](const char* column) { return table.at(row, column).type != Cell::Type::kNull; };
  const auto text = [&](const char* column) { return table.at(row, column).text; };
  const auto number = [&](const char* column) { return std::strtoll(text(column).c_str(), nullptr, 10); };

  MemberHealth member;
  member.id = text("id");
  member.address = text("address");
  member.role = extension::reported_role(text("role"));
  member.state = extension::reported_state(text("state"));
  member.is_self = number("is_self") != 0;
  member.is_replica = number("is_replica") != 0;
  member.is_unready = has("is_ready") && number("is_ready") == 0;
  if (has("silent_ms")) member.silent_ms = number("silent_ms");
  member.problem = text("problem");

  const bool responds = member.state != ReportedState::kUnreachable && !member.silent_ms;
  member.is_copying = responds && has("copy_progress");
  member.is_copy_blocked = has("copy_obstacle");

  member.files = text("files");
  member.failover = text("failover");
  member.has_failover = member.failover == extension::kFailoverWorks;
  member.feature_level = number("feature_level");
  member.feature_level_reason = text("feature_level_reason");
  member.reads = text("reads");

  member.has_reported = has("advice");
  if (member.has_reported) DQLITE_TRY(read_advice(connection, text("advice"), member.advice));
  return member;
}

}  // namespace

const MemberAdvice* MemberHealth::find_advice(AdviceKind kind) const {
  const auto found = std::ranges::find(advice, kind, &MemberAdvice::kind);
  return found == advice.end() ? nullptr : &*found;
}

bool HealthReport::has_member_in(ReportedState state) const {
  return std::ranges::contains(members, state, &MemberHealth::state);
}

Result<HealthReport> read_health_report(SqlConnection& connection, Table table) {
  std::vector<MemberHealth> members(table.rows.size());
  for (size_t row = 0; row < members.size(); row++) {
    DQLITE_TRY_VALUE(members[row], read_member(connection, table, row));
  }
  return HealthReport{std::move(table), std::move(members)};
}

}  // namespace dqlite::ctl
