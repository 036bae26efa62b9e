// Reads the options and variables that say on which node, database or archive a subcommand works.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "codec/options/settings.h"
#include "extension/programs/common/command_line.h"

namespace dqlite::ctl {

struct Location {
  std::filesystem::path directory{};     // of a node on this machine; empty for a remote node
  std::vector<std::string> addresses{};  // of remote nodes; the one that has answered is the first
  std::string key{};                     // path of the key for a remote node; empty for plain text
  bool is_tls_off = false;               // true if the user has chosen plain text
  std::string database{};                // its name on the node; empty if none was given
  std::string archive{};                 // to be read if there is no `directory`, or if its node does not run
  // The directory to which `database` and the keys of --files are relative, if the node is not in that directory.
  std::filesystem::path separate_database_directory{};

  // Returns the directory to which the keys of --files are relative.
  [[nodiscard]] const std::filesystem::path& database_directory() const {
    return separate_database_directory.empty() ? directory : separate_database_directory;
  }
  [[nodiscard]] bool is_local() const { return !directory.empty(); }
  // Returns the options that choose this node, and `name` on it unless that is empty, as a shell takes them.
  [[nodiscard]] std::string options(const std::string& name = "") const;
};

// Reads `--database`, `--node-directory`, `--node` and `--tls`, or else their variables, or else this machine's setup.
// Returns kInvalid if they name no node.
Result<Location> read_location(const launcher::CommandLine& line, const codec::Settings& variables);
// As `read_location`, for a subcommand that takes `--archive` and not `--node`.
Result<Location> read_archive_location(const launcher::CommandLine& line, const codec::Settings& variables);

// True if `word` begins with HOST:PORT or with an IPv4 address.
bool looks_like_address(const std::string& word);
// Returns the error for a directory without a node, with the directory that may have been meant.
Status no_node_in(const Location& location);

}  // namespace dqlite::ctl
