#include "extension/programs/ctl/commands/run_command.h"

#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <iostream>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/quoting.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/ctl/commands/tool_service.h"
#include "extension/programs/ctl/usage.h"

namespace dqlite::ctl {
namespace {

Result<launcher::CommandLine> read_tool_line(const std::vector<std::string>& arguments) {
  const launcher::CommandSyntax syntax{.flags = {"if_active", "as_root"},
                                       .options = {"service", "database", "node_directory"},
                                       .stops_at_first_word = true};
  DQLITE_TRY_VALUE(launcher::CommandLine line, launcher::read_command_line(arguments, syntax));
  if (line.wants_help || line.wants_version) return line;

  if (line.words.empty() || line.words[0].empty())
    return Status(Code::kInvalid,
                  "no tool was specified; name it last, as in: dqlite-ctl run -- TOOL ARGUMENT");
  if (line.flags.contains("as_root") && ::geteuid() != 0)
    return Status(Code::kInvalid, "--as-root requires root; use sudo");
  return line;
}

// A tool has no ports, health check or event log, and may take any time to stop. Without files, only --if-active needs the lock.
Result<RunOptions> options_of_tool(const ToolService& service, bool needs_program) {
  const RunOptions& all = service.options;
  if (needs_program && !all.has("single")) {
    return Status(
        Code::kInvalid,
        "--if-active requires a service under --single, but this version of dqlite-run has not started one here; restart "
        "such a service, or omit the option");
  }

  RunOptions options = all.without_single().without({"log"});
  options.add("tool");
  if (needs_program) options.add("tool_if_active");
  if (!needs_program && !all.is_on("files")) return options.with(all.for_commands_without_lock());

  for (const std::string name : {"single", "takeover", "files", "files_exclude", "accept_loss", "paged"}) {
    for (const std::string& value : all.values(name)) options.add(name, value);
  }
  return options;
}

// The service's launcher might be unable to read the files that another user creates.
Status check_caller(const ToolService& service) {
  const bool is_denied =
      ::access(base::node_directory_in(service.directory).c_str(), W_OK | X_OK) != 0 && errno == EACCES;
  const bool needs_own_user = service.options.is_on("files") && service.user.user != 0;
  if (::geteuid() == 0 || ::geteuid() == service.user.user || !(is_denied || needs_own_user))
    return Status::ok();
  return {Code::kRefused, "the tool was not started: it must run as the service's user " +
                              launcher::user_name(service.user.user) + "; use sudo"};
}

// As sudo does. The tool must not look for its settings in root's home.
void export_user(uid_t user) {
  const passwd* account = ::getpwuid(user);
  for (const char* name : {"USER", "LOGNAME"}) ::setenv(name, launcher::user_name(user).c_str(), 1);
  ::setenv("HOME", account != nullptr ? account->pw_dir : "/", 1);
}

// dqlite-run stays root only if the tool or the process for the files needs root.
Status choose_users(const ToolService& service, bool keeps_root, RunOptions& options) {
  if (::geteuid() != 0) return Status::ok();

  const bool has_files = options.is_on("files");
  if (keeps_root) {
    if (has_files) options.add("tool_files_user", launcher::credentials_text(service.launcher_user));
    return Status::ok();
  }

  if (service.user.user != 0) export_user(service.user.user);
  if (!has_files || service.launcher_user.user != 0) return launcher::become_user(service.user);

  options.add("tool_user", launcher::credentials_text(service.user));
  return Status::ok();
}

// dqlite-run is installed beside this program.
Status become_launcher(const RunOptions& options, const std::vector<std::string>& tool) {
  DQLITE_TRY_VALUE(const std::string path, launcher::find_library("dqlite-run"));
  std::vector<std::string> words = options.words();
  words.insert(words.begin(), path);
  words.emplace_back("--");
  words.insert(words.end(), tool.begin(), tool.end());

  ::execv(path.c_str(), launcher::pointers_to(words).data());
  return {Code::kRefused, "cannot run " + path + ": " + std::strerror(errno)};
}

}  // namespace

Status run_tool_command(const std::vector<std::string>& arguments) {
  DQLITE_TRY_VALUE(const launcher::CommandLine line, read_tool_line(arguments));
  if (line.wants_version) return std::cout << "dqlite-ctl " DQLITE_VERSION "\n", Status::ok();
  if (line.wants_help) return std::cout << help_of(**find_subcommand("run")), Status::ok();

  DQLITE_TRY(codec::check_environment(environ));
  DQLITE_TRY_VALUE(const ToolService service, find_tool_service(line));
  DQLITE_TRY(check_caller(service));

  const bool needs_program = line.flags.contains("if_active");
  DQLITE_TRY_VALUE(RunOptions options, options_of_tool(service, needs_program));
  const bool has_node = base::inode_at(base::node_file_in(service.directory, base::kGuestSocketFile)) != 0;
  if (!service.node_unit.empty() && !has_node && !needs_program) {
    return {Code::kRefused, "the tool was not started: the node does not run; run: sudo systemctl start " +
                                base::shell_word(service.node_unit)};
  }

  const bool keeps_root = line.flags.contains("as_root");
  DQLITE_TRY(choose_users(service, keeps_root, options));
  if (service.umask && !keeps_root) ::umask(*service.umask);
  ::unsetenv("DQLITE_NODE_DIRECTORY");  // it may be that of another service
  return become_launcher(options, line.words);
}

}  // namespace dqlite::ctl
