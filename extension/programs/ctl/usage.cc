#include "extension/programs/ctl/usage.h"

#include <algorithm>

#include "codec/base/io/database_path.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/cluster_lock.h"
#include "codec/options/settings.h"
#include "codec/options/similar_names.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using launcher::option_text;

struct Option {
  std::string_view name;
  std::string_view value;  // empty for a flag
  std::string_view help;
  std::string_view other_names{};  // those of other programs, which get a suggestion
  bool is_common = false;          // otherwise Subcommand::options must name it
  bool is_value_optional = false;  // true if it is also a flag; a value then needs '='
};

constexpr Option kOptions[] = {
    {"database", "FILE", "the database or its directory, on a machine of the cluster (DQLITE_DATABASE)",
     "d db dbname dir directory data-dir path file", true},
    {"node_directory", "DIR", "the value of that option of dqlite-run, if it has one (DQLITE_NODE_DIRECTORY)",
     "", true},
    {"node", "HOST:PORT[/NAME]",
     "any member, from any machine; of a list A,B,C the first that answers (DQLITE_NODE)",
     "n s p host hosts hostname port addr address server servers url endpoint endpoints cluster listen join member peer",
     true},
    {"tls", "KEY", "the cluster key or a client key, for --node (DQLITE_TLS)",
     "k key keyfile key-file cert ca ssl", true},
    {"archive", "LOCATION", "read this archive without a node; --database is then a name (DQLITE_ARCHIVE)",
     "bucket store"},
    {"all", "", "copy every database to the new DIRECTORY", "a"},
    {"allow_stale", "", "accept a copy that may lack recent transactions, as without a majority", "stale"},
    {"at", "MOMENT", "the past state that is written", "time timestamp position"},
    {"backup", "PATH", "read the directory of 'backup --all', without a node"},
    {"to", "FILE", "the new file for that state", "o out output"},
    {"since", "MOMENT", "an age such as 30min, 2h or 7d, a time, or a position; 1h by default",
     "from after start"},
    {"until", "MOMENT", "the end of the period; the end of the archive by default", "before end"},
    {"most", "deleted|updated|inserted", "show the ten largest changes of this kind, largest first",
     "sort top"},
    {"limit", "NUMBER", "show only the first rows"},
    {"table", "NAME", "show only this table"},
    {"single", "NAME", "the lock, if several are held", "lock name program"},
    {.name = "service",
     .value = "NAME",
     .help = "also wait until this service serves, or all services",
     .other_names = "serving unit",
     .is_value_optional = true},
    {"force", "", "proceed even if the program's latest work is lost, as described above", "kill now"},
    {"client", "NAME", "create a key for this client", "name user"},
    {"read_only", "", "the client cannot write", "ro read"},
    {"read", "fresh|local|linearizable",
     "how current the data must be; fresh by default, and local needs no majority", "consistency stale"},
    {"timeout", "TIME", "how long to wait for the cluster, such as 30s or 2min", "t wait", true},
    {"json", "", "print the result as JSON", "j format", true},
    {"yes", "", "do not ask for confirmation", "y f force confirm", true},
};

// Words of other programs, and the advice for them.
constexpr std::pair<std::string_view, std::string_view> kOtherSubcommands[] = {
    {"health members nodes cluster info show", "did you mean 'status'?"},
    {"list ls dbs", "did you mean 'databases', or 'status' for the members?"},
    {"query execute shell select", "did you mean 'sql'?"},
    {"exec", "did you mean 'sql' for a statement, or 'run' for a tool?"},
    {"tool", "did you mean 'run'?"},
    {"dump export snapshot", "did you mean 'backup'?"},
    {"load", "did you mean 'restore'?"},
    {"delete rm", "did you mean 'drop' for a database, or 'remove' for a member?"},
    {"promote demote assign", "did you mean 'role'?"},
    {"leader stepdown", "did you mean 'transfer', or 'status' to see the leader?"},
    {"failover handover takeover move",
     "did you mean 'transfer' for the leader, or 'switchover' for a program?"},
    {"single lock locks active",
     "did you mean 'status' to see the locks, or 'switchover' to move a program?"},
    {"check", "did you mean 'verify', or 'archive check'?"},
    {"init bootstrap", "did you mean 'found'?"},
    {"keygen", "did you mean 'key'?"},
    {"version", "did you mean --version?"},
    {"install enable", "did you mean 'setup'?"},
    {"add join start", "a machine joins the cluster when its application starts; see 'dqlite-run --help'"},
};

