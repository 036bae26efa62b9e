#include <algorithm>
#include <vector>

#include "codec/base/utf8.h"
#include "extension/admin/table_rows.h"
#include "extension/archive/archiver.h"
#include "extension/http/reports.h"
#include "extension/node/node_condition.h"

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
.good, .bad { border-left: .3rem solid var(--good); background: #8881; padding: .5rem .8rem; margin: .6rem 0 }
.bad { border-color: var(--bad) } strong { color: var(--bad) }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .35rem .6rem .35rem 0; border-bottom: 1px solid var(--line) }
td + td, th { overflow-wrap: normal } td small { display: block }
.plots { display: flex; flex-wrap: wrap; gap: 1.5rem } figure { flex: 1 1 17rem; margin: 0 }
figcaption, figure small { display: flex; justify-content: space-between; gap: .5rem }
svg { display: block; width: 100%; height: 5rem; fill: #3b82c4; border-bottom: 1px solid var(--line) }
footer { margin-top: 2rem }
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
  return rounded_text(size, 1) + "&nbsp;" + kUnits[unit];
}

// A text of another kind, such as javascript:, is shown and cannot be clicked.
std::string link_or_text(const std::string& url) {
  const bool is_web = url.starts_with("http://") || url.starts_with("https://");
  return is_web ? "<a href=\"" + escaped(url) + "\">" + escaped(url) + "</a>" : escaped(url);
}

// Returns plain texts, each with what to do.
std::vector<std::string> troubles_of(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  std::vector<std::string> troubles = health.warnings;
  if (!health.is_live) return troubles;  // what it knows of the others is outdated
  for (const raft::MemberStatus& member : status.members) {
    if (!member.problem.empty()) {
      if (member.is_self && health.summary.find(member.problem) != std::string::npos) continue;
      troubles.push_back(member.member.address + ": " + member.problem);
    } else if (is_silent(member) && raft::is_replica(member.member, member.replica)) {
      troubles.push_back(member.member.address + ", a replica, is not responding; " +
                         (member.replica.remove_after_ms != 0 ? "it will be removed automatically"
                                                              : "start it, or run SELECT dqlite_remove(" +
                                                                    std::to_string(member.member.id) + ")"));
    } else if (is_silent(member)) {
      troubles.push_back(
          member.member.address +
          " is not responding; start it or, if it is permanently lost, add a new machine first and then run SELECT dqlite_remove(" +
          std::to_string(member.member.id) + ")");
    }
  }
  if (const std::string writers = long_writers(node.databases()); !writers.empty())
    troubles.push_back("A long write transaction is blocking other writers: " + writers);
  if (const std::string problem = node.clients().problem();
      !problem.empty() && node.client_limits().clients != 0)
    troubles.push_back(problem);
  if (status.is_on_network && !node.security().settings().keyring)
    troubles.push_back("Encryption is " + node.security().description(status.listening_on));
  return troubles;
}

std::string summary_html(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  const bool is_well = health.is_ready || (is_spare(status) && health.warnings.empty());
  std::string condition = health.summary;
  if (condition.front() >= 'a' && condition.front() <= 'z')
    condition.front() = static_cast<char>(condition.front() - 'a' + 'A');
  std::string html =
      std::string("<p class=\"") + (is_well ? "good" : "bad") + "\">" + escaped(condition) + ".</p>\n";
  for (const std::string& trouble : troubles_of(node, status, health)) {
    if (health.summary.find(trouble) == std::string::npos)
      html += "<p class=\"bad\">" + escaped(trouble) + "</p>\n";
  }
  return html;
}

std::string progress_html(const raft::NodeStatus& status, const raft::MemberStatus& member) {
  if (status.node_state == NodeState::kPoisoned)
    return member.is_self ? "<strong>failed</strong>" : "<small>unknown</small>";
  if (is_silent(member))
    return "<strong>silent for " + std::to_string(member.silent_ms / 1000) + "&nbsp;s</strong>";
  if (member.is_leader) return "<b>leader</b>";
  if (member.member.role == raft::MemberRole::kSpare) return "stores no data";
  if (member.is_removed) return "removed";
  if (status.node_state == NodeState::kRemoved) return "<small>unknown</small>";
  if (!member.lag_bytes) return member.is_self ? "running" : "reachable";
  if (*member.lag_bytes == raft::kBeyondLog) return "needs a snapshot";
  return *member.lag_bytes == 0 ? "up to date" : size_text(*member.lag_bytes) + " behind";
}

