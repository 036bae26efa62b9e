// Decides what a setup does, or why it is refused. Pure.
//
//   inspect (setup_inspection.h)  <->  plan_setup  ->  plan_steps  ->  run (step_runner.h)
//
// Most facts depend on earlier decisions, and some cost a trial or a question to the operator. So a plan that lacks facts is only a
// `question`: the caller learns those facts, and plans again. A fact never changes once it is known.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/data_layout.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/record/token.h"
#include "extension/programs/ctl/setup/setup_choices.h"
#include "extension/programs/ctl/setup/step_runner.h"
#include "extension/programs/ctl/setup/takeover.h"
#include "extension/programs/ctl/setup/trial.h"

namespace dqlite::ctl {

// In the order in which they are asked. Only the two for directories change the machine.
enum class SetupQuestion : uint8_t {
  kSetups,
  kUnits,
  kOwnLauncher,
  kDatabase,
  kProgram,
  kNode,
  kDataDirectory,  // first creates the directories of the token's layout
  kChoice,
  kMachines,
  kFiles,
  kRefusedDatabases,
  kNodeDirectory,  // creates it, and has no facts
  kTrials,
  kHealth,
};

// Each group of facts answers the question above it.
struct SetupFacts {
  std::optional<Token> token{};
  std::set<SetupQuestion> answered{};

  // kSetups
  std::vector<Result<Service>> named_units{};  // for each unit of the request
  std::vector<Setup> setups{};
  std::optional<Setup> setup_of_database{};
  std::vector<LocalProcess> processes{};
  Result<std::string> new_key = std::string();  // see new_key_text
  bool can_ask = false;

  // kUnits
  std::vector<Service> services{};  // in the order of Setup::units
  InstalledFiles setup_files{};

  // kOwnLauncher
  OwnLauncher own_launcher{};

  // kDatabase
  std::string directory{};  // without symbolic links
  bool has_database = false;
  bool has_node_beside_database = false;
  Result<std::string> default_node_directory = std::string();

  // kProgram
  std::string why_unreachable{};  // empty if the library can reach the service's program

  // kNode
  Status node_move{};  // fails if the node is still in its former directory
  bool has_node = false;
  bool has_cluster_data = false;
  std::string nearest_node{};  // the directory of the node that would open the database; may be empty
  std::optional<Account> layout_account{};
  Result<Account> own_account = Account();

  // kDataDirectory
  bool has_directory = false;
  Status other_users{};                    // see ServiceData::check_other_users
  std::vector<std::string> other_names{};  // the unreplicated names before the operator's choices

  // kChoice, which is asked once for each option
  std::map<std::string, RunOptions> choices{};

  // kMachines
  std::string running_machine{};  // these two are addresses of --join, or empty
  std::string own_machine{};
  bool cluster_has_database = false;  // known only if this machine has printed the token

  // kFiles
  std::string launcher{};
  Layout layout{};
  std::vector<std::string> unreplicated_names{};
  std::vector<std::string> missing_files{};
  std::string free_suffix{};
  std::string inotify_limits{};
  bool has_unreplicated_database = false;
  bool has_rollback_journal = false;
  bool is_without_port = false;  // see ServiceReport
  bool is_node_running = false;  // true if its unit is enabled and started

  // kRefusedDatabases, kTrials and kHealth
  std::vector<std::string> refused_databases{};
  std::vector<std::string> trial_warnings{};
  launcher::HealthResult health{};
  std::vector<std::string> ports_during_health_check{};
};

struct SetupPlan {
  // Where the data of this machine's node comes from.
  enum class Origin : uint8_t { kOwnData, kArchive, kToken, kNodeSetUpByHand, kEarlierSetup };

  [[nodiscard]] bool is_first_machine() const {
    return origin == Origin::kOwnData || origin == Origin::kArchive;
  }
  // True if the databases that the service has created on this machine are renamed.
  [[nodiscard]] bool replaces_databases() const {
    return origin == Origin::kArchive || origin == Origin::kToken;
  }

  std::optional<SetupQuestion> question;        // if set, the other fields have only the decisions before it
  Choice choice;                                // for kChoice
  NodeStart node_start = NodeStart::kAsBefore;  // these two are for kTrials
  bool has_new_files = false;

  Origin origin = Origin::kOwnData;
  std::optional<Setup> installed;
  Setup setup;
  Machine machine;
  std::string key;
  bool begins_cluster = false;     // true if the other machines are yet to be set up
  bool switches_to_wal = false;    // true if the database's rollback journal is to be replaced
  std::vector<SetupFile> changes;  // in the order in which they are written
  std::vector<std::string> warnings;
};

// A refusal has its cause and its remedy.
Result<SetupPlan> plan_setup(const SetupRequest& request, const SetupFacts& facts);

// All are empty if the machine is set up already.
struct SetupSteps {
  std::vector<Service> stopped{};
  Steps change{};
  Steps start{};
  Steps finish{};  // these follow the final check, even if that fails
};

// setup_steps.cc. `plan` has no question.
SetupSteps plan_steps(const SetupPlan& plan, const SetupFacts& facts);

}  // namespace dqlite::ctl