bool is_among(const std::string& word, std::string_view words) {
  return std::ranges::contains(base::parts_of(words, " "), word);
}

bool takes(const Subcommand& subcommand, const Option& option) {
  return option.is_common || std::ranges::contains(subcommand.options, option.name);
}

// Without a subcommand, returns the common options.
std::vector<const Option*> options_of(const Subcommand* subcommand) {
  std::vector<const Option*> options;
  for (const Option& option : kOptions) {
    const bool is_remote = option.name == "node" || option.name == "tls";
    if (subcommand == nullptr
            ? option.is_common || option.name == "archive"
            : takes(*subcommand, option) && (!is_remote || subcommand->node == Subcommand::Node::kAny))
      options.push_back(&option);
  }
  return options;
}

std::string value_form(const Option& option) {
  const std::string value(option.value);
  if (option.is_value_optional) return "[=" + value + "]";
  return value.empty() ? "" : " " + value;
}

std::string options_help(const Subcommand* subcommand) {
  constexpr size_t kOptionWidth = 28;
  std::string text = "Options:\n";
  if (subcommand != nullptr && !subcommand->own_options.empty()) return text.append(subcommand->own_options);

  for (const Option* option : options_of(subcommand)) {
    const std::string form = "  " + option_text(option->name) + value_form(*option);
    text += form +
            (form.size() < kOptionWidth ? std::string(kOptionWidth - form.size(), ' ')
                                        : "\n" + std::string(kOptionWidth, ' ')) +
            std::string(option->help) + "\n";
  }
  return text;
}

std::string usage_of(const Subcommand& subcommand) {
  const std::string arguments(subcommand.arguments);
  return "usage: dqlite-ctl " + std::string(subcommand.name) + (arguments.empty() ? "" : " " + arguments) +
         (arguments.starts_with("[OPTION...]") ? "" : " [OPTION...]");
}

// `subcommand` is null if the command line has none.
std::string advice_for_option(const std::string& typed, const Subcommand* subcommand) {
  const std::string word =
      codec::lower_case(typed.substr(std::min(typed.find_first_not_of('-'), typed.size())));
  std::vector<std::string> names = {"help", "version"};
  std::vector<std::string> forms;
  std::string meant = word == "v" ? "version" : word == "?" ? "help" : "";
  for (const Option* option : options_of(subcommand)) {
    forms.push_back(option_text(option->name));
    names.push_back(forms.back().substr(2));
    if (is_among(word, option->other_names)) meant = names.back();
  }
  if (meant.empty()) meant = codec::nearest_name(word, names);
  return meant.empty() ? "the options are " + listed(forms, "and") : "did you mean --" + meant + "?";
}

// Returns the advice for too many `arguments`. An address or the path of a database is most likely a missing option.
std::string advice_for_extra(const Subcommand& subcommand, const launcher::CommandLine& line,
                             const std::vector<std::string>& arguments) {
  const std::string& extra = arguments[subcommand.most_arguments];
  if (extra.starts_with("\xe2\x80\x93") || extra.starts_with("\xe2\x80\x94"))
    return "an option begins with two hyphens, not with a dash";
  if (line.flags.contains("service") && codec::is_lock_name(extra))
    return "did you mean --service=" + extra + "?";
  if (line.values.contains("node") && looks_like_address(extra))
    return "write the addresses of --node with commas and without spaces";
  if (!line.values.contains("node") && !line.values.contains("database") &&
      subcommand.node != Subcommand::Node::kOptional) {
    for (auto word = arguments.rbegin(); word != arguments.rend(); ++word) {
      const std::string directory = base::split_path(*word).directory;
      if (looks_like_address(*word)) return "did you mean --node " + base::shell_word(*word) + "?";
      if (base::has_node(*word) || (base::has_node(directory) && word->find(' ') == std::string::npos) ||
          (arguments.size() == 1 && word->find_first_of("/.") != std::string::npos))
        return "did you mean --database " + base::shell_word(*word) + "?";
    }
  }
  if (subcommand.most_arguments == 0) return "'" + std::string(subcommand.name) + "' takes no argument";
  return "quote an argument that contains spaces";
}

