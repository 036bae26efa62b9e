#include <algorithm>
#include <map>
#include <vector>

#include "codec/base/text/utf8.h"
#include "extension/archive/archiver.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/node_condition.h"
#include "extension/server/admin/table_rows.h"
#include "extension/server/http/reports.h"

namespace dqlite::extension::http {
namespace {

using raft::NodeState;

constexpr const char* kPageHead = R"(<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="refresh" content="5">
<style>
:root { color-scheme: light dark; --line: #8885; --good: #1f8a4c; --bad: #d9453a }
body { font: 16px/1.45 system-ui, sans-serif; max-width: 56rem; margin: 1.5rem auto; padding: 0 1rem; overflow-wrap: anywhere }
h1 { font-size: 1.5rem; margin: 0 } h2 { font-size: 1.1rem; margin: 1.6rem 0 .4rem }
small, th { opacity: .7; font-size: .85rem; font-weight: normal }
.good, .bad, .neutral { border-left: .3rem solid var(--good); background: #8881; padding: .5rem .8rem; margin: .6rem 0 }
.bad { border-color: var(--bad) } .neutral { border-color: var(--line) } strong { color: var(--bad) }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .35rem .6rem .35rem 0; border-bottom: 1px solid var(--line) }
td + td, th { overflow-wrap: normal } td small { display: block }
.locks td { overflow-wrap: anywhere; min-width: 3.6rem }
.plots { display: flex; flex-wrap: wrap; gap: 1.5rem } figure { flex: 1 1 17rem; margin: 0 }
figcaption, figure small { display: flex; justify-content: space-between; gap: .5rem }
svg { display: block; width: 100%; height: 5rem; fill: #3b82c4; border-bottom: 1px solid var(--line) }
code { display: block; margin-top: .3rem; user-select: all } footer { margin-top: 2rem }
</style>
)";

std::string escaped(std::string_view text) {
  std::string html;
  for (const char c : base::printable_utf8(text)) {
    const bool is_markup = c == '<' || c == '>' || c == '&' || c == '"' || c == '\'';
    html += is_markup ? "&#" + std::to_string(int{c}) + ";" : std::string(1, c);
  }
  return html;
}

std::string size_text(uint64_t bytes) {
  if (bytes < 1024) return std::to_string(bytes) + "&nbsp;B";
  constexpr const char* kUnits[] = {"kB", "MB", "GB", "TB"};
  double size = static_cast<double>(bytes) / 1024;
  size_t unit = 0;
  for (; size >= 1024 && unit + 1 < std::size(kUnits); unit++) size /= 1024;
  return formatted("{:.1f}&nbsp;{}", size, kUnits[unit]);
}

// A text of another kind, such as javascript:, is shown and cannot be clicked.
std::string link_or_text(const std::string& url) {
  const bool is_web = url.starts_with("http://") || url.starts_with("https://");
  return is_web ? formatted("<a href=\"{}\">{}</a>", escaped(url), escaped(url)) : escaped(url);
}

// Returns the advice, with its command in a form that one click selects.
std::string advice_html(const Advice& advice, const CommandContext& context) {
  return "<p class=\"bad\">" + escaped(advice_lead(advice, context)) +
         (advice.command.empty() ? ""
                                 : " <code>" + escaped(command_line(advice.command, context)) + "</code>") +
         "</p>\n";
}

// Returns an empty text unless the service is failing.
std::string failure_of_service(const LockReport& lock) {
  return lock.service == ServiceState::kFailing ? lock.service_problem : "";
}

bool repeats_service_problem(const Advice& advice, const Health& health) {
  return std::ranges::any_of(health.services, [&advice](const ServiceVerdict& service) {
    const std::string cause = failure_of_service(service.lock);
    return !cause.empty() && advice.command.empty() && advice.text.ends_with(cause);
  });
}

std::string summary_html(const raft::NodeStatus& status, const Health& health) {
  const bool is_well = health.is_ready || (is_spare(status) && health.warnings.empty());
  const std::string headline =
      health.is_ready || health.warnings.empty() ? health.summary : "this node is not ready";
  std::string condition = headline;
  if (condition.front() >= 'a' && condition.front() <= 'z')
    condition.front() = static_cast<char>(condition.front() - 'a' + 'A');
  std::string html = formatted("<p class=\"{}\">{}.</p>\n", is_well ? "good" : "bad", escaped(condition));
  for (const Advice& advice : health.advice) {
    if (advice.text != headline && !repeats_service_problem(advice, health))
      html += advice_html(advice, health.context);
  }
  return html;
}

// Returns an empty text for a job.
std::string service_html(const LockReport& lock, const CommandContext& context) {
  if (lock.service == ServiceState::kUnchecked) return "";

  const char* style = "neutral";
  if (lock.service == ServiceState::kServing) style = "good";
  if (lock.service == ServiceState::kFailing) style = "bad";

  std::string html = formatted("<p class=\"{}\">The service <b>{}</b> is <b>{}</b>", style,
                               escaped(lock.name), lock.service.text());
  if (!lock.address.empty()) html += " on " + escaped(lock.address);
  if (const std::string cause = failure_of_service(lock); !cause.empty()) html += ": " + escaped(cause);
  if (lock.service != ServiceState::kStopped) return html + ".</p>\n";

  return html + " on all machines. Start it, or retire it with: <code>" +
         escaped(command_line("forget --single=" + lock.name, context)) + "</code></p>\n";
}

std::string failover_html(const Failover& failover) {
  const std::string text = escaped(failover.text());
  return "<p>Failover: " + (failover.obstacle.empty() ? text : "<b>" + text + "</b>") + "</p>\n";
}

std::string progress_html(const raft::NodeStatus& status, const raft::MemberStatus& member) {
  if (status.node_state == NodeState::kPoisoned)
    return member.is_self ? "<strong>failed</strong>" : "<small>unknown</small>";
  if (is_silent(member))
    return "<strong>silent for " + std::to_string(member.silent_ms / 1000) + "&nbsp;s</strong>";
  if (member.is_leader) return "<b>leader</b>";
  if (!member.copy.obstacle.empty())
    return copy_text(member.copy) + "<br><strong>" + escaped(member.copy.obstacle) + "</strong>";
  if (member.copy.is_copying) return copy_text(member.copy);
  if (member.member.role == raft::MemberRole::kSpare) return "stores no data";
  if (member.is_removed) return "removed";
  if (status.node_state == NodeState::kRemoved) return "<small>unknown</small>";
  if (!member.lag_bytes) return member.is_self ? "running" : "reachable";
  if (*member.lag_bytes == raft::kBeyondLog) return "needs a snapshot";
  return *member.lag_bytes == 0 ? "up to date" : size_text(*member.lag_bytes) + " behind";
}

std::string members_html(const raft::NodeStatus& status) {
  const std::vector<raft::MemberStatus> members = known_members(status);
  if (members.empty()) return "";

  const std::string role_title = status.node_state == NodeState::kLeaderless ? "Last known role" : "Role";
  std::string html = "<h2>Members</h2><table><tr><th>Address<th>ID<th>" + role_title + "<th>State\n";
  for (const raft::MemberStatus& member : members) {
    html += "<tr><td>" + escaped(member.member.address) + (member.is_self ? "<small>this node</small>" : "");
    if (!member.failure_domain.value_or("").empty())
      html += "<small>" + escaped(member.failure_domain.value_or("")) + "</small>";
    if (!member.url.empty()) html += "<small>" + link_or_text(member.url) + "</small>";
    const char* role = status.awaits_entries ? "<small>unknown</small>" : role_of(member);
    html += "<td>" + std::to_string(member.member.id) + "<td>" + role + "<td>" +
            progress_html(status, member) + "\n";
  }
  return html + "</table>\n";
}

std::string holder_html(const raft::LockStatus& lock) {
  const codec::LockView& view = lock.view;
  if (!view.fence.is_set()) return "<strong>nobody</strong><td>&ndash;";

  const archive::UtcTime since{std::chrono::milliseconds(view.since_unix_ms)};
  const char* state = view.is_program_stopping() ? " <strong>stopping</strong>" : "";
  if (!lock.is_from_leader) state = "<small>last known</small>";
  return escaped(view.address) + state + (lock.is_active_here ? "<small>runs on this machine</small>" : "") +
         "<td>" + archive::time_text(since) + "&nbsp;UTC";
}

std::string waiters_html(const raft::LockStatus& lock, const ServiceVerdict& verdict) {
  if (!lock.is_from_leader) return "<small>unknown without a leader</small>";

  std::string html = verdict.failover_obstacle.empty() ? "" : "<strong>no failover</strong>";
  for (const codec::LockView::Waiter& waiter : lock.view.waiters) {
    html += "<div>" + escaped(waiter.address) + (waiter.is_ready ? "" : " (not ready)") + "</div>";
    if (!waiter.obstacle.empty()) html += "<small>" + escaped(waiter.obstacle) + "</small>";
  }
  return html;
}

std::string forward_problem_html(const codec::LockView& lock) {
  if (lock.forward_problem.empty()) return "";
  return "\n<tr><td><td colspan=3><strong>" + escaped(lock.forward_problem) + "</strong>";
}

std::string locks_html(const raft::NodeStatus& status, const Health& health) {
  if (status.locks.empty()) return "";

  std::string html =
      "<h2>Single instances</h2><table class=locks><tr><th>Lock<th>Holder<th>Since<th>Waiting\n";
  for (size_t i = 0; i < status.locks.size(); i++) {
    const raft::LockStatus& lock = status.locks[i];
    html += "<tr><td>" + escaped(lock.view.name) + "<td>" + holder_html(lock) + "<td>" +
            waiters_html(lock, health.services.at(i)) + forward_problem_html(lock.view) + "\n";
  }
  return html + "</table>\n";
}

std::string files_html(const std::string& directory) {
  const std::string summary = files_summary(directory);
  return summary.empty() ? "" : "<h2>Files on this machine</h2><p>" + escaped(summary) + "</p>\n";
}

constexpr double kPlotHeight = 100;

std::string short_text(double value) {
  return formatted("{:.{}f}", value, value >= 100 || value == 0 ? 0 : 1);
}

// Draws a series as an SVG. `title` and `unit` are HTML. `values` ends with the present, and has at most `capacity`
// of them; an empty one is a gap. Each value is a bar, one unit wide. The texts are outside the SVG, which is
// stretched to any width.
std::string plot(const char* title, const char* unit, const std::vector<std::optional<double>>& values,
                 size_t capacity) {
  double highest = 0;
  for (const std::optional<double>& value : values) highest = std::max(highest, value.value_or(0));
  std::string bars;
  for (size_t i = 0; i < values.size(); i++) {
    const double value = values[i].value_or(0);
    if (value == 0) continue;
    const double height = std::max(value / highest * kPlotHeight, 1.0);
    bars += formatted("M{} 100v-{:.1f}h.8V100z", capacity - values.size() + i, height);
  }
  const bool has_newest = !values.empty() && values.back().has_value();
  return formatted(
      "<figure><figcaption>{} <b>{}</b></figcaption><svg role=\"img\" aria-label=\"{}\" viewBox=\"0 0 {} "
      "100\" preserveAspectRatio=\"none\"><path d=\"{}\"/></svg><small><span>5 minutes ago</span><span>peak: "
      "{}{}</span><span>now</span></small></figure>\n",
      title, has_newest ? short_text(values.back().value_or(0)) + unit : "&ndash;", title, capacity, bars,
      short_text(highest), unit);
}

std::string commits_html(NodeMonitor& monitor) {
  std::vector<std::optional<double>> rates;
  std::vector<std::optional<double>> durations;
  for (const NodeMonitor::Sample& sample : monitor.history()) {
    rates.emplace_back(sample.commits_per_second);
    durations.push_back(sample.commit_ms);
  }
  return "<h2>Commits</h2><div class=\"plots\">" +
         plot("Commits per second (cluster)", "", rates, NodeMonitor::kSamples) +
         plot("Mean commit latency (this node)", "&nbsp;ms", durations, NodeMonitor::kSamples) + "</div>\n";
}

// Shows the databases that have a problem, and then the largest ones.
std::string databases_html(LocalNode& node, const CommandContext& context) {
  constexpr size_t kMostDatabases = 10;
  struct Row {
    vfs::DatabaseStatus status;
    std::string state;
    uint64_t bytes = 0;
  };
  std::map<std::string, std::string> troubled;
  for (const SqlRow& row : database_rows(node)) {
    if (!text_at(row, 3).empty())
      troubled[text_at(row, 0)] = text_at(row, 2) == "ok" ? "warning" : text_at(row, 2);
  }
  std::vector<Row> rows;
  uint64_t total = 0;
  for (vfs::DatabaseStatus& each : node.databases().status()) {
    const auto trouble = troubled.find(each.name);
    const uint64_t bytes = uint64_t{each.page_count} * each.page_size;
    rows.push_back({std::move(each), trouble == troubled.end() ? "" : trouble->second, bytes});
    total += bytes;
  }
  std::ranges::stable_sort(rows, std::greater(),
                           [](const Row& row) { return std::pair(!row.state.empty(), row.bytes); });
  std::string html = "<h2>Databases</h2>";
  if (rows.size() > kMostDatabases) {
    html += formatted("<p>{} databases, {}{}; to list all, run: <code>{}</code></p>", rows.size(),
                      size_text(total),
                      troubled.empty() ? ". These are the largest"
                                       : ". Those with a problem (" + std::to_string(troubled.size()) +
                                             ") come first, and then the largest",
                      escaped(command_line("databases", context)));
    rows.resize(kMostDatabases);
  }
  html += "<table><tr><th>Name<th>Size<th>WAL size<th>Waiting writers\n";
  for (const Row& row : rows) {
    html += "<tr><td>" + escaped(row.status.name) +
            (row.state.empty() ? "" : " <strong>" + row.state + "</strong>") + "<td>" + size_text(row.bytes) +
            "<td>" + size_text(row.status.wal_bytes) + "<td>" + std::to_string(row.status.writers_waiting) +
            "\n";
  }
  return html + "</table>\n";
}

std::string archive_html(archive::Archiver* archiver) {
  if (archiver == nullptr) return "";
  const archive::ArchiveState state = archiver->state();
  std::string problem;
  if (!state.problem.empty())
    problem = "<tr><td colspan=\"4\"><strong>" + escaped(state.problem) + "</strong>\n";

  return formatted(
      "<h2>Archive</h2><table><tr><th>Location<th>Archived index<th>Lag<th>Newest "
      "base\n<tr><td>{}<td>{}<td>{}&nbsp;s<td>{}\n{}</table>\n",
      escaped(archiver->location()), state.index,
      short_text(std::chrono::duration<double>(state.lag).count()),
      state.base_time ? archive::time_text(*state.base_time) + "&nbsp;UTC" : "none", problem);
}

}  // namespace

Response page(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  const std::string name = escaped(status.address.empty() ? node.directory() : status.address);
  std::string html = kPageHead;
  html += formatted("<title>{}: {}</title>\n<h1>{}</h1>\n", name, state_name(status.node_state), name);
  html += "<small>" + escaped(node.directory()) +
          (node.settings().addresses.is_guessed
               ? " &middot; address detected automatically; set advertise= to override it"
               : "") +
          "</small>\n";
  for (const ServiceVerdict& service : health.services) html += service_html(service.lock, health.context);
  html += summary_html(status, health) + failover_html(health.failover) + members_html(status) +
          locks_html(status, health) + files_html(node.directory()) + commits_html(node.health().monitor()) +
          archive_html(node.archiver()) + databases_html(node, health.context);
  html += formatted(
      "{}{} &middot; commit index {} &middot; Raft log {} &middot; <a href=\"status\">status</a> &middot; <a "
      "href=\"metrics\">metrics</a></small></footer></html>\n",
      "<footer><small>dqlite " DQLITE_VERSION " &middot; term ", status.term, status.commit_index,
      size_text(status.log_bytes));
  return {200, std::move(html), "text/html; charset=utf-8"};
}

}  // namespace dqlite::extension::http
