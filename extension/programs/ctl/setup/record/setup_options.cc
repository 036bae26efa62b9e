#include "extension/programs/ctl/setup/record/setup_options.h"

#include <algorithm>
#include <functional>

#include "codec/base/io/trusted_path.h"
#include "codec/base/net/address.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/utf8.h"
#include "codec/cluster_lock.h"
#include "codec/options/parameter_values.h"
#include "codec/options/path_values.h"
#include "codec/options/similar_names.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/common/own_address.h"
#include "extension/programs/common/parameter_options.h"
#include "extension/programs/ctl/setup/record/token.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::ctl {
namespace {

using launcher::option_text;

constexpr std::string_view kSetupFlags[] = {"undo",    "token",        "yes",         "json",
                                            "compare", "keep_journal", "print_token", "follow_node"};
constexpr std::string_view kRunFlags[] = {"serve", "single", "subdirectories", "import",
                                          "allow_unreplicated"};
// Each process needs these options to find its databases, besides the parameters of its connections.
constexpr std::string_view kDatabaseOptions[] = {"database", "subdirectories", "node_directory",
                                                 "allow_unreplicated"};

bool is_one_of(const std::string& name, const auto& names) {
  return std::ranges::contains(names, name);
}

bool has_scope(const std::string& name, parameter::Scope scope) {
  const parameter::Declaration* declared = parameter::find(name);
  return declared != nullptr && declared->scope == scope;
}

// Returns the value that makes the node forget a parameter. Unset if it is enough to omit the parameter.
std::optional<std::string> value_to_unset(const std::string& name) {
  const parameter::Declaration* declared = parameter::find(name);
  if (declared == nullptr || !declared->is_remembered()) return std::nullopt;
  if (declared->may_be_empty) return "";

  std::string default_value = codec::default_text(*declared);
  if (!default_value.empty()) return default_value;
  if (declared->is_number())
    return std::to_string(declared->highest);  // without a default, there is no limit
  return std::nullopt;
}

bool belongs_to_single(const std::string& name) {
  return is_one_of(name, launcher::kSingleOptionNames) || is_one_of(name, launcher::kSingleFlagNames);
}

launcher::CommandSyntax setup_syntax() {
  launcher::CommandSyntax syntax{.flags = {},
                                 .options = {"database", "node_directory", "unset"},
                                 .repeatable = {std::begin(launcher::kRepeatableOptionNames),
                                                std::end(launcher::kRepeatableOptionNames)}};
  syntax.repeatable.emplace_back("unset");
  std::ranges::copy(kSetupFlags, std::back_inserter(syntax.flags));
  std::ranges::copy(kRunFlags, std::back_inserter(syntax.flags));
  std::ranges::copy(launcher::kSingleFlagNames, std::back_inserter(syntax.flags));
  launcher::add_parameter_names(syntax.options);
  std::ranges::copy(launcher::kSingleOptionNames, std::back_inserter(syntax.options));

  std::vector<std::string> names;
  for (const auto& list : {syntax.flags, syntax.options}) {
    for (const std::string_view name : list) names.push_back(option_text(name));
  }
  syntax.advise = [names](const std::string& typed) {
    const std::string meant = codec::nearest_name(typed, names);
    return meant.empty() ? "see 'dqlite-ctl setup --help'" : "did you mean " + meant + "?";
  };
  return syntax;
}

// The units do not run in the operator's working directory.
Result<std::string> with_absolute_path(const std::string& name, const std::string& value) {
  if (name == "database") {
    DQLITE_TRY_VALUE(const std::string path, codec::absolute_database_path(value));
    DQLITE_TRY(base::check_links(path));

    std::error_code ignored;
    const bool lacks_slash = !path.ends_with('/') && std::filesystem::is_directory(path, ignored);
    return codec::normal_path(path) + (lacks_slash ? "/" : "");
  }

  if (name == "node_directory") return launcher::node_directory_path(value);

  Result<std::string> path = value;
  if (const parameter::Declaration* declared = parameter::find(name))
    path = codec::with_absolute_path(*declared, value);
  if (name == "files" || name == "accept_loss") path = codec::normal_path(codec::with_home(value));
  if (path.is_ok() && path->empty()) return std::string("off");
  return path;
}

Status add_run_option(const std::string& name, const std::string& typed, RunOptions& options) {
  const std::string invalid = "invalid " + option_text(name);
  if (name == "may_host")
    return {Code::kInvalid, invalid + ": the node gets a unit of its own; omit the option"};
  if (typed.empty()) return {Code::kInvalid, invalid + ": the value is empty"};
  DQLITE_TRY(launcher::check_parameter_option(name, typed));

  const bool may_be_off = name == "files" || name == "forward";
  if (may_be_off && typed == launcher::kOffValue) {
    options.add(name, typed);
    return Status::ok();
  }

  const bool is_switch = codec::is_switch_word(codec::lower_case(typed));
  if (may_be_off && is_switch)
    return {Code::kInvalid,
            formatted("{} '{}'; to do without it, write {} off", invalid, typed, option_text(name))};
  const bool takes_switch = name == "single" || name == "files_exclude" || name == "forward_as_remote";
  if (belongs_to_single(name) && !takes_switch && is_switch)
    return {Code::kInvalid, formatted("{} '{}'; to remove the option, write --unset {}", invalid, typed,
                                      option_text(name).substr(2))};

  const Result<std::string> value = with_absolute_path(name, typed);
  if (!value.is_ok() && name == "node_directory") return value.status();
  if (!value.is_ok()) return {Code::kInvalid, value.status().in(invalid).message()};
  if (base::one_line(*value) != *value)
    return {Code::kInvalid, invalid + ": a unit cannot contain control characters or invalid UTF-8"};

  options.add(name, *value);
  return Status::ok();
}

// A timer stands for the service of its name.
Result<std::string> unit_named(const std::string& word) {
  constexpr std::string_view kUnitCharacters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789:_.-@\\";
  std::string name = codec::clean_value(word);
  if (name.empty() || name.find_first_not_of(kUnitCharacters) != std::string::npos ||
      name.find_first_not_of("0123456789.:") == std::string::npos) {
    return Status(
        Code::kInvalid,
        "'" + name +
            "' is not the name of a unit; expected a name such as wiki.service, and write lists with commas only");
  }

  if (name.ends_with(".timer")) name.erase(name.rfind('.'));
  return name.ends_with(".service") ? name : name + ".service";
}

Status add_unset_names(const std::string& list, SetupRequest& request) {
  const launcher::CommandSyntax syntax = setup_syntax();
  for (std::string name : base::parts_of(list, ", ")) {
    name.erase(0, name.find_first_not_of('-'));
    std::ranges::replace(name, '-', '_');
    const bool is_known = is_one_of(name, syntax.options) || is_one_of(name, syntax.flags);
    if (!is_known || is_one_of(name, kSetupFlags))
      return {Code::kInvalid, "invalid --unset: there is no option " + option_text(name) + "; " +
                                  syntax.advise(option_text(name))};
    if (request.options.has(name))
      return {Code::kInvalid, option_text(name) + " is both given and unset; omit one of them"};
    request.unset.push_back(name);
  }
  return Status::ok();
}

// Returns an empty text if the option can be removed.
std::string obstacle_to_unset(const std::string& name, const RunOptions& options) {
  const std::string undo = "run 'dqlite-ctl setup --undo' on every machine, and set the service up again";
  if (name == "join") return "to take this machine out of its cluster, run 'dqlite-ctl setup --undo'";
  if (name == "tls") return "give the path of another key, or --tls off";
  if (name == "role")
    return "a replica keeps its role; run 'dqlite-ctl setup --undo' here, and join again with the token";
  if (name == "database" || name == "subdirectories") return "it selects the databases; " + undo;

  const bool needs_option = name == "paged" || name == "single" || name == "files" || name == "forward";
  return needs_option && options.has("paged") ? "the database is stored page by page; " + undo : "";
}

Status check_combination(const SetupRequest& request) {
  if (request.undoes &&
      (request.reads_token || request.prints_token || !request.options.empty() || !request.unset.empty()))
    return {Code::kInvalid, "--undo takes no other option but --yes"};

  RunOptions::Words own_names{"listen", "http"};
  for (const std::string name : {"files", "forward"}) {
    const RunOptions::Words values = request.options.values(name);
    if (!std::ranges::contains(values, launcher::kOffValue)) continue;
    if (values.size() > 1)
      return {Code::kInvalid, option_text(name) + " off cannot be combined with another " +
                                  option_text(name) + "; omit one of them"};

    own_names.push_back(name);  // the token of an earlier version may lack this choice
  }

  if (!request.reads_token) return Status::ok();
  const RunOptions::Words shared = request.options.without(own_names).shared().words();
  if (shared.empty()) return Status::ok();
  return {Code::kInvalid,
          shared.front().substr(0, shared.front().find('=')) +
              " cannot be combined with --token, which has the options of all machines; omit it"};
}

}  // namespace

