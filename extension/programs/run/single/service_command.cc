#include "extension/programs/run/single/service_command.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "codec/base/text/quoting.h"
#include "codec/cluster_lock.h"
#include "codec/options/parameters.h"
#include "extension/programs/run/supervisor/rules.h"

namespace dqlite::launcher {
namespace {

// A container gets /dev/null unless it is interactive.
bool has_open_input() {
  struct stat input {};
  if (::fstat(STDIN_FILENO, &input) != 0) return false;
  return S_ISFIFO(input.st_mode) || S_ISSOCK(input.st_mode) || ::isatty(STDIN_FILENO) != 0;
}

std::vector<std::string> options_for_tools(const Options& options, bool is_paged) {
  if (!options.single) return {};

  const SingleOptions& single = *options.single;
  std::vector<std::string> words{"--single=" + single.name, "--database=" + options.database,
                                 "--takeover=" + std::to_string(single.takeover_ms) + "ms"};
  const auto add = [&words](std::string_view name, const std::string& value) {
    words.push_back(option_text(name) + "=" + value);
  };

  for (const auto& [name, value] : codec::settings_in(environ)) {
    const parameter::Declaration* declared = parameter::find(name);
    if (declared != nullptr && declared->scope == parameter::Scope::kConnection) add(name, value);
    if (name == "subdirectories" && codec::means_on(codec::lower_case(value)))
      words.emplace_back("--subdirectories");
  }
  if (is_paged) words.emplace_back("--paged");
  if (options.allows_unreplicated) words.emplace_back("--allow-unreplicated");
  if (!options.files) return words;

  for (const files::Root& root : options.files->roots()) add("files", root.path);
  for (const std::string& pattern : single.files_exclude) add("files_exclude", pattern);
  for (const std::string& path : options.accepted_losses) add("accept_loss", path);
  return words;
}

}  // namespace

bool is_service_launcher(const Options& options) {
  if (!options.single || options.tool) return false;

  const SingleOptions& single = *options.single;
  return single.name == codec::kDefaultLockName || options.files || options.unit || !single.forward.empty() ||
         single.health_check;
}

std::vector<std::string> ctl_run_in(const std::vector<std::string>& command) {
  const auto is_ctl_run = [](const std::string& first, const std::string& second) {
    return std::filesystem::path(first).filename() == "dqlite-ctl" && second == "run";
  };
  return {std::ranges::adjacent_find(command, is_ctl_run), command.end()};
}

std::vector<std::string> tool_command_in(const Options& options) {
  if (!is_service_launcher(options) || options.unit) return {};
  return ctl_run_in(options.program);
}

ServiceCommand::ServiceCommand(const Options& options, bool is_paged)
    : options_(options),
      directory_(node_directory_of(options)),
      is_container_(is_main_process_of_container(own_lineage())),
      record_{command_checksum(options.program), has_open_input(), options_for_tools(options, is_paged)},
      is_due_(is_service_launcher(options)) {}

Status ServiceCommand::announce() {
  if (!is_due_ || !options_.single) return Status::ok();

  const std::string& lock = options_.single->name;
  Descriptor announcement = announce_launcher(directory_, lock, record_.command);
  if (!announcement.is_open()) return Status::ok();
  is_due_ = false;

  // A unit is the service, whatever has been started by hand.
  if (!options_.unit && has_other_command(announcement, record_.command))
    return refusal("the service's launcher on this machine has another command", "stop that launcher first");

  // While the service's container is stopped, only the input tells a single command from a new release.
  const std::optional<LauncherRecord> last = read_launcher_record(directory_, lock);
  if (is_container_ && last && last->command != record_.command && record_.has_input && !last->has_input)
    return refusal("the service on this volume has another command, and is not interactive",
                   "start it once without -i, -t, stdin_open and tty");

  announcement_ = std::move(announcement);
  write_launcher_record(directory_, lock, record_);
  return Status::ok();
}

void ServiceCommand::withdraw() {
  is_due_ = false;
  announcement_ = Descriptor();
}

Status ServiceCommand::refusal(const std::string& cause, const std::string& remedy) const {
  std::string command = "dqlite-ctl run";
  if (!is_container_) command += " --database " + base::shell_word(options_.database);
  if (!is_container_ && has_separate_node(options_))
    command += " --node-directory " + base::shell_word(directory_);
  command += " --";
  for (const std::string& word : options_.program) command += " " + shown_word(word);

  return {
      Code::kInvalid,
      formatted("the command was not started: {}, so this one would wait, and replace the service at a later "
                "move; if it is the service's new command, {}; to run it once{}{}",
                cause, remedy,
                is_container_ ? ", give this to docker exec or docker compose run: " : ", use: ", command)};
}

}  // namespace dqlite::launcher
