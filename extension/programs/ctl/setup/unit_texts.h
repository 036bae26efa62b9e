// The names and the contents of the files that a setup writes. Pure.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/service.h"

namespace dqlite::ctl {

inline constexpr const char* kUnitDirectory = "/etc/systemd/system";
inline constexpr const char* kDropInName = "zz-dqlite.conf";  // drop-ins apply in the order of their names

// All that is recorded about a setup.
struct Setup {
  std::string service;
  RunOptions options{};
  std::string first_machine{};  // see Token
  std::string
      kept_suffix{};  // of the databases that this machine had before it joined; empty on the first machine

  // Returns "dqlite-wiki.service" for "wiki.service".
  [[nodiscard]] std::string node_unit() const;
  [[nodiscard]] std::string node_unit_path() const;
  [[nodiscard]] std::string drop_in_path() const;
  [[nodiscard]] std::string key_path() const;
};

// The account under which the node runs.
struct Account {
  std::string user;
  std::string group;  // empty for the user's own
  uid_t uid = 0;
};

// What the units depend on, besides the setup and the service.
struct Machine {
  std::string launcher;   // the path of dqlite-run
  std::string directory;  // of the node, without symbolic links
  Account account;
};

// Returns the settings that the node's unit shares with its trial.
UnitSettings node_settings(const Service& service, const Machine& machine);
std::string node_unit_text(const Setup& setup, const Service& service, const Machine& machine);
std::string drop_in_text(const Setup& setup, const Service& service, const Machine& machine);
// Returns nothing if `text` is not a result of `node_unit_text`.
std::optional<Setup> setup_in(const std::string& text);

// Returns the words of a command of dqlite-run, without a program.
std::vector<std::string> launcher_words(const Machine& machine, const RunOptions& options);
std::string settings_text(const UnitSettings& settings);

}  // namespace dqlite::ctl