template <typename Predicate>
RunOptions RunOptions::selected(const Predicate& is_selected) const {
  RunOptions part;
  for (const auto& [name, value] : values_) {
    if (is_selected(name)) part.add(name, value);
  }
  return part;
}

void RunOptions::add_word(const std::string& word) {
  const size_t equals = std::min(word.find('='), word.size());
  std::string name = word.substr(0, equals);
  name.erase(0, name.find_first_not_of('-'));
  std::ranges::replace(name, '-', '_');
  add(name, word.substr(std::min(equals + 1, word.size())));
}

bool RunOptions::is_on(const std::string& name) const {
  return has(name) && value(name) != launcher::kOffValue;
}

std::string RunOptions::value(const std::string& name) const {
  const auto found = values_.find(name);
  return found == values_.end() ? "" : found->second;
}

RunOptions::Words RunOptions::values(const std::string& name) const {
  Words all;
  for (auto [each, end] = values_.equal_range(name); each != end; ++each) all.push_back(each->second);
  return all;
}

RunOptions RunOptions::without(const Words& names) const {
  return selected([&](const std::string& name) { return !is_one_of(name, names); });
}

RunOptions RunOptions::with(const RunOptions& others) const {
  RunOptions all = selected([&](const std::string& name) { return !others.has(name); });
  all.values_.insert(others.values_.begin(), others.values_.end());
  return all;
}

