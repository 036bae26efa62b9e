#include "extension/programs/ctl/setup/setup_choices.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/cluster_lock.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::ctl {
namespace {

constexpr size_t kMaxListedNames = 10;

bool has_forward_choice(const RunOptions& options) {
  // The trial explains an invalid value.
  return options.has("forward") &&
         std::ranges::all_of(options.forward_rules(), &launcher::ForwardRule::is_mapped);
}

std::string forward_example(const std::vector<std::string>& ports) {
  if (ports.empty()) return "--forward PORT:PROGRAM_PORT";
  return base::join(ports, " ", [](const std::string& port) { return "--forward PORT:" + port; });
}

// Returns the operator's command with `choice`, which replaces the earlier values of its options.
std::string command_with(const SetupRequest& request, const std::string& choice) {
  const auto is_chosen = [&choice](const std::string& name) { return choice.contains("--" + name + " "); };
  RunOptions options = request.options;
  if (is_chosen("forward")) options = options.without({"forward", "forward_to"});

  std::string command = "sudo dqlite-ctl setup";
  for (const std::string& unit : request.units) command += " " + base::shell_word(unit);
  for (const std::string& word : options.words()) command += " " + launcher::shown_word(word);
  for (const std::string& name : request.unset) {
    if (!is_chosen(name)) command += " --unset " + launcher::option_text(name).substr(2);
  }
  if (request.reads_token) command += " --token";
  if (request.prints_token) command += " --print-token";
  if (request.keeps_journal) command += " --keep-journal";
  if (request.wants_json) command += " --json";
  return command + " " + choice + (request.is_confirmed ? " --yes" : "");
}

}  // namespace

std::string missing_choice(const RunOptions& options) {
  if (!options.has("single")) return "";
  if (options.lock_name() == codec::kDefaultLockName && !options.has("files")) return "files";
  return options.is_on("files") && !has_forward_choice(options) ? "forward" : "";
}

Choice files_choice(const RunOptions& options, const std::string& directory,
                    const std::vector<std::string>& names, const std::vector<std::string>& ports) {
  std::string facts = "There are no other files in " + directory + " now.";
  if (!names.empty())
    facts = formatted("These files are beside the database in {}: {}.", directory,
                      base::name_list(names, kMaxListedNames));

  return {.name = "files",
          .requirement =
              "--single requires --files DIR or --files off: a failover loses the uploads, settings and "
              "other databases that are not replicated",
          .facts = facts + " The service may also have files elsewhere.",
          .question = "Directory to replicate, which no other service may use, or off:",
          .purpose = "To replicate a directory that no other service uses",
          .example = has_forward_choice(options) ? "--files DIR" : "--files DIR " + forward_example(ports),
          .condition_for_off = "If the service keeps everything in its database"};
}

Choice forward_choice(const std::vector<std::string>& ports) {
  return {.name = "forward",
          .requirement =
              "--files DIR requires --forward PORT:PROGRAM_PORT or --forward off: only responses through "
              "--forward with two ports wait for the files, so a failover can lose an upload that was "
              "answered otherwise",
          .facts = ports.empty() ? "The service is not known to listen on a port."
                                 : "The service listens on port " + listed(ports, "and") + ".",
          .question = "PORT:PROGRAM_PORT for each port, where PORT is a free port for the clients, or off:",
          .purpose = "To make responses wait, with a free PORT for the clients",
          .example = forward_example(ports),
          .condition_for_off = "If the service has no port, or only its COMMITs need to wait"};
}

Status refuse_without(const Choice& choice, const SetupRequest& request) {
  const std::string off =
      choice.condition_for_off + ", run: " + command_with(request, "--" + choice.name + " off");
  std::string replicate = formatted("{}{}{}, run: {}", choice.facts, kNextLine, choice.purpose,
                                    command_with(request, choice.example));

  // The machines must replicate the same files and forward the same ports, so one machine alone can only choose `off`.
  if (request.reads_token) {
    replicate =
        "The token is from an earlier version, and lacks this choice. Print a new one on another machine, "
        "with 'sudo dqlite-ctl setup SERVICE --print-token'.";
  }
  return {Code::kInvalid, choice.requirement + kNextLine + replicate + kNextLine + off};
}

Status check_choices_beside_token(const RunOptions& token, const RunOptions& given) {
  for (const std::string name : {"files", "forward"}) {
    if (!given.has(name) || missing_choice(token) == name || token.value(name) == launcher::kOffValue)
      continue;
    return {Code::kInvalid,
            launcher::option_text(name) +
                " cannot be combined with --token, which has the options of all machines; omit it"};
  }
  return Status::ok();
}

}  // namespace dqlite::ctl
