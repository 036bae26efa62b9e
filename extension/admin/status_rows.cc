#include <unistd.h>

#include <cinttypes>
#include <cstdio>

#include "extension/admin/table_rows.h"
#include "extension/archive/archiver.h"
#include "extension/node/node_condition.h"

namespace dqlite::extension {
namespace {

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
  rows.text("listen", node.listen());
  rows.text("listening_on", status.listening_on);
  rows.text("join_target", identity.join_target);
  rows.number("timeout_ms", static_cast<uint64_t>(node.timeout_ms()));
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
  const uint64_t transactions = node.databases().committer().committed_count();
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
  char numbers[200];
  std::snprintf(numbers, sizeof(numbers),
                ": id %" PRIu64 ", %" PRIu32 " pages of %" PRIu32 " bytes, checkpoint index %" PRIu64
                ", %" PRIu64 " WAL frames, checksum %016" PRIx64 ", %" PRIu64 " writers waiting",
                database.id, database.page_count, database.page_size, database.checkpoint_index,
                database.wal_frames, database.checksum, database.writers_waiting);
  return database.name + numbers;
}

void add_databases(Rows& rows, vfs::DatabaseSet& databases) {
  uint64_t frames = 0;
  uint64_t bytes = 0;
  std::vector<vfs::DatabaseStatus> all = databases.status();
  for (const vfs::DatabaseStatus& database : all) {
    frames += database.wal_frames;
    bytes += database.wal_bytes;
  }
  rows.number("wal_frames", frames);
  rows.number("wal_bytes", bytes);
  rows.number("checkpoint_index", databases.durable_point().index);
  rows.number("checkpoints", databases.checkpointer().completed());
  rows.text("checkpoint_waits_for", databases.checkpointer().last_failure().message());
  rows.text("apply_waits_for", databases.applier().apply_waits_for());
  for (const vfs::DatabaseStatus& database : all) rows.text("database", describe(database));
}

void add_processes(Rows& rows, LocalNode& node) {
  rows.add("host_process", number_if(!node.is_stopped(), ::getpid()));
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
  const HealthFacts facts = node.health_facts();
  return status_rows(node, facts.status, assess_health(facts));
}

}  // namespace

SqlRows status_rows(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  Rows rows;
  add_identity(rows, node, status);
  add_log(rows, node, status);
  rows.text("warning", joined(health.warnings));
  rows.number("clients", node.clients().connected());
  rows.text("clients_problem", node.clients().problem());
  add_databases(rows, node.databases());
  add_processes(rows, node);
  add_encryption(rows, node.security(), status);
  rows.text("advertise", status.address);
  rows.number("feature_level", status.feature_level);
  add_archive(rows, node);
  rows.number("last_term", status.last_term);
  return std::move(rows.all);
}

const AdminCommand kStatusCommand = {"dqlite_status", describe_node};

}  // namespace dqlite::extension
