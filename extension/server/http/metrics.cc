#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/text/utf8.h"
#include "extension/archive/archiver.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/node_condition.h"
#include "extension/server/admin/table_rows.h"
#include "extension/server/http/message.h"
#include "extension/server/http/reports.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension::http {
namespace {

// Writes metrics as text: in OpenMetrics 1.0, or in Prometheus's older format 0.0.4.
//
// The two differ in how the family of a counter is named, and in the last line. Names get the prefix `dqlite_`.
class Exposition {
 public:
  using Labels = std::initializer_list<std::pair<std::string_view, std::string_view>>;
  enum class Type : uint8_t { kCounter, kGauge, kHistogram };

  explicit Exposition(bool is_open_metrics) : is_open_metrics_(is_open_metrics) {}

  // Begins the family to which the next samples belong. `name` has no `_total`.
  void family(std::string_view name, Type type, std::string_view help);
  // `suffix`: for the parts of a histogram.
  void sample(const std::string& value, Labels labels = {}, std::string_view suffix = "");
  void sample(uint64_t value, Labels labels = {}) { sample(std::to_string(value), labels); }
  // These two write a family with one sample.
  void counter(std::string_view name, std::string_view help, uint64_t value);
  void gauge(std::string_view name, std::string_view help, uint64_t value);
  Response finish();

