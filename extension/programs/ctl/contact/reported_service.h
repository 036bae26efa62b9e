// What the cluster says about the program of each lock, from the table dqlite_single. The node decides (extension/node/health/failover.h),
// and `wait` and `setup` only show its answer. Calls block for one request.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/contact/target.h"

namespace dqlite::ctl {

// A text is empty if its column is NULL.
struct ReportedService {
  std::string name;
  std::string state{};  // the column `service`
  std::string problem{};
  std::string address{};  // of the holder
  std::string epoch{};    // differs for each run
  bool is_running = false;
  bool is_from_leader = false;

  [[nodiscard]] bool serves() const { return is_from_leader && state == "serving"; }
  // True for a job, and for a program whose launcher has none of --forward, --health-check and --unit.
  [[nodiscard]] bool is_unchecked() const { return is_from_leader && state.empty(); }
  // Returns a sentence with the name, the state and any problem.
  [[nodiscard]] std::string description() const;
};

// Returns one for each lock, including those of jobs.
Result<std::vector<ReportedService>> reported_services(Target& target);

}  // namespace dqlite::ctl
