// The subcommand that shows the members of a cluster and their problems.
#include <iostream>

#include "extension/ctl/subcommand.h"
#include "extension/ctl/terminal.h"

namespace dqlite::ctl {
namespace {

bool has_member_in_state(const Table& health, const std::string& state) {
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "state").text == state) return true;
  }
  return false;
}

bool is_replica(const Table& health, size_t row) {
  return health.at(row, "is_replica").text == "1";
}

// A spare is never ready. Nothing is known of a member whose `is_ready` is NULL, except that it runs.
bool is_healthy(const Table& health) {
  for (size_t row = 0; row < health.rows.size(); row++) {
    if (health.at(row, "is_ready").text == "0" && health.at(row, "role").text != "spare") return false;
  }
  return !has_member_in_state(health, "new");
}

Table status_table(const Table& health) {
  Table table{{"ID", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION"}};
  for (size_t row = 0; row < health.rows.size(); row++) {
    Cell state = health.at(row, "state");
    if (state.text == "silent")
      state.text += " for " + std::to_string(std::stoll(health.at(row, "silent_ms").text) / 1000) + " s";
    table.rows.push_back({health.at(row, "id"), health.at(row, "address"), health.at(row, "role"), state,
                          health.at(row, "lag"), health.at(row, "version")});
  }
  return table;
}

void print_warnings(const Table& health) {
  const bool has_leader = has_member_in_state(health, "leader");
  for (size_t row = 0; row < health.rows.size(); row++) {
    const std::string address = one_line(health.at(row, "address").text);
    const std::string state = health.at(row, "state").text;
    const std::string problem = one_line(health.at(row, "problem").text);
    if (state == "silent" || state == "unreachable") {
      const char* removal = is_replica(health, row)
                                ? ", or run: dqlite-ctl remove "
                                : ", or add a new machine first and then run: dqlite-ctl remove ";
      std::cout << "warning: " << address << " is not responding"
                << (problem.empty() ? "" : " (" + problem + ")") << "; start it"
                << (has_leader ? removal + address : "") << "\n";
    } else if (!problem.empty()) {
      const bool needs_address = !address.empty() && !problem.starts_with(address);
      std::cout << "warning: " << (needs_address ? address + ": " : "") << problem << "\n";
    }
  }
  if (has_member_in_state(health, "new")) std::cout << "warning: the node does not belong to a cluster yet\n";
  // Members that refuse this node are running, so a recovery here would split the cluster.
  if (!has_leader && has_member_in_state(health, "leaderless") && !has_member_in_state(health, "refused"))
    std::cout << "warning: if a majority is permanently lost, see: dqlite-ctl recover --help\n";
}

}  // namespace

Status show_status(const Invocation& invocation) {
  Target& target = invocation.target;
  const Result<Table> health = with_progress(
      "asking the members", [&target] { target.interrupt(); }, [&target] { return target.health(); });
  DQLITE_TRY(health);
  if (invocation.wants_json()) {
    std::cout << "{\"healthy\": " << (is_healthy(*health) ? "true" : "false") << ", \"members\":\n"
              << json_array(*health) << "}\n";
  } else {
    std::cout << aligned_text(status_table(*health));
    print_warnings(*health);
  }
  return is_healthy(*health) ? Status::ok()
                             : Status::unexplained(Code::kRefused);  // the warnings have said why
}

}  // namespace dqlite::ctl
