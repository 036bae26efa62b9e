// The names and the contents of the files that a setup writes. Pure.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/service.h"

namespace dqlite::ctl {

inline constexpr const char* kUnitDirectory = "/etc/systemd/system";
inline constexpr const char* kSysctlDirectory = "/etc/sysctl.d";
inline constexpr const char* kDropInName = "zz-dqlite.conf";  // drop-ins apply in the order of their names
inline constexpr const char* kRecordSection = "X-Setup";      // systemd ignores sections that begin with X-

// All that is recorded about a setup.
struct Setup {
  std::string service;
  RunOptions options{};
  std::string first_machine{};  // see Token
  std::string
      kept_suffix{};  // of the databases that this machine had before it joined; empty on the first machine
  std::vector<std::string> further_units{};  // they use the service's database
  std::vector<std::string> layout{};         // see data_layout.h
  std::vector<std::string> ports{};          // on which the service listened before the setup
  bool shares_environment =
      false;  // true if the node needs the service's variables, as after a setup by hand

  // Returns the service, and then the further units.
  [[nodiscard]] std::vector<std::string> units() const;
  // Returns "dqlite-wiki.service" for "wiki.service".
  [[nodiscard]] std::string node_unit() const;
  [[nodiscard]] std::string node_unit_path() const;
  // See stop_order.h.
  [[nodiscard]] std::string order_unit() const;
  [[nodiscard]] std::string order_unit_path() const;
  [[nodiscard]] std::string key_path() const;
  [[nodiscard]] std::string sysctl_path() const;
  // Returns the paths of all files that a setup may write.
  [[nodiscard]] std::vector<std::string> file_paths() const;
  // Returns the place for the node of a database that is stored page by page.
  [[nodiscard]] std::string default_node_directory() const;
};

// Returns the setup that has this unit as its service, or as a further unit.
std::optional<Setup> setup_of_unit(const std::vector<Setup>& setups, const std::string& unit);
std::string drop_in_path(const std::string& unit);
// Returns the name of the transient unit which notes that `unit` was stopped with its node.
std::string stop_note_unit(const std::string& unit);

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

  [[nodiscard]] std::string ctl_path() const {
    return launcher.substr(0, launcher.rfind('/')) + "/dqlite-ctl";
  }
};

// Returns the settings with which a service in a sandbox can use a node in a directory of its own.
UnitSettings node_access_settings(const Setup& setup);
// Returns the settings that the node's unit shares with its trial.
UnitSettings node_settings(const Setup& setup, const Service& service, const Machine& machine);
std::string node_unit_text(const Setup& setup, const Service& service, const Machine& machine);
std::string order_unit_text(const Setup& setup, const Machine& machine);
// Returns the last section of the node's unit.
std::string record_text(const Setup& setup);
// Returns nothing if `text` is not a result of `node_unit_text`.
std::optional<Setup> setup_in(const std::string& text);

// Returns the words of a command of dqlite-run, without a program.
std::vector<std::string> launcher_words(const Machine& machine, const RunOptions& options);
std::string file_heading(const Setup& setup);
// Returns the part of a file that systemd reads, which precedes kRecordSection.
std::string without_record(const std::string& text);
std::string settings_text(const UnitSettings& settings);

std::string journal_command(const std::string& unit);

}  // namespace dqlite::ctl
