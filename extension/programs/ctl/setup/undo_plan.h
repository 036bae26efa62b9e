// Decides how a machine returns to plain SQLite, or why it cannot. Pure.
//
// The record of the setup is removed last, so the same command completes an undo that was interrupted.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/setup/step_runner.h"

namespace dqlite::ctl {

// `names` are systemd's names for the `typed` units. `has_drop_in` is true if the first of them has the drop-in of a setup.
Result<Setup> setup_to_undo(const std::vector<std::string>& typed, const std::vector<std::string>& names,
                            const std::vector<Setup>& setups, bool has_drop_in);

struct UndoFacts {
  Setup setup{};                     // has no options if it was interrupted before its record was written
  std::vector<std::string> names{};  // of the units that the operator has given
  std::vector<Service> services{};   // without those that have been uninstalled
  InstalledFiles setup_files{};
  // These three are known only with a node.
  Status other_users{};  // see ServiceData::check_other_users
  bool has_cluster_data = false;
  bool is_node_started = false;
  std::optional<std::vector<MemberReport>> members{};  // the answer to `needs_members`
  bool lacks_files = false;                            // known after `removal`; see StepRunner
};

struct UndoPlan {
  // True if the caller must start the node, learn the members, and plan again. No other field is valid then.
  bool needs_members = false;
  bool keeps_setup = false;  // true if only further units leave it; all steps are then in `removal`
  bool is_member = false;
  bool has_other_members = false;
  bool restarts_service = false;

  // The steps, in their order. `check` changes nothing, and precedes the confirmation.
  Steps check{};
  Steps stop{};
  Steps leave{};
  Steps resume{};  // only if `leave` fails, which ends the undo
  Steps stop_node{};
  Steps removal{};
  Steps restart{};
};

Result<UndoPlan> plan_undo(const UndoFacts& facts);

}  // namespace dqlite::ctl
