// Examines the real units of a setup, for the end of `setup` and for `status`. Calls block, and change nothing unless they say so.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

struct ServiceProblem {
  std::string text;  // with its remedy
  bool is_failure = true;
};

struct ServiceReport {
  std::vector<ServiceProblem> problems;
  std::vector<std::string> confirmed;  // sentences about what works
  std::vector<std::string> unchecked;  // sentences about what cannot be known now
  bool is_starting = false;            // true if a unit or one of its ports is expected soon
  bool is_without_port = false;  // true if the service has run for a while, and has none of its former ports

  [[nodiscard]] bool has_failure() const;
};

// The processes are examined only by root.
ServiceReport check_units(const Setup& setup);
// Returns a warning if a unit has changed since the setup, and otherwise an empty text.
std::string changed_units_warning(const Setup& setup);
// Stores that warning for the node, or removes it.
void store_setup_warning(const Setup& setup, const std::string& warning);

// Returns the remedy for a program that has the database open without the library. `directory` is the database's. Pure.
std::string remedy_for_unreachable(const std::string& directory);
// Returns the beginning of a command that runs a tool on the database.
std::string tool_command(const Setup& setup);

}  // namespace dqlite::ctl