RunOptions RunOptions::for_node() const {
  return without_single().without({"allow_unreplicated"});
}

RunOptions RunOptions::for_connections() const {
  return selected([](const std::string& name) {
    return is_one_of(name, kDatabaseOptions) || has_scope(name, parameter::Scope::kConnection);
  });
}

RunOptions RunOptions::for_single() const {
  return selected(belongs_to_single);
}

RunOptions RunOptions::without_single() const {
  return selected(std::not_fn(belongs_to_single));
}

RunOptions RunOptions::for_commands_without_lock() const {
  if (!has("single")) return selected([](const std::string& name) { return name == "accept_loss"; });

  RunOptions options;
  options.add("accept_loss", codec::without_links(value("database")).parent_path());
  return options;
}

// An address without a host suits every machine.
RunOptions RunOptions::shared() const {
  return selected([this](const std::string& name) {
    const bool is_address = name == "listen" || name == "http";
    if (is_address && (value(name).starts_with(':') || codec::is_switch_word(value(name)))) return true;
    return name != "node_directory" && !has_scope(name, parameter::Scope::kMember);
  });
}

RunOptions RunOptions::local() const {
  return selected([others = shared()](const std::string& name) { return !others.has(name); });
}

RunOptions::Words RunOptions::erased() const {
  Words names;
  for (const auto& [name, value] : values_) {
    if (value.empty() && value_to_unset(name) == "") names.push_back(name);
  }
  return names;
}

std::vector<base::Address> RunOptions::machines() const {
  std::vector<base::Address> addresses;
  for (const std::string& item : base::parts_of(value("join"), ", "))
    addresses.push_back(launcher::host_with_port(item, base::kDefaultPort));
  return addresses;
}

std::vector<launcher::ForwardRule> RunOptions::forward_rules() const {
  std::vector<launcher::ForwardRule> rules;
  for (const std::string& typed : values("forward")) {
    if (const auto rule = launcher::parse_forward_rule(typed)) rules.push_back(*rule);
  }
  return rules;
}

std::string RunOptions::lock_name() const {
  return value("single").empty() ? codec::kDefaultLockName : value("single");
}

RunOptions::Words RunOptions::words() const {
  Words words;
  for (const auto& [name, value] : values_)
    words.push_back(option_text(name) + (value.empty() ? "" : "=" + value));
  return words;
}

std::string machine_options_help() {
  std::string names;
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (declared->scope == parameter::Scope::kMember) base::append_item(names, option_text(declared->name));
  }
  return "These options are not in the token, and may be added to --token; --listen and --http only with a host:\n  " +
         names + ", --node-directory";
}

