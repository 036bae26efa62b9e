#include "extension/server/admin/health_rows.h"

#include <algorithm>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/client_response.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/advisor.h"
#include "extension/node/health/failover.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/report/report_merge.h"
#include "extension/server/admin/table_rows.h"
#include "raft/core/configuration.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {
namespace {

// Members are asked one after the other, so each that hangs delays the table by its timeout. A member that is silent is
// still asked, because a node that has failed answers this request and no other.
constexpr std::chrono::milliseconds kMemberTimeout{2000};
constexpr std::chrono::milliseconds kSilentMemberTimeout{500};
// Without a leader, the report has the holders that this node knows.
constexpr std::chrono::milliseconds kLockListTimeout{500};

// Unavailable databases come last, because dqlite-ctl connects to the first.
std::vector<std::string> written_databases(vfs::DatabaseDirectory& directory) {
  std::vector<vfs::SharedDatabase> databases = directory.all();
  std::stable_partition(databases.begin(), databases.end(),
                        [](const vfs::SharedDatabase& each) { return !each->is_quarantined(); });
  std::vector<std::string> names;
  for (const vfs::SharedDatabase& database : databases) {
    if (database->committed().mark.page_count != 0) names.push_back(database->name());
  }
  return names;
}

// A command that must run on this node's machine comes with the node's directory.
std::vector<MemberAdvice> with_directory(const std::vector<Advice>& advice, const std::string& directory) {
  std::vector<MemberAdvice> all;
  all.reserve(advice.size());
  for (const Advice& each : advice) all.push_back({each, each.is_local ? directory : ""});
  return all;
}

// Returns what Raft knows about the member.
MemberReport observed_member(const raft::NodeStatus& status, const raft::MemberStatus& member) {
  const bool is_replica = raft::is_replica(member.member, member.replica);
  MemberReport report{.id = member.member.id,
                      .address = member.member.address,
                      .state = member.is_leader ? ReportedState::kLeader : ReportedState::kRunning,
                      .version = member.version,
                      .is_self = member.is_self,
                      .problem = member.problem,
                      .is_replica = is_replica};
  if (!status.awaits_entries) report.role = Word<ReportedRole>(role_of(member));
  if (status.node_state == raft::NodeState::kLeader && member.match_index != 0)
    report.lag = status.commit_index - std::min(status.commit_index, member.match_index);

  if (is_silent(member) || member.is_refused) {
    report.state = member.is_refused ? ReportedState::kRefused : ReportedState::kSilent;
    report.is_ready = false;
    report.silent_ms = member.silent_ms;
    if (raft::may_expire(member.member, member.replica))
      report.add_problem(std::string(is_replica ? "a replica" : "a member") +
                         " that is removed automatically after " +
                         std::to_string(member.replica.remove_after_ms / 1000) + " s of silence");
  } else if (member.copy.is_copying) {
    report.is_ready = false;
    report.copy_progress = copy_text(member.copy);
    report.copy_obstacle = member.copy.obstacle;
    report.add_problem(member.copy.obstacle);
  }
  return report;
}

// True if this machine has brought no database, and shows no sign of a launcher. The node of a database that is stored page by page cannot
// see that database, but `setup` gives it the name of a store.
bool is_plain_node(StoredFacts& stored, const std::string& directory) {
  if (stored.has_brought_data().value_or(true) || !stored.lock_history().is_empty()) return false;
  if (base::inode_at(directory + base::kFilesStateDirectory) != 0) return false;
  return std::ranges::none_of(vfs::selection_of(directory).names, codec::is_file_store);
}

OwnReport own_report(LocalNode& node, const HealthFacts& facts, const Health& health) {
  std::vector<Advice> advice = health.advice;
  const bool awaits_join = facts.status.copy.is_copying || node.formation().get(&Formation::is_join_pending);
  if (std::optional<Advice> unreplicated = awaits_join ? std::nullopt : node.file_survey().advice())
    advice.push_back(std::move(*unreplicated));

  return {.databases = written_databases(node.databases()),
          .advice = with_directory(advice, facts.directory),
          .files = files_summary(facts.directory),
          .failover = health.failover,
          .feature_level = facts.status.feature_level,
          .feature_level_reason = raft::feature_level_reason(facts.status.feature_level),
          .reads = fresh_reads(facts.status),
          .is_plain = is_plain_node(node.stored_facts(), facts.directory)};
}

ClusterReport own_view(LocalNode& node, const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  ClusterReport view;
  for (const raft::MemberStatus& member : known_members(status))
    view.members.push_back(observed_member(status, member));
  if (view.self() == nullptr)
    view.members.push_back({.is_self = true});  // a node that is new or joining is no member

  const Health health = assess_health(facts);
  MemberReport& self = *std::ranges::find_if(view.members, &MemberReport::is_self);
  self.id = status.identity.node_id == 0 ? std::nullopt : std::optional(status.identity.node_id);
  self.address = status.address;
  self.state = Word<ReportedState>(state_name(status.node_state));
  self.version = DQLITE_VERSION;
  self.is_ready = health.is_ready;
  self.is_current = health.is_current;
  self.own = own_report(node, facts, health);

  if (!health.is_ready && !is_spare(status)) self.add_problem(health.summary);
  for (const Advice& each : health.advice) {
    if (each.is_warning && !each.is_about_other_member) self.add_problem(advice_text(each, health.context));
  }
  return view;
}

// Returns no members if the member runs but does not serve the request, because it serves no clients.
Result<ClusterReport> view_of_member(const raft::NodeStatus& status, const NodeSecurity& security,
                                     const MemberReport& member, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(RemoteNode remote,
                   RemoteNode::connect(endpoint_for(status, member.address), security.settings(),
                                       member.silent_ms ? kSilentMemberTimeout : kMemberTimeout, is_cancelled,
                                       PacketSize::kSmall));
  const Result<SqlRows> rows = request_health(remote, HealthScope::kOwnView);
  if (remote.failure_code() != 0 || rows.status().code() == Code::kUnknown) return ClusterReport{};

  DQLITE_TRY(rows);
  return decode_report(*rows, HealthScope::kOwnView);
}

ClusterReport report_on_locks(raft::Node& consensus) {
  if (consensus.status().feature_level >= raft::kFeatureLevelLocks)
    (void)consensus.ask_locks({}, Clock::now() + kLockListTimeout);  // the status keeps the reply

  ClusterReport report;
  for (const raft::LockStatus& lock : consensus.status().locks) report.locks.push_back(lock_report(lock));
  return report;
}

template <HealthScope kScope>
Result<SqlRows> encoded_report(LocalNode& node, const CommandCall& call) {
  DQLITE_TRY_VALUE(const ClusterReport report, collect_report(node, kScope, call.is_cancelled));
  return encode_report(report, kScope);
}

codec::Value to_protocol(const SqlValue& value) {
  if (const auto* integer = std::get_if<int64_t>(&value)) return codec::integer_value(*integer);
  const auto* text = std::get_if<std::string>(&value);
  return text == nullptr ? codec::Value{} : codec::text_value(*text);
}

SqlValue from_protocol(const codec::Value& value) {
  if (value.type == codec::ValueType::kInteger) return value.integer;
  return value.type == codec::ValueType::kText ? std::string(value.text()) : SqlValue();
}

const auto kHealthHandler = AdminHandler::of<admin::kHealth, encoded_report<HealthScope::kAllMembers>>();
const auto kLocksHandler = AdminHandler::of<admin::kLocks, encoded_report<HealthScope::kLocks>>();

}  // namespace