 private:
  const bool is_open_metrics_;
  std::string sample_name_;
  std::string text_;
};

std::string label_value(std::string_view text) {
  std::string value = "\"";
  for (const char c : base::printable_utf8(text)) {
    if (c == '"' || c == '\\' || c == '\n') value += '\\';
    value += c == '\n' ? 'n' : c;
  }
  return value + '"';
}

// Two databases must not share a series. No name begins with a slash, so an encoded name differs from all plain names.
std::string database_label(const std::string& name) {
  if (base::printable_utf8(name) == name) return name;
  return "/" + base::hex_escaped(name, "%");
}

void Exposition::family(std::string_view name, Type type, std::string_view help) {
  constexpr const char* kTypeNames[] = {"counter", "gauge", "histogram"};
  const std::string stem = "dqlite_" + std::string(name);
  sample_name_ = stem + (type == Type::kCounter ? "_total" : "");
  const std::string& declared = is_open_metrics_ ? stem : sample_name_;
  text_ += formatted("# HELP {} {}\n", declared, help);
  text_ += formatted("# TYPE {} {}\n", declared, kTypeNames[static_cast<size_t>(type)]);
}

void Exposition::sample(const std::string& value, Labels labels, std::string_view suffix) {
  std::string pairs;
  for (const auto& [name, text] : labels)
    pairs += (pairs.empty() ? "{" : ",") + std::string(name) + "=" + label_value(text);
  text_ += sample_name_ + std::string(suffix) + pairs + (pairs.empty() ? " " : "} ") + value + "\n";
}

void Exposition::counter(std::string_view name, std::string_view help, uint64_t value) {
  family(name, Type::kCounter, help);
  sample(value);
}

void Exposition::gauge(std::string_view name, std::string_view help, uint64_t value) {
  family(name, Type::kGauge, help);
  sample(value);
}

Response Exposition::finish() {
  if (!is_open_metrics_) return {200, std::move(text_), "text/plain; version=0.0.4; charset=utf-8"};
  return {200, text_ + "# EOF\n", "application/openmetrics-text; version=1.0.0; charset=utf-8"};
}

using Type = Exposition::Type;

std::string seconds_of_us(uint64_t us) {
  return exact_text(static_cast<double>(us) / 1e6);
}

// Users alert on a 0, and stopping a service on purpose must raise no alert. A 1 would promise a failover.
void write_failover(Exposition& out, const Health& health) {
  out.family(
      "failover_ready", Type::kGauge,
      "1 if the cluster would survive the loss of its active machine, and NaN if the only obstacle is a service that was stopped. "
      "The cause is in the failover field of /status.");
  if (health.is_stop_only_obstacle) return out.sample("NaN");
  out.sample(health.failover.obstacle.empty() ? 1 : 0);
}

void write_node(Exposition& out, LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  using raft::NodeState;
  out.family("build_info", Type::kGauge, "The version of the library.");
  out.sample(1, {{"version", DQLITE_VERSION}});
  out.family("state", Type::kGauge, "1 for the current state of this node, 0 for every other state.");
  // No leader talks to a spare, so it would be leaderless in a healthy cluster.
  const bool is_live_spare = health.is_live && is_spare(status);
  for (const NodeState each : {NodeState::kNew, NodeState::kJoining, NodeState::kLeader, NodeState::kFollower,
                               NodeState::kLeaderless, NodeState::kRemoved, NodeState::kPoisoned})
    out.sample(each == status.node_state && !is_live_spare ? 1 : 0, {{"state", state_name(each)}});
  out.sample(is_live_spare ? 1 : 0, {{"state", "spare"}});
  out.gauge("ready", "1 if this node can serve up-to-date reads and accept writes, as reported by /ready.",
            health.traffic_obstacle.empty() ? 1 : 0);
  write_failover(out, health);
  out.gauge("has_leader", "1 if this node knows the current leader.", status.leader != 0 ? 1 : 0);
  out.gauge("term", "The current Raft term.", status.term);
  out.counter("leader_changes", "Number of leaders that this node has seen since it started.",
              status.leader_changes);
  out.gauge("warnings", "Number of active warnings. Their text is in the warning field of /status.",
            health.warnings.size());
  out.family("write_lock_seconds", Type::kGauge,
             "Time for which the oldest write lock on this node has been held; 0 if none is held. "
             "The holder is in the writer field of /status.");
  out.sample(seconds_of_us(static_cast<uint64_t>(health.longest_write / std::chrono::microseconds(1))));
  out.gauge("clients", "Number of connected clients.", node.health().clients().connected());
  out.gauge("guests", "Number of guest processes that use this node.", node.lease_server().guest_count());
  out.family("errors", Type::kCounter,
             "Errors reported by the host process, by SQLite extended result code.");
  for (const auto& [code, count] : vfs::error_counts()) out.sample(count, {{"code", std::to_string(code)}});
}

void write_members(Exposition& out, const raft::NodeStatus& status) {
  const auto write = [&](const raft::MemberStatus& each, const std::string& value) {
    out.sample(value, {{"id", std::to_string(each.member.id)}, {"address", each.member.address}});
  };
  out.family("member_info", Type::kGauge, "The cluster members known to this node.");
  for (const raft::MemberStatus& each : status.members) {
    out.sample(1, {{"id", std::to_string(each.member.id)},
                   {"address", each.member.address},
                   {"role", role_of(each)},
                   {"failure_domain", each.failure_domain.value_or("")}});
  }
  out.family("member_lag_bytes", Type::kGauge,
             "Replication lag of a member, in bytes of committed Raft log; +Inf if it needs a snapshot. "
             "A follower reports only its own lag.");
  for (const raft::MemberStatus& each : status.members) {
    if (each.lag_bytes)
      write(each, *each.lag_bytes == raft::kBeyondLog ? "+Inf" : std::to_string(*each.lag_bytes));
  }
  out.family("member_silence_seconds", Type::kGauge,
             "Time since the leader last heard from a member. Reported only by the leader.");
  for (const raft::MemberStatus& each : status.members) {
    if (status.node_state == raft::NodeState::kLeader && each.member.role != raft::MemberRole::kSpare)
      write(each, seconds_of_us(static_cast<uint64_t>(each.silent_ms) * 1000));
  }
  out.family(
      "member_commit_delay_seconds", Type::kGauge,
      "Mean time from a commit until a follower has applied it. Reported only by the leader, for followers that are being read.");
  for (const raft::MemberStatus& each : status.members) {
    if (!each.commit_delay && !(each.is_self && each.is_leader)) continue;

    const Clock::duration delay = each.commit_delay.value_or(Clock::duration::zero());
    write(each, seconds_of_us(static_cast<uint64_t>(delay / std::chrono::microseconds(1))));
  }
  out.family(
      "member_slow", Type::kGauge,
      "1 if a member is named as slow, and therefore gets no read lease. A follower reports only itself.");
  for (const raft::MemberStatus& each : status.members) {
    if (status.node_state == raft::NodeState::kLeader || each.is_self)
      write(each, each.is_too_slow_for_lease ? "1" : "0");
  }
}

// A stopped service has no samples here, because users alert on a lock whose program runs nowhere.
void write_locks(Exposition& out, std::vector<ServiceVerdict> services) {
  std::erase_if(services,
                [](const ServiceVerdict& each) { return each.lock.service == ServiceState::kStopped; });

  out.family(
      "single_active", Type::kGauge,
      "1 if this machine runs the program of a lock of dqlite-run --single. Not reported for a stopped service.");
  for (const ServiceVerdict& each : services)
    out.sample(each.lock.is_self ? 1 : 0, {{"name", each.lock.name}});

  out.family(
      "single_waiting", Type::kGauge,
      "Number of launchers on ready nodes that wait for a lock. Not reported for a stopped service, or without a leader.");
  for (const ServiceVerdict& each : services) {
    if (each.lock.waiting) out.sample(*each.lock.waiting, {{"name", each.lock.name}});
  }
}

void write_services(Exposition& out, const std::vector<ServiceVerdict>& services) {
  out.family("service_state", Type::kGauge,
             "1 for the current state of a service of dqlite-run --single, 0 for every other state.");
  for (const ServiceVerdict& service : services) {
    if (service.lock.service == ServiceState::kUnchecked) continue;

    for (const ServiceState each :
         {ServiceState::kStarting, ServiceState::kServing, ServiceState::kFailing, ServiceState::kStopped})
      out.sample(each == service.lock.service ? 1 : 0,
                 {{"name", service.lock.name}, {"state", word_of(each)}});
  }

  out.family("service_failover_ready", Type::kGauge,
             "1 if the program of a lock would survive the loss of its machine.");
  for (const ServiceVerdict& service : services)
    out.sample(service.failover_obstacle.empty() ? 1 : 0, {{"name", service.lock.name}});

  out.family("program_failing", Type::kGauge,
             "1 if the service of a lock is failing. The cause is in the service_problem field of /status.");
  for (const ServiceVerdict& service : services)
    out.sample(service.lock.service == ServiceState::kFailing ? 1 : 0, {{"name", service.lock.name}});
}

void write_files(Exposition& out, const std::string& directory) {
  const std::vector<codec::FilesStatus> all = read_files_status(directory);
  const auto write = [&](const char* name, const char* help, auto value_of) {
    out.family(name, Type::kGauge, help);
    for (const codec::FilesStatus& each : all) out.sample(value_of(each), {{"name", each.lock}});
  };
  if (all.empty()) return;

  write("files", "Number of stored files, links and directories of dqlite-run --files.",
        [](const auto& each) { return each.count; });
  write("files_bytes", "Size of the stored files.", [](const auto& each) { return each.bytes; });
  write("files_lag_seconds", "Time for which this machine's files have differed from the stored ones.",
        [](const auto& each) { return seconds_of_us(files_lag_ms(each) * 1000); });
  write("files_unprotected", "Number of paths on this machine that dqlite-run --files cannot protect.",
        [&](const auto& each) { return read_files_risks(directory, each.lock).unprotected_count; });
  out.gauge("files_aside", "1 while this machine has files that were moved aside.",
            has_files_aside(directory) ? 1 : 0);
}

void write_commits(Exposition& out, LocalNode& node) {
  const vfs::CommitStatistics& statistics = node.access().statistics();
  out.counter("commits", "Transactions that this node has committed as the leader.",
              node.storage().replication().committer().committed_count());
  out.family("commit_duration_seconds", Type::kHistogram,
             "Latency of successful commits through this node. On the leader, this includes commits "
             "forwarded by followers.");
  const vfs::CommitStatistics::Buckets buckets = statistics.buckets();
  uint64_t count = 0;
  for (size_t i = 0; i < buckets.size(); i++) {
    count += buckets[i];
    std::string bound = i + 1 < buckets.size() ? seconds_of_us(vfs::CommitStatistics::kBoundsUs[i]) : "+Inf";
    if (bound.find_first_of(".+") == std::string::npos) bound += ".0";  // as OpenMetrics writes whole numbers
    out.sample(std::to_string(count), {{"le", bound}}, "_bucket");
  }
  out.sample(seconds_of_us(statistics.total_us()), {}, "_sum");
  out.sample(std::to_string(count), {}, "_count");
  out.family("commit_failures", Type::kCounter, "Failed commits in all processes of this node.");
  const uint64_t unknown = statistics.failures(Code::kUnknown) + statistics.failures(Code::kTimeout);
  uint64_t failures = 0;
  for (size_t code = 0; code <= static_cast<size_t>(Code::kPoisoned); code++)
    failures += statistics.failures(static_cast<Code>(code));
  out.sample(unknown, {{"outcome", "unknown"}});
  out.sample(failures - unknown, {{"outcome", "other"}});
}

void write_storage(Exposition& out, LocalNode& node, const raft::NodeStatus& status) {
  out.gauge("commit_index", "Index of the latest Raft log entry known to be committed.", status.commit_index);
  out.gauge("applied_index", "Index of the latest Raft log entry visible to readers on this node.",
            status.applied_index);
  out.gauge("log_bytes", "Size of the Raft log.", status.log_bytes);
  out.counter("log_syncs", "Number of times the Raft log was synced to disk.", status.sync_count);
  out.counter("messages_sent", "Messages sent to other members.", status.messages_sent);
  vfs::Checkpointer& checkpointer = node.storage().checkpointer();
  out.counter("checkpoints", "Checkpoints that this node has completed.", checkpointer.completed());
  out.gauge("checkpoint_waiting",
            "1 while a checkpoint is blocked, for example by a plain SQLite reader or a full disk.",
            checkpointer.last_failure().is_ok() ? 0 : 1);
  const std::vector<vfs::DatabaseStatus> databases = node.databases().status();
  const auto write = [&](const char* name, const char* help, auto value_of) {
    out.family(name, Type::kGauge, help);
    for (const vfs::DatabaseStatus& each : databases)
      out.sample(value_of(each), {{"database", database_label(each.name)}});
  };
  write("database_bytes", "Size of a database.",
        [](const auto& each) { return uint64_t{each.page_count} * each.page_size; });
  write("wal_bytes", "Size of the WAL data not yet checkpointed into the database file.",
        [](const auto& each) { return each.wal_bytes; });
  write("writers_waiting", "Number of connections waiting for the write lock.",
        [](const auto& each) { return each.writers_waiting; });
}

void write_archive(Exposition& out, const archive::ArchiveState& state) {
  const auto write_seconds = [&out](const char* name, const char* help, std::chrono::milliseconds time) {
    out.family(name, Type::kGauge, help);
    out.sample(exact_text(std::chrono::duration<double>(time).count()));
  };
  out.gauge("archive_index", "Index of the latest Raft log entry that this node knows to be archived.",
            state.index);
  write_seconds("archive_lag_seconds",
                "Age of the oldest transaction that this node does not know to be archived.", state.lag);
  write_seconds("archive_base_time_seconds",
                "Unix time of the newest base in the archive; 0 if none is known.",
                state.base_time.value_or(archive::UtcTime()).time_since_epoch());
  out.gauge("archive_problem",
            "1 while the archive has a problem. Its text is in the archive_problem field of /status.",
            state.problem.empty() ? 0 : 1);
}

}  // namespace

Response metrics(LocalNode& node, const raft::NodeStatus& status, const Health& health,
                 bool is_open_metrics) {
  Exposition out(is_open_metrics);
  write_node(out, node, status, health);
  write_members(out, status);
  write_locks(out, health.services);
  write_services(out, health.services);
  write_files(out, node.directory());
  write_commits(out, node);
  write_storage(out, node, status);
  if (node.archiver() != nullptr) write_archive(out, node.archiver()->state());
  return out.finish();
}

}  // namespace dqlite::extension::http
