// The command line of `dqlite-ctl setup`, and which of its options go to the node, to the service and into the token.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/common/forward_route.h"

namespace dqlite::ctl {

// Options of dqlite-run, in a canonical order.
class RunOptions {
 public:
  using Words = std::vector<std::string>;

  // A flag has an empty value.
  void add(const std::string& name, const std::string& value = "") { values_.emplace(name, value); }
  // Adds one of the results of `words`.
  void add_word(const std::string& word);
  [[nodiscard]] bool empty() const { return values_.empty(); }
  [[nodiscard]] bool has(const std::string& name) const { return values_.contains(name); }
  // True if --files or --forward is given, and is not `off`.
  [[nodiscard]] bool is_on(const std::string& name) const;
  // Returns the directories of --files.
  [[nodiscard]] Words file_directories() const { return is_on("files") ? values("files") : Words(); }
  // Returns an empty text if the option is missing.
  [[nodiscard]] std::string value(const std::string& name) const;
  // Returns all values of a repeatable option.
  [[nodiscard]] Words values(const std::string& name) const;
  [[nodiscard]] RunOptions without(const Words& names) const;
  // Returns these options, of which `others` replace those of the same name.
  [[nodiscard]] RunOptions with(const RunOptions& others) const;

  // The parts of the options.
  [[nodiscard]] RunOptions for_node() const;
  [[nodiscard]] RunOptions for_connections() const;
  [[nodiscard]] RunOptions for_single() const;
  [[nodiscard]] RunOptions without_single() const;
  // Returns the --accept-loss for a command that takes no lock. Under --single, it covers all databases.
  [[nodiscard]] RunOptions for_commands_without_lock() const;
  // Returns those that must not differ between the machines.
  [[nodiscard]] RunOptions shared() const;
  [[nodiscard]] RunOptions local() const;

  // Returns the parameters without a value, which makes the node forget the one that it remembers.
  [[nodiscard]] Words erased() const;
  // True if the setup has to provide the cluster key.
  [[nodiscard]] bool needs_key() const { return has("join") && !has("tls"); }
  // Returns the addresses in `join`, each with a port.
  [[nodiscard]] std::vector<base::Address> machines() const;
  // Returns the values of `forward` that are valid.
  [[nodiscard]] std::vector<launcher::ForwardRule> forward_rules() const;
  [[nodiscard]] std::string lock_name() const;
  // Returns a word such as "--join=a,b,c" for each option.
  [[nodiscard]] Words words() const;

 private:
  template <typename Predicate>
  RunOptions selected(const Predicate& is_selected) const;

  std::multimap<std::string, std::string> values_;
};

struct SetupRequest {
  std::vector<std::string> units{};  // each with ".service"
  RunOptions options{};              // paths are absolute
  std::vector<std::string> unset{};  // the names of options
  bool wants_help = false;
  bool wants_json = false;
  bool undoes = false;
  bool compares = false;
  bool follows_node = false;
  bool reads_token = false;
  bool prints_token = false;
  bool is_confirmed = false;
  bool keeps_journal = false;
};

// Returns the paragraph of --help that lists the options which are not in the token.
std::string machine_options_help();
// Reads the words after "setup". Returns kInvalid for wrong usage.
Result<SetupRequest> read_setup_request(const RunOptions::Words& arguments);
// Reads the arguments of a running dqlite-run. Fails for the options that only a drop-in, a check or a tool has.
Result<launcher::CommandLine> read_launcher_line(const RunOptions::Words& arguments);
// Returns the options without these, and without those that depend on them. A parameter that the node stores gets its default instead.
Result<RunOptions> without_unset(RunOptions options, const std::vector<std::string>& names);
// Returns the options with `changes`. The value `off` also removes the options that depend on --files or --forward.
Result<RunOptions> with_changes(RunOptions options, const RunOptions& changes);
// Checks that the options describe a setup, and adds the default of `listen`.
Result<RunOptions> complete_options(RunOptions options);

}  // namespace dqlite::ctl
