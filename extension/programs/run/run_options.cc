#include "extension/programs/run/run_options.h"

#include <algorithm>
#include <cstring>
#include <filesystem>

#include "codec/base/io/database_path.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/options/parameter_values.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "extension/archive/settings/settings.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/common/parameter_options.h"
#include "extension/programs/files/tree/pattern_advice.h"

namespace dqlite::launcher {
namespace {

using Words = std::vector<std::string>;

// --- mistakes in the order of the words ---

// Returns the name of the option that `word` is, or is without its hyphens: `join` for `--join=db1` and `join=db1`.
std::string option_name_in(const std::string& word, const CommandSyntax& syntax) {
  const size_t begin = std::min(word.find_first_not_of('-'), word.size());
  std::string name = codec::lower_case(word.substr(begin, word.find('=') - begin));
  if (name.starts_with("dqlite_")) name.erase(0, name.find('_') + 1);
  std::ranges::replace(name, '-', '_');
  const bool is_known =
      std::ranges::contains(syntax.options, name) || std::ranges::contains(syntax.flags, name);
  return is_known ? name : "";
}

// Returns an empty text if no option is similar.
std::string advice_on_option(const std::string& typed, const CommandSyntax& syntax) {
  Words names(syntax.options.begin(), syntax.options.end());
  names.insert(names.end(), syntax.flags.begin(), syntax.flags.end());
  std::string name = codec::lower_case(typed.substr(std::min(typed.find_first_not_of('-'), typed.size())));
  std::ranges::replace(name, '-', '_');
  if (name == "db" || name == "d") name = "database";

  const std::string meant = codec::nearest_name(name, names);
  return meant.empty() ? "" : "did you mean " + option_text(meant) + "?";
}

// `before` are the words in front of the program.
std::string advice_on_program(const Words& before, const Words& program, const CommandSyntax& syntax) {
  const std::string& word = program[0];
  if (word.contains(' '))
    return "; give the program and each argument as separate words, or use: -- sh -c " +
           base::shell_word(word);
  if (const std::string name = option_name_in(word, syntax); !name.empty()) {
    const size_t equals = word.find('=');
    return "; if it is an option, write " + option_text(name) +
           (equals == std::string::npos ? "" : " " + base::shell_word(word.substr(equals + 1))) +
           " before --";
  }
  if (before.empty() || before.back() == "--") return "";
  const bool is_joined = before.back().starts_with("--");
  const std::string option = is_joined || before.size() < 2 ? before.back() : before[before.size() - 2];
  const std::string name = option_name_in(option, syntax);
  const bool is_cut_off = std::ranges::contains(program, "--");
  if (name == "join" &&
      (is_cut_off || before.back().ends_with(',') || word.find_first_of(",:.") != word.npos))
    return "; if it is an address, write the list without spaces, as in: --join db1,db2,db3";
  if (name == "listen" && word.find_first_not_of(":0123456789") == word.npos)
    return "; if it is a port, write --listen HOST:PORT without spaces";
  if (!is_cut_off && !name.empty() && !is_joined && word.find('/') == word.npos)
    return formatted("; '{}' is taken as the value of {}, so put -- before the program if that is wrong",
                     before.back(), option);
  if (!is_cut_off) return "";
  return "; it is taken as the program because it is neither an option nor the value of one. An option has one value, and "
         "begins with two hyphens";
}

// Without `--`, an option after the program may be meant for dqlite-run. Many programs have a --listen or a --tls of their own.
void warn_of_late_options(const CommandSyntax& syntax, const codec::Settings& inherited, Options& options) {
  for (const std::string& word : options.program) {
    const std::string name = word.starts_with("--") ? option_name_in(word, syntax) : "";
    const bool is_late_single = name == "single" && !options.single;
    if (name != "listen" && name != "join" && name != "tls" && name != "archive" && !is_late_single) continue;
    if (inherited.contains(name) || options.variables.contains(codec::variable_of(name))) continue;
    options.warnings.push_back(option_text(name) + " follows the program, so it is passed to " +
                               options.program[0] +
                               "; put the options of dqlite-run first, and -- before the program");
    return;
  }
}

// --- values ---

// `origin`: the option or variable that `typed` comes from.
Status set_database(const std::string& typed, const char* origin, Options& options) {
  if (typed.empty()) {
    return {
        Code::kInvalid,
        "no database was specified; name it before the program, as in: dqlite-run --database /path/to/app.db -- PROGRAM"};
  }
  const Result<std::string> absolute = codec::absolute_database_path(typed);
  if (!absolute) return absolute.status().in(origin);
  DQLITE_TRY(base::check_links(*absolute));
  const std::filesystem::path path = codec::without_links(*absolute);
  if (Status usable = codec::check_directory_of(path); !usable) return usable.in(origin);
  options.database = *absolute;
  return Status::ok();
}

// The program may change its directory before it opens the database.
Status make_paths_absolute(Options& options) {
  for (const parameter::Declaration* declared : parameter::kAll) {
    const auto given = options.variables.find(codec::variable_of(declared->name));
    if (given == options.variables.end()) continue;

    const Result<std::string> value = codec::with_absolute_path(*declared, given->second);
    if (!value) return value.status().in(option_text(declared->name));
    if (!value->empty()) given->second = *value;
  }
  return Status::ok();
}

void choose_log(const codec::Settings& inherited, Options& options) {
  const bool is_option = options.variables.contains("DQLITE_LOG");
  if (!is_option && !inherited.contains("log")) return;

  const std::string typed = is_option ? options.variables["DQLITE_LOG"] : inherited.at("log");
  const std::string destination = codec::log_destination_of(typed);
  if (is_option) options.variables["DQLITE_LOG"] = destination;

  const Status directory =
      destination.starts_with('/') ? codec::check_directory_of(destination) : Status::ok();
  if (!directory.is_ok())
    options.warnings.push_back((is_option ? "--log " : "DQLITE_LOG=") + typed + ": " + directory.message());
}

// Returns addresses without the scheme and the path of a URL, and with commas between them.
std::string tidy_addresses(const std::string& typed) {
  std::string list;
  for (std::string word : base::parts_of(typed, ",; \t\n\v\f\r")) {
    if (const size_t scheme = word.find("://"); scheme != word.npos)
      word.erase(0, scheme + std::strlen("://"));
    base::append_item(list, word.substr(0, word.find('/')), ",");
  }
  return list;
}

// The library would refuse these forms too, but only at an open, and without a suggestion.
Status check_address_option(const std::string& name, const std::string& value) {
  const parameter::Declaration* declared = parameter::find(name);
  if (declared == nullptr || declared->type != parameter::Type::kAddress) return Status::ok();

  const std::string tidy = tidy_addresses(value);
  const bool lacks_commas = name == "join" && std::ranges::count(tidy, ',') > std::ranges::count(value, ',');
  if (!lacks_commas && value.find("://") == value.npos) return Status::ok();
  return {Code::kInvalid, formatted("{} takes {}; did you mean {} {}?", option_text(name),
                                    name == "join" ? "HOST:PORT,..." : "HOST:PORT", option_text(name),
                                    base::shell_word(tidy))};
}

Status check_variable(const std::string& name, const std::string& value) {
  // DQLITE_IMPORT is no parameter, because a URI cannot have it.
  static constexpr parameter::Declaration kImport{
      .name = "import", .type = parameter::Type::kBoolean, .scope = parameter::Scope::kProcess};
  const parameter::Declaration* declared = name == kImport.name ? &kImport : parameter::find(name);
  if (declared == nullptr) return Status::ok();

  const std::string mistake = codec::mistake_in_value(*declared, value);
  if (mistake.empty()) return Status::ok();

  const bool is_timeout = declared == &parameter::kTimeout;
  const char* advice = is_timeout
                           ? "; if the variable belongs to the application, set DQLITE_COMMIT_TIMEOUT=5s"
                           : codec::kRenameAdvice;
  return {Code::kInvalid,
          formatted("invalid {} '{}': {}{}", codec::variable_of(name), value, mistake, advice)};
}

// The program may not open its database for a long time, or may hide the error, so it is not started with an invalid value.
Status check_values(const CommandLine& line, const codec::Settings& inherited) {
  for (const auto& [name, value] : line.values) {
    DQLITE_TRY(check_parameter_option(name, value));
    DQLITE_TRY(check_address_option(name, value));
  }

  const bool has_commit_timeout =
      line.values.contains("commit_timeout") || inherited.contains("commit_timeout");
  for (const auto& [name, value] : inherited) {
    const bool is_ignored = line.values.contains(name) || (name == "timeout" && has_commit_timeout);
    if (!is_ignored) DQLITE_TRY(check_variable(name, value));
  }

  const codec::Settings& source = line.values.contains("archive") ? line.values : inherited;
  const auto archive = source.find("archive");
  if (archive == source.end() || codec::means_off(codec::lower_case(archive->second))) return Status::ok();
  return extension::archive::check_variables(inherited);
}

// A database has the name of its file, so a machine without the link would open another, empty database.
void warn_of_renaming_link(Options& options) {
  const std::filesystem::path target = codec::without_links(options.database);
  const std::string name = std::filesystem::path(options.database).filename();
  if (!target.has_filename() || target.filename() == name) return;

  options.warnings.push_back(
      formatted("{} is a symbolic link, so the cluster knows the database as {}; create the same link on "
                "every machine, because {} is another database without it",
                options.database, target.filename().string(), name));
}

// These values are not refused, because the program may create the key, or add a parameter in its URI.
void warn_of_values(const CommandLine& line, const codec::Settings& inherited, Options& options) {
  std::error_code failure;
  const std::string key = line.values.contains("tls") ? options.variables.at("DQLITE_TLS") : "";
  if (key.starts_with('/') && !std::filesystem::exists(key, failure) && !failure) {
    options.warnings.push_back(
        "--tls names a missing file; copy the cluster's key to it, or create the first key with: dqlite-ctl key " +
        base::shell_word(key));
  }
  const std::string directory = node_directory_of(options);
  if (line.values.contains("join") && !line.values.contains("listen") && !inherited.contains("listen") &&
      !base::has_node(directory))
    options.warnings.emplace_back("--join requires an address for this node; add --listen HOST:PORT");
  if ((line.values.contains("join") || inherited.contains("join")) && !base::has_node(directory))
    warn_of_renaming_link(options);
}

// An option comes before the environment.
Status set_variables(const CommandLine& line, const codec::Settings& inherited, Options& options) {
  DQLITE_TRY(check_values(line, inherited));

  std::string given;  // see vfs::source_of
  for (const auto& [name, value] : line.values) {
    if (parameter::find(name) == nullptr) continue;
    options.variables.emplace(codec::variable_of(name), value);
    base::append_item(given, option_text(name), " ");
  }
  options.variables.emplace("DQLITE_RUN_OPTIONS", given);
  if (line.flags.contains("subdirectories")) options.variables.emplace("DQLITE_SUBDIRECTORIES", "1");
  if (line.flags.contains("import")) options.variables.emplace("DQLITE_IMPORT", "1");
  // The environment may have the parameter's other name.
  if (options.variables.contains("DQLITE_TIMEOUT")) options.variables.emplace("DQLITE_COMMIT_TIMEOUT", "");
  choose_log(inherited, options);
  return make_paths_absolute(options);
}

// Returns the path as the directory of --files names it. Links below that directory are not followed, because they are files of it.
Result<std::string> accepted_loss_of(const std::string& typed, const files::Selection& selection) {
  std::string path = codec::normal_path(codec::with_home(typed));
  if (path.ends_with('/')) path.pop_back();

  for (const files::Root& root : selection.roots()) {
    for (const std::string& prefix : {root.path + "/", codec::without_links(root.path + "/").string()}) {
      if (!typed.empty() && path.starts_with(prefix)) return root.path + "/" + path.substr(prefix.size());
    }
  }
  return Status(Code::kInvalid,
                "invalid --accept-loss '" + typed +
                    "': it is not in a directory of --files; give a path that 'dqlite-ctl files "
                    "unprotected' lists");
}

// Returns the entry of DQLITE_ACCEPT_LOSS for a database beside the named one, or for a directory above them.
Result<std::string> local_database_of(const std::string& typed, const std::string& database) {
  const std::filesystem::path directory = codec::without_links(database).parent_path();
  const std::filesystem::path path = codec::without_links(codec::normal_path(codec::with_home(typed)));
  const std::string invalid = "invalid --accept-loss '" + typed + "': ";
  if (!typed.empty() && (directory / "").native().starts_with((path / "").native())) return std::string(".");

  if (typed.empty() || !path.has_filename() || path.parent_path() != directory)
    return Status(Code::kInvalid,
                  invalid +
                      "without --single, it must be a database beside the replicated one; give a path in " +
                      directory.string());
  if (path.filename().native().contains(':'))
    return Status(Code::kInvalid, invalid + "the name contains a colon; give its directory instead");
  return path.filename().string();
}

// Tells the library which plain databases the program may change (vfs/sqlite/diverging_files.h).
Status accept_local_databases(const CommandLine& line, Options& options) {
  if (options.single || options.follows_run()) options.variables.emplace("DQLITE_RUN_ALONE", "1");
  if (options.single || !line.lists.contains("accept_loss")) return Status::ok();

  std::string entries;
  for (const std::string& typed : line.lists.at("accept_loss")) {
    DQLITE_TRY_VALUE(const std::string entry, local_database_of(typed, options.database));
    base::append_item(entries, entry, ":");
  }
  options.variables.emplace("DQLITE_ACCEPT_LOSS", entries);
  return Status::ok();
}

// A stored archive or log would grow with each of its own changes, and a node's key would be replaced by the holder's.
Status select_files(const codec::Settings& inherited, Options& options) {
  const std::string directory = database_directory_of(options);
  DQLITE_TRY_VALUE(const files::Selection selection,
                   files::Selection::of(options.single->files, options.single->files_exclude, directory));

  for (const std::string name : {"archive", "log", "tls"}) {
    const auto given = options.variables.find(codec::variable_of(name));
    std::string path = inherited.contains(name) ? inherited.at(name) : "";
    if (given != options.variables.end()) path = given->second;
    if (!path.starts_with('/') || !selection.contains_path(path)) continue;

    return {Code::kInvalid, "the path of " + option_text(name) +
                                " is in a directory of --files; move it elsewhere, or add --files-exclude " +
                                base::shell_word(path)};
  }

  for (const std::string& pattern : options.single->files_exclude) {
    DQLITE_TRY(files::check_pattern_syntax(pattern, selection.roots()));
    std::string warning = files::pattern_warning(pattern, selection.roots());
    if (!warning.empty()) options.warnings.push_back(std::move(warning));
  }
  for (const std::string& typed : options.single->accept_loss) {
    DQLITE_TRY_VALUE(options.accepted_losses.emplace_back(), accepted_loss_of(typed, selection));
  }
  options.files = selection;

  const std::vector<ForwardRule>& forward = options.single->forward;
  const std::filesystem::path file = codec::without_links(options.database);
  const auto is_selected = [&](const char* ending) {
    return selection.contains_path(file.string() + ending);
  };
  options.suits_pages = file.has_filename() && is_selected("") && is_selected("-wal") &&
                        is_selected("-journal") && !forward.empty() &&
                        std::ranges::all_of(forward, &ForwardRule::is_mapped);
  return Status::ok();
}

Status read_unit_options(const CommandLine& line, Options& options) {
  for (const auto& [name, lock] :
       {std::pair("if_active", &options.if_active), {"while_active", &options.while_active}}) {
    if (!line.values.contains(name)) continue;
    if (!codec::is_lock_name(line.values.at(name)))
      return {Code::kInvalid, "invalid " + option_text(name) + ": " + codec::kLockNameRule};
    if (options.single || options.follows_run() || options.program.empty())
      return {Code::kInvalid,
              option_text(name) + " requires a program, and no other option that names a lock"};
    *lock = line.values.at(name);
  }

  if (!line.flags.contains("unit")) return Status::ok();
  if (!options.single && !options.follows_run())
    return {
        Code::kInvalid,
        "--unit requires --single, --if-active or --while-active; 'dqlite-ctl setup' writes this option, so omit it"};
  DQLITE_TRY_VALUE(const UnitDescription unit, read_unit_description(line.words));
  options.program = unit.start.words;
  options.unit = unit;
  return Status::ok();
}

Status read_tool_options(const CommandLine& line, Options& options) {
  ToolOptions tool{line.flags.contains("tool_if_active")};
  for (const auto& [name, user] :
       {std::pair("tool_user", &tool.user), {"tool_files_user", &tool.files_user}}) {
    if (!line.values.contains(name)) continue;

    *user = credentials_in(line.values.at(name));
    if (!*user) return {Code::kInvalid, "invalid " + option_text(name) + ": expected USER:GROUP as numbers"};
  }

  const bool is_tool = line.flags.contains("tool");
  if (!is_tool && !tool.needs_program && !tool.user && !tool.files_user) return Status::ok();
  if (!is_tool || options.program.empty() || options.unit || options.follows_run())
    return {Code::kInvalid, "--tool and its options are only for dqlite-ctl; run: dqlite-ctl run -- TOOL"};

  options.tool = tool;
  return Status::ok();
}

}  // namespace

std::string database_directory_of(const Options& options) {
  return base::locate_database(codec::without_links(options.database)).directory;
}

std::string node_directory_of(const Options& options) {
  return options.node_directory.empty() ? database_directory_of(options) : options.node_directory;
}

bool has_separate_node(const Options& options) {
  return node_directory_of(options) != database_directory_of(options);
}

Result<Options> read_options(const Words& arguments, codec::Settings inherited) {
  CommandSyntax syntax{
      .flags = {"serve", "check", "allow_unreplicated", "subdirectories", "import", "single", "unit"},
      .options = {"database", "node_directory"},
      .stops_at_first_word = true,
      .repeatable = {std::begin(kRepeatableOptionNames), std::end(kRepeatableOptionNames)}};
  add_parameter_names(syntax.options);
  syntax.flags.insert(syntax.flags.end(), std::begin(kSingleFlagNames), std::end(kSingleFlagNames));
  syntax.options.insert(syntax.options.end(), std::begin(kSingleOptionNames), std::end(kSingleOptionNames));
  syntax.options.insert(syntax.options.end(), {"if_active", "while_active", "tool_user", "tool_files_user"});
  syntax.flags.insert(syntax.flags.end(), {"tool", "tool_if_active"});
  syntax.advise = [&syntax](const std::string& typed) { return advice_on_option(typed, syntax); };
  DQLITE_TRY_VALUE(const CommandLine line, read_command_line(arguments, syntax));
  Options options;
  options.wants_help = line.wants_help;
  options.wants_version = line.wants_version;
  if (options.wants_help || options.wants_version) return options;
  options.serves = line.flags.contains("serve");
  options.checks = line.flags.contains("check");
  options.allows_unreplicated =
      line.flags.contains("allow_unreplicated") || inherited["allow_unreplicated"] == "1";
  options.is_paged = line.flags.contains("paged");
  DQLITE_TRY_VALUE(options.single, read_single_options(line));
  options.program = line.words;
  const Words before(arguments.begin(), arguments.end() - std::ssize(options.program));
  options.typed_options = before;
  DQLITE_TRY(read_unit_options(line, options));
  DQLITE_TRY(read_tool_options(line, options));
  if (!options.program.empty())
    options.advice_on_program = advice_on_program(before, options.program, syntax);

  const bool is_option = line.values.contains("database");
  const std::string database = is_option ? line.values.at("database") : inherited["database"];
  if (options.checks && database.empty() && !options.is_paged) {
    if (options.program.empty()) {
      return Status(
          Code::kInvalid,
          "--check requires a program, a library or a database, as in: dqlite-run --check --database FILE -- PROGRAM");
    }
    if (!line.values.empty()) options.warnings.emplace_back("the options are not checked without --database");
    return options;
  }
  // An image may set DQLITE_DATABASE, and check its program long before the directory or the key exists.
  options.judges_only_program = options.checks && !is_option && !options.program.empty() && !options.is_paged;
  Status usable = set_variables(line, inherited, options);
  if (usable) usable = set_database(database, is_option ? "--database" : "DQLITE_DATABASE", options);
  if (!usable && !options.judges_only_program) return usable;
  if (!usable) {
    options.warnings.push_back(usable.message());
    return options;
  }
  if (line.values.contains("node_directory") || inherited.contains("node_directory")) {
    const codec::Settings& source = line.values.contains("node_directory") ? line.values : inherited;
    DQLITE_TRY_VALUE(options.node_directory, node_directory_path(source.at("node_directory")));
  }
  if (options.single && !options.single->files.empty()) DQLITE_TRY(select_files(inherited, options));
  DQLITE_TRY(accept_local_databases(line, options));
  if (options.is_paged && !options.suits_pages && !options.follows_run() && !options.tool)
    return Status(Code::kInvalid, std::string("--paged requires ") + kPagedNeeds);
  warn_of_values(line, inherited, options);
  if (before.empty() || before.back() != "--") warn_of_late_options(syntax, inherited, options);
  return options;
}

}  // namespace dqlite::launcher
