// dqlite-ctl: the operator's command. It reads the command line, and runs one subcommand (subcommand.h).
#include <unistd.h>

#include <iostream>
#include <string>
#include <vector>

#include "codec/base/text/key_text.h"
#include "codec/base/text/utf8.h"
#include "codec/options/amounts.h"
#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/commands/run_command.h"
#include "extension/programs/ctl/setup/setup_command.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/ctl/usage.h"

namespace dqlite::ctl {
namespace {

constexpr int kFailure = 1;
constexpr int kUsage = 2;

// A unit is required: `--timeout 30` would mean milliseconds, as in a URI, and nobody expects that of a command.
Result<std::optional<int>> read_timeout(const launcher::CommandLine& line) {
  const auto typed = line.values.find("timeout");
  if (typed == line.values.end()) return std::optional<int>();

  const parameter::Declaration& declared = parameter::kTimeout;
  const std::optional<int> ms =
      codec::amount_of(typed->second, declared.lowest, declared.highest, declared.measure);
  const bool lacks_unit = codec::unit_of(typed->second).empty();
  if (ms && !lacks_unit) return ms;
  return Status(Code::kInvalid,
                "invalid --timeout '" + typed->second +
                    "': expected a whole number with a unit, such as 500ms, 30s or 2min, up to 1h" +
                    (ms ? "; did you mean " + typed->second + "s?" : ""));
}

Result<Location> location_for(const Subcommand& subcommand, const launcher::CommandLine& line) {
  if (subcommand.node == Subcommand::Node::kOptional && !line.values.contains("client")) return Location{};
  if (line.values.contains("backup")) return Location{};
  if (subcommand.node == Subcommand::Node::kArchive || line.values.contains("at") ||
      line.values.contains("archive"))
    return read_archive_location(line, codec::settings_in(environ));
  Result<Location> location = read_location(line, codec::settings_in(environ));
  if (!location || location->is_local() || subcommand.node == Subcommand::Node::kAny) return location;
  return Status(Code::kInvalid,
                "'" + std::string(subcommand.name) + (line.values.contains("client") ? " --client" : "") +
                    "' does not work with --node; run it on a machine of the cluster, with --database");
}

Status run_subcommand(const Subcommand& subcommand, const launcher::CommandLine& line,
                      std::vector<std::string> arguments) {
  DQLITE_TRY(check_usage(subcommand, line, arguments));
  DQLITE_TRY(codec::check_environment(environ));
  DQLITE_TRY_VALUE(const std::optional<int> timeout_ms, read_timeout(line));
  const Result<Location> location = location_for(subcommand, line);
  if (!location) return {Code::kInvalid, location.status().message()};
  base::save_key_in_variable();
  DQLITE_TRY_VALUE(Target target,
                   Target::open(*location, timeout_ms, subcommand.node == Subcommand::Node::kLocalOrOwn));
  catch_stop_signals();
  Status outcome = subcommand.run({target, line, std::move(arguments)});

  // An error of the operator's SQL must keep the names in it.
  if (subcommand.run != run_sql)
    outcome = {outcome.code(), in_command_words(outcome.message(), target.location().options()),
               outcome.reason()};

  const bool expects_unready_node = subcommand.run == recover_cluster || subcommand.run == wait_until_ready;
  if (expects_unready_node) return outcome;
  return target.with_cause(std::move(outcome));
}

// This subcommand has the options of dqlite-run, and needs no node.
Status run_setup(const std::vector<std::string>& arguments) {
  DQLITE_TRY_VALUE(const SetupRequest request, read_setup_request(arguments));
  if (request.wants_help) return std::cout << help_of(**find_subcommand("setup")), Status::ok();

  if (request.follows_node) return follow_setup_node(request);

  catch_stop_signals();
  if (request.compares) return compare_setup(request);
  return request.undoes ? undo_setup(request) : set_up_service(request);
}

Status run(const std::vector<std::string>& arguments) {
  if (!arguments.empty() && arguments[0] == "setup")
    return run_setup({arguments.begin() + 1, arguments.end()});
  if (!arguments.empty() && arguments[0] == "run")
    return run_tool_command({arguments.begin() + 1, arguments.end()});

  DQLITE_TRY_VALUE(launcher::CommandLine line, read_arguments(arguments));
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
  if (subcommand->run == nullptr)
    return {Code::kInvalid,
            "'" + std::string(subcommand->name) + "' must be the first word, as in: dqlite-ctl " +
                (subcommand->name == "run" ? "run OPTION... -- TOOL" : "setup SERVICE OPTION...")};
  return run_subcommand(*subcommand, line, {words.begin() + 1, words.end()});
}

int exit_status_of(Status outcome) {
  if (!std::cout.flush() && outcome) outcome = {Code::kIo, "cannot write the result to standard output"};
  if (outcome) return 0;
  if (!outcome && outcome.reason() != Reason::kUnexplained)
    std::cerr << "dqlite-ctl: " + error_text(outcome.message()) + "\n";
  if (stop_signal() != 0) return stopped_status();
  return outcome.code() == Code::kInvalid ? kUsage : kFailure;
}

}  // namespace
}  // namespace dqlite::ctl

int main(int count, char** words) {
  try {
    return dqlite::ctl::exit_status_of(dqlite::ctl::run({words + 1, words + count}));
  } catch (const std::exception& error) {
    std::cerr << "dqlite-ctl: " << dqlite::base::one_line(error.what()) << "\n";
    return dqlite::ctl::kFailure;
  }
}