Result<ClusterReport> collect_report(LocalNode& node, HealthScope scope, const Cancel& is_cancelled) {
  if (scope == HealthScope::kLocks) return report_on_locks(node.consensus());

  const HealthFacts facts = node.health().facts();
  ClusterReport report = own_view(node, facts);
  if (scope == HealthScope::kOwnView) return report;

  merge_members(report, [&](const MemberReport& member) -> Result<ClusterReport> {
    if (is_cancelled()) return interrupted();
    return view_of_member(node.consensus().recent_status(), node.settings().security, member, is_cancelled);
  });
  if (is_cancelled()) return interrupted();

  for (MemberReport& member : report.members) {
    if (member.state != ReportedState::kUnreachable) continue;

    const std::vector<Advice> advice = advise_on_unreachable(facts, member.address);
    if (!advice.empty()) member.own.advice = with_directory(advice, facts.directory);
  }
  return report;
}

// The columns have no names, and the rows of locks are padded to the width of a member's.
Result<Bytes> answer_health_request(LocalNode& node, HealthScope scope, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const ClusterReport report, collect_report(node, scope, is_cancelled));
  const std::vector<std::string> unnamed_columns(column_names<MemberReport>().size());
  Bytes message;
  codec::RowsWriter writer(message, unnamed_columns);
  for (SqlRow& row : encode_report(report, scope)) {
    row.resize(unnamed_columns.size());
    std::vector<codec::Value> values(row.size());
    std::ranges::transform(row, values.begin(), to_protocol);
    writer.add(values);
  }
  writer.finish(true);
  return message;
}

Result<SqlRows> request_health(RemoteNode& node, HealthScope scope) {
  DQLITE_TRY_VALUE(const ByteView answer,
                   node.ask({.type = codec::RequestType::kHealth, .number = static_cast<uint64_t>(scope)},
                            codec::ResponseType::kRows));
  const Result<codec::ClientRows> decoded = codec::decode_rows(answer);
  if (!decoded) return decoded.status().in(node.name());
  SqlRows rows;
  for (const std::vector<codec::Value>& values : decoded->rows) {
    SqlRow& row = rows.emplace_back(values.size());
    std::ranges::transform(values, row.begin(), from_protocol);
  }
  return rows;
}

}  // namespace dqlite::extension
