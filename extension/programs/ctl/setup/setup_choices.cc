#include "extension/programs/ctl/setup/setup_choices.h"

#include <algorithm>
#include <iostream>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/utf8.h"
#include "codec/cluster_lock.h"
#include "codec/options/settings.h"
#include "extension/programs/common/command_line.h"
#include "extension/programs/ctl/setup/data_layout.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::ctl {
namespace {

constexpr size_t kMaxListedNames = 10;

// The texts for one option.
struct Choice {
  std::string name;
  std::string requirement;  // with what would be lost
  std::string facts;        // about this service
  std::string question;
  std::string purpose;  // of `example`
  std::string example;
  std::string condition_for_off;
};

bool has_forward_choice(const RunOptions& options) {
  // The trial explains an invalid value.
  return options.has("forward") &&
         std::ranges::all_of(options.forward_rules(), &launcher::ForwardRule::is_mapped);
}

std::string forward_example(const std::vector<std::string>& ports) {
  if (ports.empty()) return "--forward PORT:PROGRAM_PORT";
  return base::join(ports, " ", [](const std::string& port) { return "--forward PORT:" + port; });
}

Choice files_choice(const RunOptions& options, const std::vector<std::string>& ports) {
  const std::string directory = ServiceData(options).directory();
  const std::vector<std::string> names = unreplicated_names(options);
  std::string facts = "There are no other files in " + directory + " now.";
  if (!names.empty())
    facts = "These files are beside the database in " + directory + ": " +
            base::name_list(names, kMaxListedNames) + ".";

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

Status refuse_without(const Choice& choice, const SetupRequest& request) {
  const std::string off =
      choice.condition_for_off + ", run: " + command_with(request, "--" + choice.name + " off");
  std::string replicate =
      choice.facts + kNextLine + choice.purpose + ", run: " + command_with(request, choice.example);

  // The machines must replicate the same files and forward the same ports, so one machine alone can only choose `off`.
  if (request.reads_token) {
    replicate =
        "The token is from an earlier version, and lacks this choice. Print a new one on another machine, "
        "with 'sudo dqlite-ctl setup SERVICE --print-token'.";
  }
  return {Code::kInvalid, choice.requirement + kNextLine + replicate + kNextLine + off};
}

Result<RunOptions> ask_for(const Choice& choice) {
  std::cerr << choice.requirement << ".\n" << base::one_line(choice.facts) << "\n" << choice.question << " ";
  const Result<std::string> typed = read_input_line();
  if (!typed.is_ok() || !typed->ends_with('\n')) std::cerr << "\n";

  const std::string answer = typed.is_ok() ? codec::clean_value(*typed) : "";
  if (answer.empty() || stop_signal() != 0)
    return Status(Code::kRefused, "no choice was made; the command was cancelled");

  // A directory may have spaces in its name.
  RunOptions::Words words;
  for (const std::string& value : base::parts_of(answer, choice.name == "files" ? "" : ", "))
    words.push_back("--" + choice.name + "=" + value);
  DQLITE_TRY_VALUE(const SetupRequest answered, read_setup_request(words));
  return answered.options;
}

}  // namespace

std::string missing_choice(const RunOptions& options) {
  if (!options.has("single")) return "";
  if (options.lock_name() == codec::kDefaultLockName && !options.has("files")) return "files";
  return options.is_on("files") && !has_forward_choice(options) ? "forward" : "";
}

Result<RunOptions> with_required_choices(RunOptions options, const SetupRequest& request,
                                         const std::vector<std::string>& ports) {
  for (const std::string name : {"files", "forward"}) {
    if (missing_choice(options) != name) continue;

    const Choice choice = name == "files" ? files_choice(options, ports) : forward_choice(ports);
    if (request.is_confirmed || request.reads_token || !can_ask()) return refuse_without(choice, request);

    DQLITE_TRY_VALUE(const RunOptions answer, ask_for(choice));
    DQLITE_TRY_VALUE(options, with_changes(options, answer));
  }

  if (missing_choice(options).empty()) return options;
  return refuse_without(forward_choice(ports), request);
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