Status check_options(const Subcommand& subcommand, const launcher::CommandLine& line) {
  for (const Option& option : kOptions) {
    const std::string name(option.name);
    if (takes(subcommand, option) || (!line.values.contains(name) && !line.flags.contains(name))) continue;
    if (name == "force")  // other programs use this name for --yes
      return {Code::kInvalid, "--force is not an option of '" + std::string(subcommand.name) + "'; " +
                                  advice_for_option(name, &subcommand)};

    std::vector<std::string> owners;
    for (const Subcommand& other : subcommands()) {
      if (takes(other, option)) owners.push_back("'dqlite-ctl " + std::string(other.name) + "'");
    }
    return {Code::kInvalid, formatted("{} is not an option of '{}': it is among the options of {} only{}{}",
                                      option_text(name), subcommand.name, listed(owners, "and"), kNextLine,
                                      usage_of(subcommand))};
  }
  return Status::ok();
}

}  // namespace

Result<launcher::CommandLine> read_arguments(const std::vector<std::string>& arguments) {
  launcher::CommandSyntax syntax;
  for (const Option& option : kOptions) {
    if (option.value.empty() || option.is_value_optional) syntax.flags.push_back(option.name);
    if (!option.value.empty()) syntax.options.push_back(option.name);
  }
  syntax.advise = [&arguments](const std::string& typed) {
    for (const std::string& argument : arguments) {
      if (const Result<const Subcommand*> found = find_subcommand(argument))
        return advice_for_option(typed, *found);
    }
    const std::string name = typed.substr(std::min(typed.find_first_not_of('-'), typed.size()));
    return find_subcommand(name) ? "did you mean the subcommand '" + name + "'?"
                                 : advice_for_option(typed, nullptr);
  };
  return launcher::read_command_line(arguments, syntax);
}

Result<const Subcommand*> find_subcommand(const std::string& typed) {
  const std::string word = codec::lower_case(codec::clean_value(typed));
  std::vector<std::string> names = {"help"};
  for (const Subcommand& each : subcommands()) {
    if (each.name == word) return &each;
    names.emplace_back(each.name);
  }
  std::string advice = "run 'dqlite-ctl --help' for a list";
  if (!codec::nearest_name(word, names).empty()) advice = suggestion(word, names);
  if (word.contains('/') || word.ends_with(".db") || looks_like_address(word))
    advice = std::string("the subcommand comes first, as in: dqlite-ctl status ") +
             (looks_like_address(word) ? "--node " : "--database ") + base::shell_word(typed);
  for (const auto& [others, remedy] : kOtherSubcommands) {
    if (is_among(word, others)) advice = remedy;
  }
  return Status(Code::kInvalid, "unknown subcommand '" + typed + "'; " + advice);
}

Status check_usage(const Subcommand& subcommand, const launcher::CommandLine& line,
                   const std::vector<std::string>& arguments) {
  DQLITE_TRY(check_options(subcommand, line));
  std::string mistake;
  if (arguments.size() < subcommand.least_arguments) {
    const std::string missing = base::parts_of(subcommand.arguments, " ")[arguments.size()];
    mistake = (line.flags.contains("all") ? "DIRECTORY" : missing) + " is missing";
  } else if (arguments.size() > subcommand.most_arguments) {
    mistake = "'" + arguments[subcommand.most_arguments] + "' is one too many; " +
              advice_for_extra(subcommand, line, arguments);
  } else if (subcommand.least_arguments > 0 && codec::trimmed(arguments[0]).empty()) {
    mistake = base::parts_of(subcommand.arguments, " ")[0] + " is empty";
  }
  if (mistake.empty()) return Status::ok();
  return {Code::kInvalid, "wrong number of arguments: " + mistake + kNextLine + usage_of(subcommand)};
}

std::string general_help() {
  constexpr size_t kNameWidth = 12;
  std::string text = "usage: dqlite-ctl SUBCOMMAND [ARGUMENT...] [OPTION...]\n\nSubcommands:\n";
  for (const Subcommand& each : subcommands()) {
    text += "  " + std::string(each.name) + std::string(kNameWidth - each.name.size(), ' ') +
            std::string(each.summary) + "\n";
  }
  return text + "\n" + options_help(nullptr) +
         "  --help, --version\n\n"
         "Exit status: 0 if healthy or done, 1 if not, 2 for wrong usage.\n"
         "Run 'dqlite-ctl SUBCOMMAND --help' for details and an example.\n";
}

std::string help_of(const Subcommand& subcommand) {
  const std::string name(subcommand.name);
  std::string details(subcommand.details);
  if (subcommand.more_details != nullptr) details += "\n\n" + subcommand.more_details();

  return formatted("dqlite-ctl {}: {}\n\n{}\n\n{}\n\n{}\nExample:\n  dqlite-ctl {} {}\n", name,
                   subcommand.summary, usage_of(subcommand), details, options_help(&subcommand), name,
                   subcommand.example);
}

}  // namespace dqlite::ctl