std::string members_html(const raft::NodeStatus& status) {
  if (status.members.empty()) return "";
  std::string html = "<h2>Members</h2><table><tr><th>Address<th>ID<th>Role<th>State\n";
  for (const raft::MemberStatus& member : status.members) {
    html += "<tr><td>" + escaped(member.member.address) + (member.is_self ? "<small>this node</small>" : "");
    if (!member.failure_domain.value_or("").empty())
      html += "<small>" + escaped(member.failure_domain.value_or("")) + "</small>";
    if (!member.url.empty()) html += "<small>" + link_or_text(member.url) + "</small>";
    html += "<td>" + std::to_string(member.member.id) + "<td>" + role_of(member) + "<td>" +
            progress_html(status, member) + "\n";
  }
  return html + "</table>\n";
}

constexpr double kPlotHeight = 100;

std::string short_text(double value) {
  return rounded_text(value, value >= 100 || value == 0 ? 0 : 1);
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
    bars += "M" + std::to_string(capacity - values.size() + i) + " 100v-" +
            rounded_text(std::max(value / highest * kPlotHeight, 1.0), 1) + "h.8V100z";
  }
  const bool has_newest = !values.empty() && values.back().has_value();
  return std::string("<figure><figcaption>") + title + " <b>" +
         (has_newest ? short_text(values.back().value_or(0)) + unit : "&ndash;") +
         "</b></figcaption><svg role=\"img\" aria-label=\"" + title + "\" viewBox=\"0 0 " +
         std::to_string(capacity) + " 100\" preserveAspectRatio=\"none\"><path d=\"" + bars +
         "\"/></svg><small><span>5 minutes ago</span><span>peak: " + short_text(highest) + unit +
         "</span><span>now</span></small></figure>\n";
}

std::string commits_html(LocalNode& node) {
  std::vector<std::optional<double>> rates;
  std::vector<std::optional<double>> durations;
  for (const NodeMonitor::Sample& sample : node.monitor().history()) {
    rates.emplace_back(sample.commits_per_second);
    durations.push_back(sample.commit_ms);
  }
  return "<h2>Commits</h2><div class=\"plots\">" +
         plot("Commits per second (cluster)", "", rates, NodeMonitor::kSamples) +
         plot("Mean commit latency (this node)", "&nbsp;ms", durations, NodeMonitor::kSamples) + "</div>\n";
}

std::string databases_html(LocalNode& node) {
  std::string html = "<h2>Databases</h2><table><tr><th>Name<th>Size<th>WAL size<th>Waiting writers\n";
  for (const vfs::DatabaseStatus& each : node.databases().status()) {
    html += "<tr><td>" + escaped(each.name) + "<td>" + size_text(uint64_t{each.page_count} * each.page_size) +
            "<td>" + size_text(each.wal_bytes) + "<td>" + std::to_string(each.writers_waiting) + "\n";
  }
  return html + "</table>\n";
}

std::string archive_html(LocalNode& node) {
  if (node.archiver() == nullptr) return "";
  const archive::ArchiveState state = node.archiver()->state();
  return "<h2>Archive</h2><table><tr><th>Location<th>Archived index<th>Lag<th>Newest base\n<tr><td>" +
         escaped(node.archiver()->location()) + "<td>" + std::to_string(state.index) + "<td>" +
         short_text(std::chrono::duration<double>(state.lag).count()) + "&nbsp;s<td>" +
         (state.base_time ? archive::time_text(*state.base_time) + "&nbsp;UTC" : "none") + "\n</table>\n" +
         (state.problem.empty() ? "" : "<p class=\"bad\">" + escaped(state.problem) + "</p>\n");
}

}  // namespace

Response page(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  const std::string name = escaped(status.address.empty() ? node.directory() : status.address);
  std::string html = kPageHead;
  html += "<title>" + name + ": " + state_name(status.node_state) + "</title>\n<h1>" + name + "</h1>\n";
  html +=
      "<small>" + escaped(node.directory()) +
      (node.addresses().is_guessed ? " &middot; address detected automatically; set advertise= to override it"
                                   : "") +
      "</small>\n";
  html += summary_html(node, status, health) + members_html(status) + commits_html(node) +
          databases_html(node) + archive_html(node);
  html +=
      "<footer><small>dqlite " DQLITE_VERSION " &middot; term " + std::to_string(status.term) +
      " &middot; commit index " + std::to_string(status.commit_index) + " &middot; Raft log " +
      size_text(status.log_bytes) +
      " &middot; <a href=\"status\">status</a> &middot; <a href=\"metrics\">metrics</a></small></footer></html>\n";
  return {200, std::move(html), "text/html; charset=utf-8"};
}

}  // namespace dqlite::extension::http
