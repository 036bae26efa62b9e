// The command line of dqlite-run, and the advice for the mistakes that people make in it.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "codec/options/settings.h"
#include "extension/programs/common/users.h"
#include "extension/programs/files/tree/selection.h"
#include "extension/programs/run/single/single_options.h"
#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::launcher {

inline constexpr const char* kPagedNeeds =
    "--single, --files DIR with the file of --database in DIR, and --forward PORT:PROGRAM_PORT for each port; "
    "--files-exclude must not match that file, or its -wal or -journal file";

// The options with which `dqlite-ctl run` calls dqlite-run.
struct ToolOptions {
  bool needs_program = false;  // --tool-if-active
  std::optional<Credentials>
      user{};  // --tool-user; set if the service's launcher is root, but not its program
  std::optional<Credentials>
      files_user{};  // --tool-files-user; set if the tool is root, but not that launcher
};

struct Options {
  bool wants_help = false;
  bool wants_version = false;
  bool serves = false;               // --serve
  bool checks = false;               // --check
  bool judges_only_program = false;  // true if the exit status of --check ignores the database
  bool allows_unreplicated = false;  // --allow-unreplicated, or its variable
  bool is_paged = false;             // --paged
  bool suits_pages = false;          // true if the options have all of kPagedNeeds
  std::optional<SingleOptions> single;
  std::optional<files::Selection> files;
  std::vector<std::string> accepted_losses;  // the absolute paths of --accept-loss
  std::optional<UnitDescription> unit;       // --unit; `program` is its ExecStart=
  std::optional<ToolOptions> tool;           // --tool; `program` is the tool
  std::string if_active;                     // the locks of these two options, or empty
  std::string while_active;
  std::map<std::string, std::string> variables;  // to be set: DQLITE_LISTEN, db1:9001
  std::string database;                          // absolute; empty only with --check
  std::string
      node_directory;  // absolute and without links; empty unless the option or its variable names one
  std::vector<std::string> typed_options;  // the words before the program
  std::vector<std::string> program;        // with its arguments; empty: only the node runs
  std::vector<std::string> warnings;
  std::string advice_on_program;  // continues the error if the program cannot be run; may be empty

  [[nodiscard]] bool follows_run() const { return !if_active.empty() || !while_active.empty(); }
};

// Returns the directory that has the node unless --node-directory names another. The keys of --files are relative to it.
std::string database_directory_of(const Options& options);
std::string node_directory_of(const Options& options);
// True if those two differ. Such a node has only stores of --files.
bool has_separate_node(const Options& options);

// Reads `--name value` and `--name=value` up to `--` or the first word that is no option, which is the program.
Result<Options> read_options(const std::vector<std::string>& arguments, codec::Settings inherited);

}  // namespace dqlite::launcher
