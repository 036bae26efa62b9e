// dqlite-ctl: the operator's command. It reads the command line, and runs one subcommand (subcommand.h).
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <iostream>
#include <string>
#include <vector>

#include "codec/base/utf8.h"
#include "extension/ctl/subcommand.h"
#include "extension/ctl/terminal.h"
#include "vfs/options/amounts.h"
#include "vfs/options/similar_names.h"

namespace dqlite::ctl {
namespace {

constexpr int kFailure = 1;
constexpr int kUsage = 2;
constexpr int kSignalBase = 128;            // shells add the number of the signal that ended a command
constexpr int kLongestTimeoutMs = 3600000;  // as for the URI parameter

constexpr const char* kDatabaseHelp =
    "  --database FILE           the database, on a machine of the cluster (DQLITE_DATABASE)\n";
constexpr const char* kNodeHelp =
    "  --node HOST:PORT[/NAME]   any member, from any machine (DQLITE_NODE)\n"
    "  --tls KEY                 the cluster key or a client key, for --node (DQLITE_TLS)\n";
constexpr const char* kArchiveHelp =
    "  --archive LOCATION        read this archive without a node; --database is then a name (DQLITE_ARCHIVE)\n";
constexpr const char* kCommonHelp =
    "  --timeout TIME            how long to wait for the cluster, such as 30s or 2min\n"
    "  --json                    print the result as JSON\n"
    "  --yes                     do not ask for confirmation\n";

bool has_option(const Subcommand& subcommand, std::string_view name) {
  return std::ranges::count(subcommand.options, name) != 0;
}

std::string general_help() {
  constexpr size_t kNameWidth = 12;
  std::string text = "usage: dqlite-ctl SUBCOMMAND [ARGUMENT...] [OPTION...]\n\nSubcommands:\n";
  for (const Subcommand& each : subcommands()) {
    text += "  " + std::string(each.name) + std::string(kNameWidth - each.name.size(), ' ') +
            std::string(each.summary) + "\n";
  }
  return text + "\nOptions:\n" + kDatabaseHelp + kNodeHelp + kArchiveHelp + kCommonHelp +
         "  --help, --version\n\n"
         "Exit status: 0 if healthy or done, 1 if not, 2 for wrong usage.\n"
         "Run 'dqlite-ctl SUBCOMMAND --help' for details and an example.\n";
}

std::string usage_of(const Subcommand& subcommand) {
  const std::string arguments(subcommand.arguments);
  return "usage: dqlite-ctl " + std::string(subcommand.name) + (arguments.empty() ? "" : " " + arguments) +
         " [OPTION...]";
}

std::string help_of(const Subcommand& subcommand) {
  const std::string name(subcommand.name);
  return "dqlite-ctl " + name + ": " + std::string(subcommand.summary) + "\n\n" + usage_of(subcommand) +
         "\n\n" + std::string(subcommand.details) + "\n\nOptions:\n" + kDatabaseHelp +
         (subcommand.node == Subcommand::Node::kAny ? kNodeHelp : "") +
         (has_option(subcommand, "archive") ? kArchiveHelp : "") + kCommonHelp + "\nExample:\n  dqlite-ctl " +
         name + " " + std::string(subcommand.example) + "\n";
}

Result<const Subcommand*> find_subcommand(const std::string& name) {
  std::string advice = "run 'dqlite-ctl --help' for a list";
  for (const Subcommand& each : subcommands()) {
    if (each.name == name) return &each;
    if (vfs::edit_distance(vfs::lower_case(name), each.name) <= 1)
      advice = "did you mean '" + std::string(each.name) + "'?";
  }
  return Status(Code::kInvalid, "unknown subcommand '" + name + "'; " + advice);
}

// A unit is required: `--timeout 30` would mean milliseconds, as in a URI, and nobody expects that of a command.
Result<std::optional<int>> read_timeout(const launcher::CommandLine& line) {
  const auto typed = line.values.find("timeout");
  if (typed == line.values.end()) return std::optional<int>();
  const std::optional<int> ms = vfs::amount_of(typed->second, 1, kLongestTimeoutMs, vfs::kTimeUnits);
  if (ms && typed->second.find_first_not_of("0123456789") != std::string::npos) return ms;
  return Status(Code::kInvalid,
                "invalid --timeout '" + typed->second +
                    "': expected a whole number with a unit, such as 500ms, 30s or 2min, up to 1h");
}

Result<Location> location_for(const Subcommand& subcommand, const launcher::CommandLine& line) {
  const bool takes_client = subcommand.node == Subcommand::Node::kOptional;
  const bool has_client = line.values.contains("client");
  if (!takes_client && (has_client || line.flags.contains("read_only")))
    return Status(Code::kInvalid, "--client and --read-only are options of 'dqlite-ctl key' only");
  if (line.flags.contains("all") && !has_option(subcommand, "all"))
    return Status(Code::kInvalid, "--all is not an option of '" + std::string(subcommand.name) + "'");
  if (takes_client && !has_client) return Location{};
  for (const Subcommand& other : subcommands()) {
    for (const std::string_view name : other.options) {
      if (line.values.contains(std::string(name)) && !has_option(subcommand, name))
        return Status(Code::kInvalid, launcher::option_text(name) + " is not an option of '" +
                                          std::string(subcommand.name) + "'");
    }
  }
  if (subcommand.node == Subcommand::Node::kArchive || line.values.contains("at") ||
      line.values.contains("archive"))
    return read_archive_location(line, vfs::settings_in(environ));
  Result<Location> location = read_location(line, vfs::settings_in(environ));
  if (!location || location->is_local() || subcommand.node == Subcommand::Node::kAny) return location;
  return Status(Code::kInvalid,
                "'" + std::string(subcommand.name) +
                    "' does not work with --node; run it on a machine of the cluster, with --database");
}

Status run_subcommand(const Subcommand& subcommand, const launcher::CommandLine& line,
                      std::vector<std::string> arguments) {
  if (arguments.size() < subcommand.least_arguments || arguments.size() > subcommand.most_arguments)
    return {Code::kInvalid,
            "wrong number of arguments; name the node with --database or --node, and quote an "
            "argument that contains spaces\n" +
                usage_of(subcommand)};
  DQLITE_TRY_VALUE(const std::optional<int> timeout_ms, read_timeout(line));
  const Result<Location> location = location_for(subcommand, line);
  if (!location) return {Code::kInvalid, location.status().message()};
  prepare_environment(subcommand.node == Subcommand::Node::kLocalOrOwn);
  DQLITE_TRY(load_sqlite());
  DQLITE_TRY_VALUE(Target target, Target::open(*location, timeout_ms));
  catch_stop_signals();
  Status outcome = subcommand.run({target, line, std::move(arguments)});
  if (outcome.message().find("TLS required") == std::string::npos) return outcome;
  return {outcome.code(), "TLS required: the cluster is encrypted; add --tls KEY"};
}

Status run(const std::vector<std::string>& arguments) {
  DQLITE_TRY_VALUE(launcher::CommandLine line,
                   launcher::read_command_line(
                       arguments, {.flags = {"json", "yes", "read_only", "all"},
                                   .options = {"database", "node", "tls", "timeout", "client", "archive",
                                               "at", "to", "since", "until", "most", "limit", "table"}}));
  if (line.wants_version) return std::cout << "dqlite-ctl " DQLITE_VERSION "\n", Status::ok();
  std::vector<std::string> words = line.words;
  if (!words.empty() && words[0] == "help") {
    words.erase(words.begin());
    line.wants_help = true;
  }
  if (words.empty()) {
    (line.wants_help ? std::cout : std::cerr) << general_help();
    return line.wants_help ? Status::ok() : Status::unexplained(Code::kInvalid);
  }
  DQLITE_TRY_VALUE(const Subcommand* const subcommand, find_subcommand(words[0]));
  if (line.wants_help) return std::cout << help_of(*subcommand), Status::ok();
  return run_subcommand(*subcommand, line, {words.begin() + 1, words.end()});
}

int exit_status_of(Status outcome) {
  if (!std::cout.flush() && outcome) outcome = {Code::kIo, "cannot write the result to standard output"};
  if (outcome) return 0;
  if (!outcome && outcome.reason() != Reason::kUnexplained)
    std::cerr << "dqlite-ctl: " + base::printable_utf8(outcome.message()) + "\n";
  if (stop_signal() != 0) return kSignalBase + stop_signal();
  return outcome.code() == Code::kInvalid ? kUsage : kFailure;
}

}  // namespace
}  // namespace dqlite::ctl

int main(int count, char** words) {
  try {
    return dqlite::ctl::exit_status_of(dqlite::ctl::run({words + 1, words + count}));
  } catch (const std::exception& error) {
    std::cerr << "dqlite-ctl: " << error.what() << "\n";
    return dqlite::ctl::kFailure;
  }
}