Result<launcher::CommandLine> read_launcher_line(const RunOptions::Words& arguments) {
  launcher::CommandSyntax syntax = setup_syntax();
  syntax.stops_at_first_word = true;
  return launcher::read_command_line(arguments, syntax);
}

Result<SetupRequest> read_setup_request(const RunOptions::Words& arguments) {
  if (std::ranges::any_of(arguments, contains_token)) {
    return Status(
        Code::kInvalid,
        "the token must not be an argument, because other users can see those; run 'dqlite-ctl setup --token', "
        "which reads it from the terminal or from standard input");
  }

  DQLITE_TRY_VALUE(const launcher::CommandLine line, launcher::read_command_line(arguments, setup_syntax()));
  if (line.wants_help || line.wants_version) return SetupRequest{.wants_help = true};

  SetupRequest request;
  for (const std::string& word : line.words) {
    DQLITE_TRY_VALUE(request.units.emplace_back(), unit_named(word));
  }
  request.compares = line.flags.contains("compare");
  request.follows_node = line.flags.contains("follow_node");
  request.undoes = line.flags.contains("undo");
  request.reads_token = line.flags.contains("token");
  request.prints_token = line.flags.contains("print_token");
  request.wants_json = line.flags.contains("json");
  request.is_confirmed = line.flags.contains("yes");
  request.keeps_journal = line.flags.contains("keep_journal");

  // Every setup has a separate node, which imports the selected files.
  for (const std::string& flag : line.flags) {
    if (!is_one_of(flag, kSetupFlags) && flag != "serve" && flag != "import") request.options.add(flag);
  }
  for (const auto& [name, first] : line.values) {
    if (name == "unset") continue;
    for (const std::string& value : line.lists.contains(name) ? line.lists.at(name) : std::vector{first})
      DQLITE_TRY(add_run_option(name, value, request.options));
  }
  if (line.lists.contains("unset")) {
    for (const std::string& list : line.lists.at("unset")) DQLITE_TRY(add_unset_names(list, request));
  }
  DQLITE_TRY(check_combination(request));
  return request;
}

Result<RunOptions> without_unset(RunOptions options, const std::vector<std::string>& names) {
  const std::map<std::string, RunOptions::Words> dependents{
      {"files", {"files_exclude", "accept_loss"}},
      {"forward", {"forward_to", "forward_as_remote"}},
      {"health_check", {"health_timeout", "health_start_period"}},
      {"archive", {"restore", "restore_from"}}};
  for (const std::string& name : names) {
    if (const std::string obstacle = obstacle_to_unset(name, options); !obstacle.empty())
      return Status(Code::kRefused, "cannot remove " + option_text(name) + ": " + obstacle);

    options = options.without({name});
    if (name == "single") options = options.without_single();
    if (dependents.contains(name)) options = options.without(dependents.at(name));
    if (const std::optional<std::string> value = value_to_unset(name)) options.add(name, *value);
  }
  return options;
}

Result<RunOptions> with_changes(RunOptions options, const RunOptions& changes) {
  for (const std::string name : {"files", "forward"}) {
    if (!changes.has(name) || changes.is_on(name)) continue;
    DQLITE_TRY_VALUE(options, without_unset(options, {name}));
  }

  // --forward-to belongs to the form with one port, which the new value may replace.
  const bool has_two_ports = std::ranges::any_of(changes.forward_rules(), &launcher::ForwardRule::is_mapped);
  if (has_two_ports) options = options.without({"forward_to"});
  return options.with(changes);
}

Result<RunOptions> complete_options(RunOptions options) {
  if (!options.has("database"))
    return Status(
        Code::kInvalid,
        "no database was specified; give the service's file, as in --database /var/lib/wiki/wiki.db");

  const std::vector<base::Address> machines = options.machines();
  if (machines.empty() && (options.has("listen") || !options.has("archive"))) {
    return Status(
        Code::kInvalid,
        "no machines were specified; list all of them, as in --join 10.0.0.1,10.0.0.2,10.0.0.3, or give only "
        "--archive for a single machine");
  }
  if (machines.empty() || options.has("listen")) return options;

  const uint16_t port = machines.front().port;
  if (std::ranges::count(machines, port, &base::Address::port) != std::ssize(machines))
    return Status(Code::kInvalid,
                  "the addresses in --join have different ports; add --listen with this machine's address");

  options.add("listen", ":" + std::to_string(port));
  return options;
}

}  // namespace dqlite::ctl
