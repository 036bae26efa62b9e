#include "extension/server/admin/table_rows.h"

#include <unistd.h>

#include <algorithm>

#include "extension/archive/archiver.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/node_condition.h"
#include "raft/core/configuration.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/verification.h"
#include "vfs/replica/verifier.h"

namespace dqlite::extension {
namespace {

Result<SqlRows> list_members(LocalNode& node, const CommandCall&) {
  SqlRows all;
  for (const raft::MemberStatus& member : node.consensus().status().members)
    all.push_back(cluster_row(member));
  return all;
}

SqlRow database_row(vfs::Database& database, uint64_t applied) {
  const vfs::DatabaseView view = database.committed();
  const Status served = database.readability();
  const Status placed = database.file_watcher().lasting_error();
  std::string state = "ok";
  std::string problem = database.long_wait(Clock::now());
  if (problem.empty()) problem = database.file_watcher().notice();
  if (!served || !placed) {
    state = served ? "degraded" : "unavailable";
    problem = served ? placed.message() : served.message();
  }
  return {database.name(), static_cast<int64_t>(uint64_t{view.mark.page_count} * view.page_size), state,
          text_or_null(problem), static_cast<int64_t>(std::min(database.last_index(), applied))};
}

// A scan is not atomic, and a file may be ahead of the Raft log. So no last_index exceeds `applied`, which the caller has read before
// it listed the databases. Otherwise a poller could take a high value from one database, and miss a lower commit of another.
SqlRows rows_as_of(uint64_t applied, const std::vector<vfs::SharedDatabase>& databases) {
  SqlRows rows;
  for (const vfs::SharedDatabase& database : databases) {
    if (database->id() != 0 && !database->is_dropped()) rows.push_back(database_row(*database, applied));
  }
  return rows;
}

Result<SqlRows> changed_database_rows(LocalNode& node, uint64_t after) {
  if (node.consensus().replays_history()) return SqlRows{};

  const uint64_t applied = node.storage().applier().known_applied_index();
  if (after >= applied) return SqlRows{};

  // The poller would advance beyond the commits of a database that has no name yet.
  vfs::Catalog& catalog = node.databases().catalog();
  if (const Status complete = catalog.check_complete(); !complete.is_ok())
    return Status(Code::kRefused, "cannot tell which databases have changed: " + complete.message());
  return rows_as_of(applied, catalog.changed_after(after));
}

// A longer wait would delay the diagnosis of a node that cannot apply an entry.
constexpr std::chrono::milliseconds kEntryCompletionTime{100};

Result<SqlRows> list_databases(LocalNode& node, const CommandCall&, std::optional<uint64_t> after) {
  // Without this wait, last_index could briefly lack a COMMIT that has just returned. The next poll would still find it.
  (void)node.consensus().wait_applied(node.storage().applier().begun_command(),
                                      Clock::now() + kEntryCompletionTime);
  if (after) return changed_database_rows(node, *after);
  return database_rows(node);
}

struct Rows {
  void add(const char* name, SqlValue value) { all.push_back({std::string(name), std::move(value)}); }
  void number(const char* name, uint64_t value) { add(name, static_cast<int64_t>(value)); }
  void text(const char* name, const std::string& value) { add(name, text_or_null(value)); }

