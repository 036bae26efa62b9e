#include "extension/server/admin/health_rows.h"

#include <algorithm>
#include <utility>

#include "codec/base/io/node_files.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/advisor.h"
#include "extension/node/health/failover.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/json_text.h"
#include "extension/server/admin/lock_commands.h"
#include "extension/server/admin/table_rows.h"
#include "raft/core/configuration.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {
namespace {

// The visible columns of the table and of the answer to HEALTH. A later version may only append to them.
enum HealthColumn : uint8_t {
  kMemberId,
  kMemberAddress,
  kMemberRole,
  kMemberState,
  kLag,
  kVersion,
  kIsSelf,
  kIsReady,
  kSilentMs,
  kProblem,
  kDatabases,
  kIsReplica,
  kAdvice,
  kIsCurrent,     // only in the node's own row, and shown only by dqlite_ctl_health
  kCopyProgress,  // these seven are shown only by dqlite_ctl_health
  kCopyObstacle,
  kFiles,
  kFailover,
  kFeatureLevel,
  kFeatureLevelReason,
  kReads,
  kIsPlain,  // shown by no table
  kHealthColumnCount,
};

// Members are asked one after the other, so each that hangs delays the table by its timeout. A member that is silent is
// still asked, because a node that has failed answers this request and no other.
constexpr std::chrono::milliseconds kMemberTimeout{2000};
constexpr std::chrono::milliseconds kSilentMemberTimeout{500};

SqlValue flag(bool value) {
  return int64_t{value ? 1 : 0};
}

bool describes_sender(const SqlRow& row) {
  return row[kIsSelf] == flag(true);
}

// Appends a message to the row's problems, unless one of the two texts contains the other.
void add_problem(SqlRow& row, const std::string& message) {
  const std::string known = text_at(row, kProblem);
  if (known.contains(message)) return;

  const bool replaces_known = message.contains(known);
  row[kProblem] = replaces_known ? message : known + "; " + message;
}

// Returns the names of the databases that were ever written, as a JSON array. Unavailable ones come last, because
// dqlite-ctl connects to the first.
std::string written_databases(LocalNode& node) {
  std::vector<vfs::SharedDatabase> databases = node.databases().all();
  std::stable_partition(databases.begin(), databases.end(),
                        [](const vfs::SharedDatabase& each) { return !each->is_quarantined(); });
  std::string json = "[";
  for (const vfs::SharedDatabase& database : databases) {
    if (database->committed().mark.page_count == 0) continue;
    if (json.size() > 1) json += ',';
    append_json_text(json, database->name());
  }
  return json + "]";
}

// Returns the column `advice`. A command that must run on this node's machine comes with the node's directory.
std::string advice_json(const std::vector<Advice>& advice, const std::string& directory) {
  std::string json = "[";
  const auto add = [&json](const char* before, const std::string& value) {
    json += before;
    append_json_text(json, value);
  };
  for (const Advice& each : advice) {
    add(json.size() == 1 ? "{\"text\":" : ",{\"text\":", each.text);
    if (!each.command.empty()) add(",\"command\":", each.command);
    if (each.is_local) add(",\"directory\":", directory);
    if (each.is_failure) json += ",\"is_failure\":true";
    if (!each.left_by_lock.empty()) add(",\"left_by_lock\":", each.left_by_lock);
    if (each.is_stored_at_exit) json += ",\"is_stored_at_exit\":true";
    json += '}';
  }
  return json + "]";
}

SqlRow row_from_status(const raft::NodeStatus& status, const raft::MemberStatus& member) {
  SqlRow row(kHealthColumnCount);
  const bool is_lag_known = status.node_state == raft::NodeState::kLeader && member.match_index != 0;
  row[kMemberId] = static_cast<int64_t>(member.member.id);
  row[kMemberAddress] = member.member.address;
  if (!status.awaits_entries) row[kMemberRole] = role_of(member);
  row[kMemberState] = member.is_leader ? "leader" : "running";
  row[kLag] =
      number_if(is_lag_known, status.commit_index - std::min(status.commit_index, member.match_index));
  row[kVersion] = text_or_null(member.version);
  row[kIsSelf] = flag(member.is_self);
  row[kProblem] = text_or_null(member.problem);
  const bool is_replica = raft::is_replica(member.member, member.replica);
  row[kIsReplica] = flag(is_replica);
  if (is_silent(member) || member.is_refused) {
    row[kMemberState] = member.is_refused ? "refused" : "silent";
    row[kIsReady] = flag(false);
    row[kSilentMs] = member.silent_ms;
    if (raft::may_expire(member.member, member.replica))
      add_problem(row, std::string(is_replica ? "a replica" : "a member") +
                           " that is removed automatically after " +
                           std::to_string(member.replica.remove_after_ms / 1000) + " s of silence");
  } else if (member.copy.is_copying) {
    row[kIsReady] = flag(false);
    row[kCopyProgress] = copy_text(member.copy);
    row[kCopyObstacle] = text_or_null(member.copy.obstacle);
    add_problem(row, member.copy.obstacle);
  }
  return row;
}

// True if this machine has brought no database, and shows no sign of a launcher. The node of a database that is stored page by page cannot
// see that database, but `setup` gives it the name of a store.
bool is_plain_node(LocalNode& node) {
  StoredFacts& stored = node.stored_facts();
  if (stored.has_brought_data().value_or(true) || !stored.lock_history().is_empty()) return false;
  if (base::inode_at(node.directory() + base::kFilesStateDirectory) != 0) return false;
  return std::ranges::none_of(vfs::selection_of(node.directory()).names, codec::is_file_store);
}

// A node that is new or joining is no member, and gets a row without an id.
SqlRows own_view(LocalNode& node, const HealthFacts& facts) {
  const Health health = assess_health(facts);
  SqlRows rows;
  for (const raft::MemberStatus& member : known_members(facts.status))
    rows.push_back(row_from_status(facts.status, member));
  const auto found = std::ranges::find_if(rows, describes_sender);
  SqlRow& own = found != rows.end() ? *found : rows.emplace_back(kHealthColumnCount);
  own[kMemberId] = number_if(facts.status.identity.node_id != 0, facts.status.identity.node_id);
  own[kMemberAddress] = facts.status.address;
  own[kMemberState] = state_name(facts.status.node_state);
  own[kVersion] = DQLITE_VERSION;
  own[kIsSelf] = flag(true);
  own[kIsReady] = flag(health.is_ready);
  own[kIsCurrent] = flag(health.is_current);
  own[kDatabases] = written_databases(node);
  own[kFiles] = text_or_null(files_summary(node.directory()));
  own[kFailover] = failover_text(health.failover_obstacle);
  own[kFeatureLevel] = int64_t{facts.status.feature_level};
  own[kFeatureLevelReason] = text_or_null(raft::feature_level_reason(facts.status.feature_level));
  own[kReads] = reads_text(facts.status);
  own[kIsPlain] = flag(is_plain_node(node));
  if (!health.is_ready && !is_spare(facts.status)) add_problem(own, health.summary);
  for (const Advice& each : health.advice) {
    if (each.is_warning && !each.is_about_other_member) add_problem(own, advice_text(each, health.context));
  }
  std::vector<Advice> advice = health.advice;
  const bool awaits_join = facts.status.copy.is_copying || node.formation().get(&Formation::is_join_pending);
  if (std::optional<Advice> unreplicated = awaits_join ? std::nullopt : node.file_survey().advice())
    advice.push_back(std::move(*unreplicated));
  own[kAdvice] = advice_json(advice, facts.directory);
  return rows;
}

// Returns no rows if the member runs but does not serve the request, because it serves no clients.
Result<SqlRows> view_of_member(LocalNode& node, const SqlRow& member, const Cancel& is_cancelled) {
  const bool is_known_silent = member[kSilentMs] != SqlValue();
  const std::string endpoint =
      endpoint_for(node.consensus().recent_status(), text_at(member, kMemberAddress));
  DQLITE_TRY_VALUE(RemoteNode remote,
                   RemoteNode::connect(endpoint, node.settings().security.settings(),
                                       is_known_silent ? kSilentMemberTimeout : kMemberTimeout, is_cancelled,
                                       PacketSize::kSmall));
  Result<SqlRows> view = request_health(remote, HealthScope::kOwnView);
  const bool has_declined = remote.failure_code() != 0 || view.status().code() == Code::kUnknown;
  return has_declined ? SqlRows{} : view;
}

SqlRow* find_member(SqlRows& rows, const SqlValue& id) {
  const auto found = std::ranges::find(rows, id, [](const SqlRow& row) { return row[kMemberId]; });
  return found == rows.end() ? nullptr : &*found;
}

// Takes the members, their roles and their lags from a member that knows them better. A spare's own list is stale.
void take_view(SqlRows& rows, SqlRows view) {
  for (SqlRow& listed : view) {
    listed[kIsSelf] = flag(false);
    SqlRow* known = find_member(rows, listed[kMemberId]);
    if (known == nullptr) known = &rows.emplace_back(listed);
    for (const HealthColumn column : {kMemberRole, kLag}) (*known)[column] = listed[column];
    // A member that is copying may be too busy to answer, but the leader knows its progress.
    if ((*known)[kCopyProgress] == SqlValue() && (*known)[kIsReady] != flag(true))
      (*known)[kCopyProgress] = listed[kCopyProgress];
  }
  std::erase_if(rows, [&view](const SqlRow& row) {
    return !describes_sender(row) && find_member(view, row[kMemberId]) == nullptr;
  });
}

// True if the node that has sent `own` is not `member`: it is a replacement, or a member of another cluster with the same id.
bool is_other_node(const SqlRow& member, const SqlRow& own) {
  return text_at(member, kMemberState) == "refused" || own[kMemberId] != member[kMemberId];
}

// True if `view` is the leader's, or has the roles that `rows` lacks because this node is behind.
bool is_better_view(const SqlRows& view, const SqlRows& rows) {
  const auto sender = std::ranges::find_if(view, describes_sender);
  if (sender == view.end()) return false;
  if (text_at(*sender, kMemberState) == "leader") return true;

  const std::string role = text_at(*sender, kMemberRole);
  const auto has_role = [](const SqlRow& row) { return row[kMemberRole] != SqlValue(); };
  return (role == "voter" || role == "standby") && (*sender)[kCopyProgress] == SqlValue() &&
         std::ranges::none_of(rows, has_role);
}

// Completes the row of `member` with its own report. Returns its view, or no rows if it has sent none.
SqlRows ask_member(LocalNode& node, SqlRow& member, const Cancel& is_cancelled) {
  if (describes_sender(member)) return {};
  Result<SqlRows> view = view_of_member(node, member, is_cancelled);
  if (!view) {
    // A copy may saturate the link, so that the request times out although the member responds to Raft.
    const bool is_busy = member[kCopyProgress] != SqlValue() && view.status().code() == Code::kTimeout;
    if (member[kSilentMs] != SqlValue() || is_busy) return {};

    member[kCopyProgress] = member[kCopyObstacle] = SqlValue();
    member[kMemberState] = "unreachable";
    member[kIsReady] = flag(false);
    add_problem(member, view.status().message());
    return {};
  }
  const auto own = std::ranges::find_if(*view, describes_sender);
  if (own == view->end()) return {};
  if (is_other_node(member, *own)) {
    const bool is_joining = text_at(*own, kMemberState) == "joining";
    member[kMemberState] = is_joining ? "joining" : "refused";
    member[kIsReady] = flag(false);
    if (member[kProblem] == SqlValue())
      member[kProblem] = is_joining ? "a new node is joining at this member's address"
                                    : "another node is running at this member's address";
    return {};
  }
  for (const HealthColumn column : {kMemberState, kVersion, kIsReady, kDatabases, kAdvice, kFiles, kFailover,
                                    kFeatureLevel, kFeatureLevelReason, kReads, kIsPlain})
    member[column] = (*own)[column];
  if ((*own)[kCopyProgress] != SqlValue() || (*own)[kIsReady] == flag(true)) {
    for (const HealthColumn column : {kCopyProgress, kCopyObstacle}) member[column] = (*own)[column];
  }
  if ((*own)[kProblem] != SqlValue()) member[kProblem] = (*own)[kProblem];
  return std::move(*view);
}

Result<SqlRows> health_rows(LocalNode& node, HealthScope scope, const Cancel& is_cancelled) {
  const HealthFacts facts = node.health().facts();
  SqlRows rows = own_view(node, facts);
  std::vector<SqlValue> asked;
  const auto is_next = [&asked](const SqlRow& row) { return !std::ranges::contains(asked, row[kMemberId]); };
  while (scope == HealthScope::kAllMembers) {
    const auto member = std::ranges::find_if(rows, is_next);
    if (member == rows.end()) break;
    asked.push_back((*member)[kMemberId]);
    SqlRows view = ask_member(node, *member, is_cancelled);
    if (is_cancelled()) return interrupted();
    if (text_at(*member, kMemberState) == "unreachable") {
      const std::vector<Advice> advice = advise_on_unreachable(facts, text_at(*member, kMemberAddress));
      if (!advice.empty()) (*member)[kAdvice] = advice_json(advice, facts.directory);
    }
    if (is_better_view(view, rows)) take_view(rows, std::move(view));
  }
  return rows;
}

Result<SqlRows> collect_health(LocalNode& node, const CommandCall& call) {
  return health_rows(node, HealthScope::kAllMembers, call.is_cancelled);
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

const auto kHealthHandler = AdminHandler::of<admin::kHealth, collect_health>();

}  // namespace

Result<std::set<uint64_t>> find_plain_members(LocalNode& node, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const SqlRows rows, health_rows(node, HealthScope::kAllMembers, is_cancelled));
  std::set<uint64_t> members;
  for (const SqlRow& row : rows) {
    const auto* id = std::get_if<int64_t>(&row[kMemberId]);
    if (id != nullptr && row[kIsPlain] == flag(true)) members.insert(static_cast<uint64_t>(*id));
  }
  return members;
}

Result<Bytes> answer_health_request(LocalNode& node, HealthScope scope, const Cancel& is_cancelled) {
  static_assert(std::size(kLockColumns) <= kHealthColumnCount);
  DQLITE_TRY_VALUE(const SqlRows rows, scope == HealthScope::kLocks ? list_locks(node, {})
                                                                    : health_rows(node, scope, is_cancelled));
  const std::vector<std::string> unnamed_columns(kHealthColumnCount);
  Bytes message;
  codec::RowsWriter writer(message, unnamed_columns);
  for (const SqlRow& row : rows) {
    std::vector<codec::Value> values(kHealthColumnCount);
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
    row.resize(kHealthColumnCount);
  }
  return rows;
}

}  // namespace dqlite::extension
