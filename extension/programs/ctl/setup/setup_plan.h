// Finds out what a setup should be, and checks and tries it. Nothing is changed, except that missing directories are created.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/data_layout.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/record/token.h"

namespace dqlite::ctl {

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

  Origin origin = Origin::kOwnData;
  std::optional<Setup> installed;
  Setup setup;
  std::vector<Service> services;  // in the order of Setup::units
  std::string key;
  bool begins_cluster = false;     // true if the other machines are yet to be set up
  bool switches_to_wal = false;    // true if the database's rollback journal is to be replaced
  std::vector<SetupFile> changes;  // in the order in which they are written
  CreatedDirectories directories;
  std::vector<std::string> warnings;
};

Status make_plan(const SetupRequest& request, const std::optional<Token>& token, SetupPlan& plan);

}  // namespace dqlite::ctl