  SqlRows all;
};

void add_identity(Rows& rows, LocalNode& node, const raft::NodeStatus& status) {
  const raft::Identity& identity = status.identity;
  const raft::MemberStatus* self = own_member(status);
  rows.text("directory", node.directory());
  rows.number("node_id", identity.node_id);
  rows.text("cluster_id", identity.cluster_id.is_set() ? identity.cluster_id.text() : "");
  rows.text("state", state_name(status.node_state));
  rows.text("role", self == nullptr ? "" : role_of(*self));
  rows.number("term", status.term);
  rows.add("leader", number_if(status.leader != 0, status.leader));
  rows.text("leader_address", status.leader_address);
  rows.text("listen", node.settings().addresses.listen);
  rows.text("listening_on", status.listening_on);
  rows.text("join_target", identity.join_target);
  rows.number("timeout_ms", static_cast<uint64_t>(node.settings().timeout_ms));
  rows.number("boot_counter", identity.boot_counter);
}

void add_log(Rows& rows, LocalNode& node, const raft::NodeStatus& status) {
  rows.number("commit_index", status.commit_index);
  rows.number("applied_index", status.applied_index);
  rows.number("durable_index", status.durable_index);
  rows.number("last_index", status.last_index);
  rows.number("log_start", status.log_start);
  rows.number("log_bytes", status.log_bytes);
  rows.number("log_bytes_dropped", status.log_bytes_dropped);
  rows.number("syncs", status.sync_count);
  rows.number("messages_sent", status.messages_sent);
  const uint64_t transactions = node.storage().replication().committer().committed_count();
  rows.number("transactions", transactions);
  rows.add("transactions_per_sync", status.sync_count == 0 ? 0
                                                           : static_cast<double>(transactions) /
                                                                 static_cast<double>(status.sync_count));
  rows.add("snapshot_received", number_if(status.snapshot_size != 0, status.snapshot_received));
  rows.add("snapshot_size", number_if(status.snapshot_size != 0, status.snapshot_size));
  rows.number("is_caught_up", node.consensus().is_caught_up() && !node.consensus().replays_history() ? 1 : 0);
  rows.text("fault", status.fault);
}

std::string describe(const vfs::DatabaseStatus& database) {
  return formatted(
      "{}: id {}, {} pages of {} bytes, checkpoint index {}, {} WAL frames, checksum {:016x}, {} writers waiting",
      database.name, database.id, database.page_count, database.page_size, database.checkpoint_index,
      database.wal_frames, database.checksum, database.writers_waiting);
}

void add_databases(Rows& rows, vfs::NodeStorage& storage) {
  uint64_t frames = 0;
  uint64_t bytes = 0;
  std::vector<vfs::DatabaseStatus> all = storage.databases().status();
  for (const vfs::DatabaseStatus& database : all) {
    frames += database.wal_frames;
    bytes += database.wal_bytes;
  }
  const vfs::Verifier& verifier = storage.verifier();
  rows.add("verification_read", number_if(verifier.total_bytes() != 0, verifier.read_bytes()));
  rows.add("verification_size", number_if(verifier.total_bytes() != 0, verifier.total_bytes()));
  rows.number("wal_frames", frames);
  rows.number("wal_bytes", bytes);
  rows.number("checkpoint_index", storage.applier().durable_point().index);
  rows.number("checkpoints", storage.checkpointer().completed());
  rows.text("checkpoint_waits_for", storage.checkpointer().last_failure().message());
  rows.text("apply_waits_for", storage.applier().apply_waits_for());
  for (const vfs::DatabaseStatus& database : all) rows.text("database", describe(database));
}

void add_processes(Rows& rows, LocalNode& node) {
  rows.add("host_process", number_if(!node.shutdown().has_begun(), ::getpid()));
  rows.number("guests", node.lease_server().guest_count());
  rows.text("writer", long_writers(node.databases()));
}

void add_encryption(Rows& rows, const NodeSecurity& security, const raft::NodeStatus& status) {
  rows.text("encryption", security.description(status.listening_on));
  rows.text("key", security.fingerprint());
  rows.text("tls_library", raft::tls::library_version());
}

void add_archive(Rows& rows, LocalNode& node) {
  const bool has_archive = node.archiver() != nullptr;
  const archive::ArchiveState state = has_archive ? node.archiver()->state() : archive::ArchiveState{};
  rows.add("archive_index", number_if(has_archive, state.index));
  rows.add("archive_lag_ms", number_if(has_archive, static_cast<uint64_t>(state.lag.count())));
  rows.text("archive_base_time", state.base_time ? archive::time_text(*state.base_time) : "");
  rows.text("archive_problem", state.problem);
}

Result<SqlRows> describe_node(LocalNode& node, const CommandCall&) {
  const HealthFacts facts = node.health().facts(NodeHealth::Use::kWarnings);
  return status_rows(node, facts.status, assess_health(facts));
}

// How soon an interrupt is noticed.
constexpr std::chrono::milliseconds kInterruptCheckInterval{50};

struct Asked {
  raft::Member member;
  std::unique_ptr<raft::PendingAnswer> pending{};
  Status failure{};
  std::vector<vfs::CopyFinding> findings{};
};

// Asks all members at the same time, so that verification takes as long as the slowest one.
std::vector<Asked> ask_all(raft::Node& consensus, int timeout_ms) {
  const auto question = std::make_shared<const Bytes>(vfs::encode_question(vfs::VerifyAll{}));
  const std::chrono::milliseconds silence(timeout_ms);
  std::vector<Asked> all;
  for (const raft::MemberStatus& status : consensus.status().members) {
    all.push_back({status.member, consensus.inquire(status.member.id, question, silence)});
  }
  return all;
}

void take_answer(Asked& asked, const Result<Bytes>& answer) {
  asked.failure = answer.status();
  if (!answer) return;
  Result<std::vector<vfs::CopyFinding>> findings = vfs::decode_findings(*answer);
  asked.failure = findings.status();
  if (findings) asked.findings = std::move(*findings);
}

Status wait_for_answers(const CommandCall& call, std::vector<Asked>& all) {
  for (Asked& asked : all) {
    std::optional<Result<Bytes>> answer;
    while (!(answer = asked.pending->wait(Clock::now() + kInterruptCheckInterval))) {
      if (call.is_cancelled()) return interrupted();
    }
    take_answer(asked, *answer);
  }
  return Status::ok();
}

SqlRow row_of_finding(const raft::Member& member, const vfs::CopyFinding& finding) {
  const char* result = "no answer";
  if (finding.status) result = "ok";
  if (finding.status.code() == Code::kCorrupt) result = "differs";
  return {static_cast<int64_t>(member.id),
          member.address,
          finding.name,
          static_cast<int64_t>(finding.index),
          static_cast<int64_t>(finding.pages),
          formatted("{:016x}", finding.expected),
          std::string(result),
          finding.status ? SqlValue() : finding.status.message()};
}

Result<SqlRows> verify_copies(LocalNode& node, const CommandCall& call) {
  std::vector<Asked> all = ask_all(node.consensus(), call.timeout_ms);
  DQLITE_TRY(wait_for_answers(call, all));
  std::vector<vfs::CopyFinding*> found;
  for (Asked& asked : all) {
    for (vfs::CopyFinding& finding : asked.findings) found.push_back(&finding);
  }
  vfs::compare_copies(found);
  SqlRows rows;
  for (const Asked& asked : all) {
    for (const vfs::CopyFinding& finding : asked.findings)
      rows.push_back(row_of_finding(asked.member, finding));
    if (asked.failure.is_ok()) continue;
    rows.push_back({static_cast<int64_t>(asked.member.id), asked.member.address, nullptr, nullptr, nullptr,
                    nullptr, std::string("no answer"), asked.failure.message()});
  }
  return rows;
}

const auto kClusterHandler = AdminHandler::of<admin::kCluster, list_members>();
const auto kDatabasesHandler = AdminHandler::of<admin::kDatabases, list_databases>();
const auto kStatusHandler = AdminHandler::of<admin::kStatus, describe_node>();
const auto kVerifyHandler = AdminHandler::of<admin::kVerify, verify_copies>();

}  // namespace

SqlRow cluster_row(const raft::MemberStatus& status) {
  const bool is_replica = raft::is_replica(status.member, status.replica);
  return {static_cast<int64_t>(status.member.id),
          status.member.address,
          std::string(role_of(status)),
          static_cast<int64_t>(status.is_leader),
          static_cast<int64_t>(status.is_self),
          number_if(status.match_index != 0, status.match_index),
          number_if(status.last_contact_ms >= 0, status.last_contact_ms),
          text_or_null(status.failure_domain.value_or("")),
          number_if(status.failure_domain.has_value(), status.weight),
          text_or_null(status.problem),
          text_or_null(status.key),
          text_or_null(status.url),
          text_or_null(status.version),
          static_cast<int64_t>(is_replica),
          number_if(raft::may_expire(status.member, status.replica), status.replica.remove_after_ms)};
}

SqlRows database_rows(LocalNode& node) {
  if (node.consensus().replays_history()) return {};

  const uint64_t applied = node.storage().applier().known_applied_index();
  return rows_as_of(applied, node.databases().all());
}

const char* role_of(const raft::MemberStatus& status) {
  return status.is_removed ? "removed" : raft::role_name(status.member.role);
}

SqlRows status_rows(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  Rows rows;
  add_identity(rows, node, status);
  add_log(rows, node, status);
  rows.text("warning", joined(health.warnings));
  rows.number("clients", node.health().clients().connected());
  rows.text("clients_problem", node.health().clients().problem());
  add_databases(rows, node.storage());
  add_processes(rows, node);
  add_encryption(rows, node.settings().security, status);
  rows.text("advertise", status.address);
  rows.number("feature_level", status.feature_level);
  add_archive(rows, node);
  rows.number("last_term", status.last_term);
  rows.text("files", files_summary(node.directory()));
  rows.text("failover", health.failover.text());
  rows.text("reads", fresh_reads(status).text());
  rows.number("read_lease", status.has_read_lease ? 1 : 0);
  return std::move(rows.all);
}

}  // namespace dqlite::extension
