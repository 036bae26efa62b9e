#include "extension/programs/ctl/commands/running_launchers.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/database_path.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/process_status.h"
#include "extension/programs/ctl/setup/local_processes.h"

namespace dqlite::ctl {
namespace {

using launcher::ProcessStatus;
using ProcessTable = std::map<pid_t, ProcessStatus>;

struct ProcessStart {
  std::vector<std::string> arguments{};
  codec::Settings variables{};
  std::filesystem::path directory{};
};

std::vector<std::string> words_in_file(const std::string& path) {
  const std::string text = base::read_text_file(path).value_or("");
  std::vector<std::string> words;
  for (size_t begin = 0, end = 0; (end = text.find('\0', begin)) != std::string::npos; begin = end + 1)
    words.push_back(text.substr(begin, end - begin));
  return words;
}

ProcessStart start_of(const ProcessStatus& process) {
  const std::string folder = "/proc/" + std::to_string(process.pids.front());
  ProcessStart start{words_in_file(folder + "/cmdline")};
  const auto read = [&] {
    std::error_code ignored;
    start.directory = std::filesystem::read_symlink(folder + "/cwd", ignored);
    start.variables = codec::settings_in(launcher::pointers_to(words_in_file(folder + "/environ")).data());
  };
  read();

  // Root in a container usually lacks CAP_SYS_PTRACE.
  if (start.directory.empty())
    base::access_files_as(process.credentials.user, process.credentials.group, read);
  return start;
}

// True if another person has started the process after a login. System services and their containers have no login ID, and `sudo` keeps it.
bool is_of_other_login(const std::string& pid) {
  constexpr std::string_view kNoLogin = "4294967295";
  const std::optional<std::string> login = base::read_text_file("/proc/" + pid + "/loginuid");
  return login && *login != kNoLogin && login != base::read_text_file("/proc/self/loginuid");
}

// The host of containers sees their processes too, but not their files.
ProcessTable processes_of_own_namespace() {
  const std::optional<ProcessStatus> own = launcher::read_process_status("self");
  ProcessTable processes;
  for (const std::string& id : launcher::visible_pids()) {
    std::optional<ProcessStatus> status = launcher::read_process_status(id);
    if (own && status && !status->has_exited && status->pids.size() == own->pids.size() &&
        status->pids != own->pids)
      processes.emplace(status->pids.front(), std::move(*status));
  }
  return processes;
}

// Returns the absolute paths of --accept-loss, or else of its variable. `typed` has the values of the option.
RunOptions accepted_losses(const ProcessStart& start, const RunOptions::Words& typed,
                           const std::string& database) {
  RunOptions options;
  for (const std::string& path : typed) options.add("accept_loss", start.directory / codec::with_home(path));

  const auto variable = start.variables.find("accept_loss");
  if (!typed.empty() || variable == start.variables.end()) return options;

  const std::filesystem::path directory = codec::without_links(database).parent_path();
  for (const std::string& entry : base::parts_of(variable->second, ":"))
    options.add("accept_loss", directory / entry);
  return options;
}

std::optional<RunningLauncher> launcher_in(const ProcessStatus& process) {
  // The name, arguments and variables of a set-user-ID program are those that its caller has chosen.
  if (process.real_user != 0 && process.real_user != process.credentials.user) return std::nullopt;

  ProcessStart start = start_of(process);
  RunningLauncher found{.is_supervisor = process.name == "dqlite-run"};
  if (start.directory.empty() || start.arguments.empty()) return std::nullopt;

  // dqlite-run sets the first variable for its program. A program under --single has a supervisor, which says more.
  if (!found.is_supervisor &&
      (!start.variables.contains("extension") || start.variables.contains("run_fence")))
    return std::nullopt;

  RunOptions::Words typed_losses;
  if (found.is_supervisor) {
    const Result<launcher::CommandLine> line =
        read_launcher_line({start.arguments.begin() + 1, start.arguments.end()});
    if (!line.is_ok()) return std::nullopt;

    found.has_program = !line->words.empty();
    for (const std::string& flag : line->flags) found.options.add(flag);
    for (const auto& [name, value] : line->values) found.options.add(name, value);
    if (line->lists.contains("accept_loss")) typed_losses = line->lists.at("accept_loss");
  }

  for (const auto& [name, value] : start.variables) {
    if (found.options.has(name)) continue;
    if (name == "database" || name == "node_directory" || parameter::find(name) != nullptr)
      found.options.add(name, value);
    if (name == "subdirectories" && codec::means_on(codec::lower_case(value))) found.options.add(name);
  }

  RunOptions paths;
  for (const std::string name : {"database", "node_directory"}) {
    if (found.options.has(name))
      paths.add(name, start.directory / codec::with_home(found.options.value(name)));
  }
  found.options = found.options.with(paths);
  if (!found.options.has("database")) return std::nullopt;
  found.options = found.options.with(accepted_losses(start, typed_losses, found.options.value("database")));

  // Any user can give a process such arguments.
  const bool is_foreign =
      ::geteuid() == 0 &&
      !may_write(process.credentials, directory_of_database(found.options.value("database")));
  return is_foreign ? std::nullopt : std::optional(std::move(found));
}

// Returns the credentials of `top` and of its descendants, level by level, without the helpers of dqlite-run.
std::vector<launcher::Credentials> users_below(const ProcessTable& processes, pid_t top) {
  std::vector<launcher::Credentials> users{processes.at(top).credentials};
  std::vector<pid_t> parents{top};
  for (size_t next = 0; next < parents.size(); next++) {
    for (const auto& [pid, process] : processes) {
      if (process.parent != parents[next] || process.name.starts_with("dqlite-")) continue;

      parents.push_back(pid);
      users.push_back(process.credentials);
    }
  }
  return users;
}

}  // namespace

launcher::Credentials RunningLauncher::user_of_program(const launcher::Credentials& owner_of_data) const {
  const size_t main_processes = std::min<size_t>(users.size(), is_supervisor ? 2 : 1);
  for (size_t index = 0; index < main_processes; index++) {
    if (users[index].user != 0) return users[index];
  }

  const auto worker = std::ranges::find(users, owner_of_data.user, &launcher::Credentials::user);
  return worker != users.end() ? *worker : owner_of_data;
}

std::string directory_of_database(const std::string& database) {
  return base::locate_database(codec::without_links(database)).directory;
}

std::vector<RunningLauncher> running_launchers() {
  const ProcessTable processes = processes_of_own_namespace();
  std::map<pid_t, RunningLauncher> candidates;
  for (const auto& [pid, process] : processes) {
    if (std::optional<RunningLauncher> found = launcher_in(process))
      candidates.emplace(pid, std::move(*found));
  }

  const auto rank = [](const RunningLauncher& each) {
    return std::pair(each.has_program && each.is_supervisor, each.is_supervisor);
  };
  std::map<std::string, RunningLauncher> by_directory;
  for (auto& [pid, found] : candidates) {
    // The children of a launcher have its arguments or its variables.
    if (candidates.contains(processes.at(pid).parent)) continue;

    found.users = users_below(processes, pid);
    found.is_personal = found.users.front().user != 0 && is_of_other_login(std::to_string(pid));
    const auto known =
        by_directory.try_emplace(directory_of_database(found.options.value("database")), found).first;
    if (rank(found) > rank(known->second)) known->second = found;
  }

  std::vector<RunningLauncher> launchers;
  launchers.reserve(by_directory.size());
  for (auto& [directory, found] : by_directory) launchers.push_back(std::move(found));
  return launchers;
}

}  // namespace dqlite::ctl
