// What a subcommand of dqlite-ctl is, and what it gets. Each subcommand is a thin call of SQL functions.
#pragma once

#include <array>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "extension/node/advice/advice.h"
#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/terminal/spool_file.h"

namespace dqlite::ctl {

struct Invocation {
  Target& target;
  const launcher::CommandLine& line;
  std::vector<std::string> arguments;  // the words after the subcommand's name

  [[nodiscard]] bool wants_json() const { return line.flags.contains("json"); }
  // Returns `otherwise` if the option was not given.
  [[nodiscard]] std::string option(const std::string& name, const std::string& otherwise = "") const {
    return line.values.contains(name) ? line.values.at(name) : otherwise;
  }
  // Prints the only row of `result` with `--json`, and otherwise `sentence`.
  void report(const Table& result, const std::string& sentence) const;
  // Prints all rows of `result` with `--json`, and otherwise `shown` and then `warnings`.
  void list(const Table& result, const Table& shown, const std::string& warnings = "") const;
  // Asks unless `--yes` was given.
  [[nodiscard]] Status confirm(const std::string& question) const;
};

struct Subcommand {
  enum class Node : uint8_t {
    kAny,         // `--database` or `--node`
    kLocal,       // `--database` only
    kLocalOrOwn,  // `--database` only; dqlite-ctl runs the node itself if no other process does
    kOptional,    // `--database` is needed only with some options
    kArchive,     // `--database` or `--archive`
  };

  std::string_view name;
  std::string_view arguments;  // as in the usage line; optional ones are in brackets
  size_t least_arguments = 0;
  size_t most_arguments = 0;
  Node node = Node::kAny;
  std::array<std::string_view, 6> options{};  // those that not all subcommands have
  std::string_view summary;
  std::string_view details;
  std::string (*more_details)() = nullptr;  // returns a paragraph that is not constant
  std::string_view example;
  std::string_view
      own_options{};  // the help for a subcommand that reads its command line itself, and has no `run`
  // A failure of kInvalid is wrong usage, for which the exit status is 2. For any other it is 1.
  Status (*run)(const Invocation& invocation) = nullptr;
};

// Succeeds if `is_confirmed` or the operator agrees. kInvalid: there is no terminal on which to ask.
Status confirm(bool is_confirmed, const std::string& question);

// Returns the path for a file that is to be created. `what` and `example` are for the message if `typed` is a directory.
Result<std::string> new_file_path(const std::string& typed, const std::string& what,
                                  const std::string& example);

// In the order of the help text.
std::span<const Subcommand> subcommands();

// status_command.cc
Status show_status(const Invocation& invocation);

// cluster_commands.cc
Status wait_until_ready(const Invocation& invocation);
Status transfer_leadership(const Invocation& invocation);
Status switch_over(const Invocation& invocation);
Status forget_service(const Invocation& invocation);
Status remove_member(const Invocation& invocation);
Status set_role(const Invocation& invocation);
Status found_cluster(const Invocation& invocation);
Status recover_cluster(const Invocation& invocation);

// Says whether a copy may lack committed transactions.
enum class Staleness : uint8_t { kRefused, kAllowed };

// archive_commands.cc
Status run_archive(const Invocation& invocation);
Status show_history(const Invocation& invocation);
Status restore_moment(const Invocation& invocation);
// Returns the result of dqlite_restore() in the column `json`.
Result<Table> write_past_state(Target& target, const std::string& moment, const std::string& path,
                               Staleness staleness);

// backup_commands.cc
uint64_t size_of_file(const std::string& path);  // 0 if there is no such file
Table file_result(const std::string& path);
Status back_up(const Invocation& invocation);
Staleness staleness_of(const Invocation& invocation);
// Makes the copies of a local database that is opened later follow `staleness`.
void choose_reads(Target& target, Staleness staleness);
// With a `spool`, the backup is written to that file, and `path` only describes it in messages.
Status write_backup(Target& target, const std::string& path, Staleness staleness,
                    const SpoolFile* spool = nullptr);
// restore_command.cc
Status restore(const Invocation& invocation);

// data_commands.cc
Status list_databases(const Invocation& invocation);
Status checkpoint(const Invocation& invocation);
Status drop_database(const Invocation& invocation);
Status verify(const Invocation& invocation);
Status create_key(const Invocation& invocation);

// files_command.cc
Status run_files(const Invocation& invocation);
// Writes the local database that the store `store_name` has page by page to the new file `path`.
Status extract_database(const Invocation& invocation, const std::string& store_name, const std::string& path);

// import_command.cc
Status import_files(const Invocation& invocation);
// Says on standard error which selected files a local node does not replicate.
void warn_of_unreplicated(Target& target);

// sql_command.cc
Status run_sql(const Invocation& invocation);

// Returns the context for a command that names this program and the node as the operator has named them.
extension::CommandContext own_context(const Invocation& invocation);

}  // namespace dqlite::ctl
