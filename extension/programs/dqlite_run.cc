// dqlite-run: starts a program, whose databases are then replicated without a change in it; or runs a node alone.
//
// It sets the variables of vfs/options/environment.h, lets the dynamic linker load dqlite-preload.so into the program
// and its children, and becomes the program. With --serve, an archive or a secret in a variable, it starts a supervisor
// first (run/supervisor/README.md).
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <functional>
#include <iostream>
#include <optional>
#include <string>
#include <system_error>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/io/scratch_directory.h"
#include "codec/base/io/standard_streams.h"
#include "codec/base/status.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/utf8.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/parameter_options.h"
#include "extension/programs/files/local/unprotected.h"
#include "extension/programs/run/archive_variables.h"
#include "extension/programs/run/check.h"
#include "extension/programs/run/first_import.h"
#include "extension/programs/run/first_restore.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"
#include "extension/programs/run/node_directory.h"
#include "extension/programs/run/node_process.h"
#include "extension/programs/run/paged_start.h"
#include "extension/programs/run/refused_start.h"
#include "extension/programs/run/required_choices.h"
#include "extension/programs/run/run_options.h"
#include "extension/programs/run/single/port_forwarder.h"
#include "extension/programs/run/single/single_supervisor.h"
#include "extension/programs/run/supervisor/supervisor.h"
#include "extension/programs/run/tool/tool_follower.h"
#include "extension/programs/run/tool/tool_reads.h"
#include "extension/programs/run/unit/run_follower.h"
#include "extension/programs/run/unit/unit_program.h"

namespace {

using namespace dqlite;
using launcher::node_directory_of;
using launcher::Options;
using launcher::print_warning;
using launcher::files::Paging;

constexpr int kUsage = 2;
constexpr int kCannotRun = 126;
constexpr int kNotFound = 127;

constexpr const char* kHelp =
    "usage: dqlite-run --database FILE [OPTION...] [-- PROGRAM [ARGUMENT...]]\n"
    "\n"
    "Runs PROGRAM, and replicates the database FILE when the program opens it by its plain path.\n"
    "\n"
    "Example, on each of three machines, with its own address in --listen:\n"
    "  dqlite-run --serve --database /var/lib/app/app.db --listen 10.0.0.1 --join 10.0.0.1,10.0.0.2,10.0.0.3 \\\n"
    "    --tls /etc/dqlite/notes.key -- gunicorn app:application\n"
    "For a systemd service, 'dqlite-ctl setup' does all of this.\n"
    "\n"
    "Options:\n"
    "  --database FILE           the database; DIR/ selects every database in that directory\n"
    "  --listen HOST[:PORT]      this machine's address for the other machines; the default port is 9001\n"
    "  --join HOST[:PORT],...    all machines, including this one; the same list everywhere\n"
    "  --tls KEY                 the file from 'dqlite-ctl key'; required, except on loopback\n"
    "  --tls off                 use no key, so that anyone who can reach the port has full access\n"
    "  --serve                   run the node as long as the program, even while the database is closed; on a new\n"
    "                            machine, the program's queries wait for the cluster's data\n"
    "  --archive LOCATION        copy all transactions to a directory or a bucket, however the program ends\n"
    "  --subdirectories          select every database below DIR/\n"
    "  --import                  replicate all existing databases first, instead of each when it is opened\n"
    "  --check                   start and change nothing, but report whether the SQLite in a program or a library can\n"
    "                            be reached, and what an open would do\n"
    "  --allow-unreplicated      start a program whose SQLite cannot be reached, with a plain file\n"
    "  --accept-loss PATH        without --single, let each machine change its own copy of this database beside FILE,\n"
    "                            such as a cache; may be repeated\n"
    "\n"
    "For a program that must run on one machine at a time:\n"
    "  --single[=NAME]           run the program only while this machine holds the lock NAME; without a NAME,\n"
    "                            it requires one of the next two options\n"
    "  --files DIR               replicate the ordinary files in this directory too; may be repeated; requires\n"
    "                            --forward PORT:PROGRAM_PORT or --forward off\n"
    "  --files off               replicate only the database; a failover loses the program's other files\n"
    "  --files-exclude PATTERN   leave out names such as logs, or paths such as data/cache; may be repeated;\n"
    "                            such a directory is itself created on each machine that runs the program\n"
    "  --accept-loss PATH        let other machines start the program without the changes of PATH that cannot be\n"
    "                            stored; may be repeated\n"
    "  --takeover TIME           start it on another machine this long after a failure; 10s by default\n"
    "  --stop-timeout TIME       kill it this long after a stop or a move; by default 30s after an automatic move,\n"
    "                            or after any move with --health-check; also limits the wait for slow clients at an exit\n"
    "  --forward [HOST:]PORT:PROGRAM_PORT\n"
    "                            pass TCP connections from every machine to the program; may be repeated\n"
    "  --forward off             let no response wait for the files; a failover can lose an answered upload\n"
    "  --forward [HOST:]PORT [--forward-to [HOST:]PORT]\n"
    "                            listen only while waiting, on the program's port, unless --forward-to names another\n"
    "  --forward-as-remote=off   reach the program from 127.0.0.1 instead of this machine's address; it may then\n"
    "                            trust every visitor as a local client\n"
    "  --health-check PORT|URL   move or restart the program if it does not answer there, as in 8000 or\n"
    "                            http://localhost:8000/health\n"
    "  --health-timeout TIME     do so after this long without a success; 30s by default\n"
    "  --health-start-period TIME\n"
    "                            add this time before the program's first success; 10m by default\n"
    "  --paged                   store FILE page by page with those files; implied if the program's SQLite cannot be\n"
    "                            reached, as in a static or pure Go program, unless a script starts it\n"
    "  --node-directory DIR      keep the node of such a program in DIR, outside the program's own directories;\n"
    "                            required for a new node\n"
    "\n"
    "'dqlite-ctl setup' also writes --unit, --if-active LOCK and --while-active LOCK into its drop-ins.\n"
    "'dqlite-ctl run -- TOOL' runs a service's tool, for which it passes --tool, --tool-if-active, --tool-user and\n"
    "--tool-files-user.\n"
    "\n"
    "Without a program, only the node runs, until SIGTERM. A new node without --join then creates a cluster.\n"
    "\n"
    "Each URI parameter is also an option, such as --timeout, --voters or --read (see docs/reference.md), and an\n"
    "environment variable, such as DQLITE_DATABASE, DQLITE_LISTEN or DQLITE_JOIN. The node remembers those with a *:\n";

int fail(int code, const std::string& message) {
  launcher::print_problem(LOG_ERR, message);
  return code;
}

std::string variable(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string joined(const std::string& first, const std::string& second) {
  return first + (first.empty() || second.empty() ? "" : ":") + second;
}

// The library comes first, since another one that is preloaded may be an SQLite. LD_PRELOAD is split at spaces
// and colons, and LD_LIBRARY_PATH at semicolons and colons; neither has an escape.
Status preload(std::filesystem::path library) {
  const std::string folder = library.parent_path().string();
  if (folder.find_first_of(" :") != std::string::npos) {
    if (folder.find_first_of(";:") != std::string::npos) {
      return {Code::kInvalid, "cannot preload a library from " + folder +
                                  ": the path contains ':' or ';'; install dqlite-run elsewhere"};
    }
    ::setenv("LD_LIBRARY_PATH", joined(variable("LD_LIBRARY_PATH"), folder).c_str(), 1);
    library = library.filename();
  }
  ::setenv("LD_PRELOAD", joined(library.string(), variable("LD_PRELOAD")).c_str(), 1);
  return Status::ok();
}

// Fails if the program would write to a plain file, unless that is allowed.
Status admit(const Reachability& found) {
  const bool writes_plain_file = found.reach == kUnreachable || found.reach == kPrivileged;
  if (writes_plain_file && variable("DQLITE_ALLOW_UNREPLICATED") != "1") {
    return {Code::kRefused,
            launcher::explanation_of(found) +
                ". The program was not started; --allow-unreplicated starts it with a plain file" +
                (found.reach == kUnreachable ? ". " + launcher::paged_advice() : "")};
  }
  if (found.reach != kReachable && found.reach != kUnknown) print_warning(launcher::explanation_of(found));
  return Status::ok();
}

// True if the node needs its own process, because a process of the program that lacks a secret cannot run it.
bool must_host_for_secrets() {
  if (!launcher::has_secret_in_variable()) return false;

  const Status found = launcher::open_system_sqlite().status();
  if (!found.is_ok())
    print_warning("only processes that inherit the secret variables can run the node: " + found.message());
  return found.is_ok();
}

// Without --serve, a program may take a missing file as the sign of its first start, so the node must not create the file.
std::string database_to_serve(const Options& options) {
  std::error_code ignored;
  if (options.serves || std::filesystem::exists(options.database, ignored)) return options.database;
  return node_directory_of(options) + "/";
}

// An archive needs a process that outlives the program, which a signal or _exit() may end at any time. Returns the exit
// status from `execute`, which runs the program.
Result<int> start_with_node_processes(const Options& options, const std::string& extension, Reach reach,
                                      const std::function<int()>& execute) {
  const bool may_host =
      !codec::means_off(codec::lower_case(codec::settings_in(environ)["may_host"])) && reach != kUnreachable;
  const bool serves = options.serves || (may_host && must_host_for_secrets());

  // A node process imports by itself, so that the node does not restart before the program.
  if (reach != kUnreachable && !serves) DQLITE_TRY(launcher::maybe_import_first(options.database, extension));

  const bool archives = launcher::names_archive("archive") && may_host;
  if (!serves && !archives) return execute();

  const std::string directory = node_directory_of(options);
  const bool joins = !codec::settings_in(environ)["join"].empty();
  // A container's entry point also starts its tools.
  const bool is_tool = options.tool || !launcher::ctl_run_in(options.program).empty();
  const launcher::NodeTask task{.database = database_to_serve(options),
                                .directory = directory,
                                .extension = extension,
                                .serves = serves,
                                .may_be_script = launcher::may_run_shell(options.program),
                                .delays_statements = serves && joins,
                                .restarts_program = options.serves && !is_tool,
                                .is_tool = is_tool};
  if (serves) {
    return launcher::start_supervisor(task, Status::ok, [&] {
      launcher::note_archive_compared(directory);
      launcher::note_import_done();
      if (archives && variable("DQLITE_ARCHIVE_KEY").empty())
        ::setenv("DQLITE_RUN_KEYLESS", options.database.c_str(), 1);
      return execute();
    });
  }

  if (const Status found = launcher::open_system_sqlite().status(); !found.is_ok()) {
    print_warning("the last transactions are archived only if the program calls exit(): " + found.message());
    return execute();
  }
  return launcher::start_supervisor(
      task, [&] { return launcher::restore_first(directory, extension); }, execute);
}

// Returns only if the program cannot be run.
int become(const Options& options) {
  launcher::forget_saved_secrets();
  const std::vector<char*> arguments = launcher::pointers_to(options.program);
  ::execvp(arguments[0], arguments.data());
  const int error = errno;
  return fail(
      error == ENOENT ? kNotFound : kCannotRun,
      formatted("cannot run {}: {}{}", options.program[0], std::strerror(error), options.advice_on_program));
}

// Returns only if `command` cannot be run.
int become_command(Options options, std::vector<std::string> command) {
  options.program = std::move(command);
  return become(options);
}

// Returns only if the program cannot be run.
int become_with_preload(const Options& options, const std::string& library, bool accepts_preload) {
  if (!accepts_preload) return become(options);

  if (const Status set = preload(library); !set) return fail(1, set.message());
  ::setenv("DQLITE_WATCHED", codec::without_links(options.database).c_str(), 1);
  return become(options);
}

// Returns only if the program cannot be run. `run` is set if this process is the program of a lock.
int become_program_or_unit(const Options& options, const std::string& library, bool is_plain,
                           const std::optional<launcher::RunDetails>& run) {
  const auto launch = [&](const std::vector<std::string>& words) {
    Options command = options;
    command.program = words;
    const std::optional<Reachability> reach = launcher::examine_command(words, false);
    return become_with_preload(command, library, !is_plain && (!reach || reach->accepts_preload != 0));
  };
  if (options.unit) launcher::run_unit_program(*options.unit, launch, node_directory_of(options), run);
  return launch(options.program);
}

[[noreturn]] void follow_run(const Options& options, const std::string& library) {
  if (options.is_paged) ::unsetenv("DQLITE_DATABASE");

  const launcher::FollowerTask task{
      node_directory_of(options), options.if_active + options.while_active,
      [&] { return become_program_or_unit(options, library, options.is_paged, std::nullopt); }, options.unit};
  if (!options.if_active.empty()) launcher::run_if_active(task);
  launcher::run_while_active(task);
}

// Does not try the exec, which would run the program without its lock if it succeeded.
int refuse_program(const Options& options) {
  const std::string& program = options.program[0];
  const bool is_path = program.contains('/');
  if (is_path && ::access(program.c_str(), X_OK) != 0 && errno == EACCES)
    return fail(kCannotRun, "cannot run " + program + ": " + std::strerror(EACCES));

  return fail(kNotFound, "cannot run " + program + ": the program or its interpreter was not found" +
                             options.advice_on_program);
}

// This is the first step of a start that may change the disk.
Status place_node(const Options& options, Paging paging) {
  DQLITE_TRY(launcher::check_node_directory(options, paging != Paging::kOff));
  return launcher::prepare_node_directory(options);
}

launcher::SingleOptions single_options_of(const Options& options) {
  launcher::SingleOptions single = *options.single;
  single.is_unit = options.unit.has_value();
  single.preserves_runtime_directory = !options.unit || options.unit->preserves_runtime_directory;
  single.is_tool = options.tool.has_value();
  single.program = options.program[0];

  // A job's lock may guard a step of a service whose store takes care of the file.
  const bool is_only_protection =
      !options.files && (single.is_files_off || launcher::is_service_launcher(options));
  single.imports_late = is_only_protection && !single.is_tool &&
                        variable("DQLITE_ALLOW_UNREPLICATED") != "1" &&
                        codec::without_links(options.database).has_filename();
  return single;
}

std::optional<launcher::files::FilesTask> files_task_of(const Options& options, const std::string& extension,
                                                        Paging paging) {
  if (!options.files) return std::nullopt;
  return launcher::files::FilesTask{*options.files,
                                    options.single->name,
                                    node_directory_of(options),
                                    options.database,
                                    extension,
                                    std::chrono::milliseconds(options.single->takeover_ms),
                                    paging,
                                    codec::means_on(codec::lower_case(variable("DQLITE_SUBDIRECTORIES"))),
                                    options.accepted_losses,
                                    options.tool ? options.tool->files_user : std::nullopt};
}

// Returns only if the supervisor cannot begin.
int supervise_with_lock(const Options& options, const std::string& extension, Paging paging,
                        launcher::ServiceCommand& command,
                        const std::function<int(const launcher::RunDetails&)>& execute) {
  const launcher::NodeTask task{.database = launcher::export_node_database(options, paging),
                                .directory = node_directory_of(options),
                                .extension = extension,
                                .serves = true,
                                .claims = true,
                                .may_be_script = !options.unit && launcher::may_run_shell(options.program),
                                .restarts_program = launcher::is_service_launcher(options)};
  std::optional<launcher::files::FilesTask> files = files_task_of(options, extension, paging);
  // The output of a tool may be its result, such as an export.
  if (files) files->keeps_output_local = !options.tool;
  if (files && options.unit) files->inputs = {*options.unit, files->state_path(launcher::kRestartNoteEnding)};

  return fail(
      1, launcher::supervise_single(task, single_options_of(options), files, command, execute).message());
}

// Returns only if the supervisor cannot begin.
int run_single(const Options& options, const std::string& extension, const std::string& library,
               const std::optional<Reachability>& reach) {
  if (!reach) return refuse_program(options);

  const Paging paging = launcher::paging_of(options, reach->reach);
  const Status admitted = paging == Paging::kRequired ? launcher::check_paged_file(options) : admit(*reach);
  if (!admitted.is_ok()) return fail(1, admitted.message());
  if (const Status chosen = launcher::check_required_choices(options); !chosen)
    return fail(kUsage, chosen.message());

  if (const Status placed = place_node(options, paging); !placed) return fail(1, placed.message());
  launcher::ServiceCommand command(options, paging == Paging::kRequired);
  if (const Status announced = command.announce(); !announced) return fail(kUsage, announced.message());

  for (const std::string& line : launcher::paged_notices(options, paging))
    launcher::print_problem(LOG_INFO, line);
  launcher::warn_if_paged_for_c_library(options, paging, *reach);
  launcher::warn_of_files_without_volume(options);

  return supervise_with_lock(options, extension, paging, command, [&](const launcher::RunDetails& run) {
    const bool is_plain = launcher::export_program_database(options, paging);
    if (options.unit) return become_program_or_unit(options, library, is_plain, run);
    return become_with_preload(options, library, !is_plain && reach->accepts_preload != 0);
  });
}

// Unlike the service, a tool never falls back to a plain file, because nobody would notice that it has stored nothing.
Status admit_tool(const Reachability& found, Paging paging) {
  if (paging != Paging::kOff) return Status::ok();
  if (found.reach != kUnreachable && found.reach != kPrivileged) return admit(found);
  return {Code::kRefused, "the tool was not started, because its changes would not be replicated: " +
                              launcher::explanation_of(found) +
                              ". Use 'dqlite-ctl sql' instead, or run it on a copy from 'dqlite-ctl backup'"};
}

// The part of `dqlite-ctl run` for a service with a lock (run/tool/README.md). Returns only if the tool cannot be run.
int run_tool_with_lock(const Options& options, const std::string& extension, const std::string& library,
                       const Reachability& reach) {
  const Paging paging = launcher::paging_of_tool(options);
  const auto execute = [&] {
    const Status changed =
        options.tool->user ? launcher::become_tool_user(*options.tool->user) : Status::ok();
    if (!changed.is_ok()) return fail(1, changed.message());

    ::setenv("DQLITE_MAY_HOST", "0", 1);
    const bool is_plain = launcher::export_program_database(options, paging);
    return become_with_preload(options, library, !is_plain && reach.accepts_preload != 0);
  };
  const launcher::FollowedTool tool{{node_directory_of(options), options.single->name, extension},
                                    files_task_of(options, extension, paging),
                                    launcher::may_run_shell(options.program),
                                    execute};
  if (tool.files && launcher::is_part_of_run(*tool.files)) launcher::follow_with_tool(tool, std::nullopt);
  // A process has one fence, so the tool of a replaced instance could commit with that of this lock.
  if (tool.files && !variable("DQLITE_RUN_FENCE").empty())
    return fail(
        kUsage,
        "the tool was not started: it needs the service's lock, but runs under another lock of --single; start it outside that lock");

  if (!options.tool->needs_program && !launcher::await_place_for_tool(tool.lock)) return 1;
  if (const auto run = launcher::ActiveRun::find(tool.lock.directory, tool.lock.name))
    launcher::follow_with_tool(tool, run);
  if (options.tool->needs_program) return 0;

  if (const Status placed = place_node(options, paging); !placed) return fail(1, placed.message());
  launcher::ServiceCommand command(options, /*is_paged=*/false);
  return supervise_with_lock(options, extension, paging, command,
                             [&](const launcher::RunDetails&) { return execute(); });
}

// Returns only if the program cannot be run.
int become_without_lock(const Options& options, const std::string& extension, const std::string& library,
                        const Reachability& reach) {
  const Result<int> status = start_with_node_processes(options, extension, reach.reach, [&] {
    return become_with_preload(options, library, reach.accepts_preload != 0);
  });
  return status.is_ok() ? *status : fail(1, status.status().message());
}

// The part of `dqlite-ctl run` that follows its choice of the service. Returns only if the tool cannot be run.
int run_tool(const Options& options, const std::string& extension, const std::string& library,
             const Reachability& reach) {
  if (const Status admitted = admit_tool(reach, launcher::paging_of_tool(options)); !admitted)
    return fail(1, admitted.message());
  if (const Status watched = launcher::watch_tool_reads(); !watched) return fail(1, watched.message());
  if (options.single) return run_tool_with_lock(options, extension, library, reach);

  if (const Status forked = launcher::fork_watched_tool(); !forked) return fail(1, forked.message());
  return become_without_lock(options, extension, library, reach);
}

// Variables with untidy names get their exact ones, since shells do not pass the others on.
void export_settings(const Options& options, const std::string& extension) {
  const codec::Settings inherited = codec::settings_in(environ);
  for (const auto& [name, value] : inherited) {
    if (parameter::find(name) != nullptr) ::setenv(codec::variable_of(name).c_str(), value.c_str(), 0);
  }
  for (const auto& [name, value] : options.variables) {
    if (value != base::kKeyInVariable) ::setenv(name.c_str(), value.c_str(), 1);
  }
  ::setenv("DQLITE_DATABASE", options.database.c_str(), 1);
  if (!options.node_directory.empty()) ::setenv("DQLITE_NODE_DIRECTORY", options.node_directory.c_str(), 1);
  ::setenv("DQLITE_EXTENSION", extension.c_str(), 1);
  base::provide_scratch_directory(base::node_directory_in(node_directory_of(options)));
  for (const std::string& warning : launcher::export_archive_variables()) print_warning(warning);
}

int check(const Options& options) {
  int code = 0;
  Paging paging = launcher::paging_of(options, kUnknown);
  if (!options.program.empty()) {
    const std::optional<Reachability> found = launcher::examine_command(options.program, true);
    if (!found) {
      return fail(kNotFound, "cannot check " + options.program[0] +
                                 ": it is not a program or a regular file, or its interpreter is missing" +
                                 options.advice_on_program);
    }
    const bool is_usable = found->reach == kReachable || found->reach == kOtherProcessor;
    paging = launcher::paging_of(options, found->reach);
    code = is_usable || paging != Paging::kOff ? 0 : 1;

    const bool needs_advice = code != 0 && found->reach == kUnreachable;
    std::cout << base::one_line(launcher::explanation_of(*found))
              << (needs_advice ? ". " + launcher::paged_advice() : "") << "\n";
  }
  // An unreachable program has been told its options, and `off` is not among them.
  const Status chosen = code == 0 ? launcher::check_required_choices(options) : Status::ok();
  if (!chosen.is_ok()) return fail(kUsage, chosen.message());

  for (const std::string& line : launcher::paged_notices(options, paging))
    std::cout << base::one_line(line) << "\n";
  if (options.database.empty()) return code;
  const int refused = options.judges_only_program ? code : 1;
  Status usable = paging == Paging::kRequired ? launcher::check_paged_file(options) : Status::ok();
  if (usable.is_ok()) usable = launcher::check_node_directory(options, paging != Paging::kOff);
  if (!usable.is_ok()) return fail(refused, usable.message());

  const Result<std::string> extension = launcher::find_library("dqlite.so");
  if (!extension) return fail(refused, extension.status().message());
  export_settings(options, *extension);
  launcher::export_node_database(options, paging);
  if (code != 0) std::cout << "The next lines hold only for a program that can be reached.\n";
  // The launcher of a unit never runs the node, whose own unit is checked separately.
  if (!options.unit && !launcher::print_open_plan(*extension, !options.program.empty())) return refused;
  if (options.files && !options.program.empty()) {
    const std::string paged_database =
        paging == Paging::kOff ? "" : codec::without_links(options.database).string();
    const Result<std::vector<std::string>> warnings = launcher::files::check_directories(
        *options.files, {node_directory_of(options), paged_database, options.accepted_losses});
    if (!warnings.is_ok()) return fail(refused, warnings.status().message());
    for (const std::string& warning : *warnings) print_warning(warning);
  }
  if (!options.single) return code;

  // Only the check of a unit is known to run with the privileges of the later launcher.
  const Status permitted = launcher::check_forward_permission(options.single->forward);
  if (!permitted.is_ok() && options.unit) return fail(refused, permitted.message());
  if (!permitted.is_ok()) print_warning(permitted.message());
  std::cout << base::one_line(launcher::describe(*options.single)) << "\n";
  return code;
}

int run(const std::vector<std::string>& words) {
  const Result<Options> options = launcher::read_options(words, codec::settings_in(environ));
  if (options.is_ok() && options->wants_help) return std::cout << kHelp << launcher::parameters_help(), 0;
  if (options.is_ok() && options->wants_version) return std::cout << "dqlite-run " DQLITE_VERSION "\n", 0;

  // A misread variable is reported first, because it may be the cause of the other failure.
  if (const Status readable = codec::check_environment(environ); !readable.is_ok())
    return fail(kUsage, readable.message());
  if (!options) return fail(kUsage, options.status().message());

  for (const std::string& warning : options->warnings) print_warning(warning);
  if (options->checks) return check(*options);

  const Result<std::string> found = launcher::find_library("dqlite.so");
  const Result<std::string> preloaded = launcher::find_library("dqlite-preload.so");
  if (!found || !preloaded) return fail(1, (found ? preloaded : found).status().message());
  const std::string& extension = *found;
  export_settings(*options, extension);
  if (!options->single && !options->follows_run()) {
    if (const Status placed = place_node(*options, Paging::kOff); !placed) return fail(1, placed.message());
  }
  if (options->program.empty()) {
    base::fill_standard_streams();
    launcher::warn_if_hidden_behind_shell();
    const Status ended =
        launcher::run_node(launcher::export_node_database(*options, Paging::kOff), extension);
    return ended ? 0 : fail(1, ended.message());
  }

  if (std::vector<std::string> tool = launcher::tool_command_in(*options); !tool.empty())
    return become_command(*options, std::move(tool));
  if (options->allows_unreplicated && !options->tool) ::setenv("DQLITE_ALLOW_UNREPLICATED", "1", 1);
  if (options->follows_run()) follow_run(*options, *preloaded);
  const std::optional<Reachability> reach = launcher::examine_command(options->program, false);
  if (options->tool) {
    launcher::omit_progress();
    return reach ? run_tool(*options, extension, *preloaded, *reach) : refuse_program(*options);
  }
  if (options->single) {
    const int code = run_single(*options, extension, *preloaded, reach);
    if (code != kUsage)
      launcher::report_refused_start(single_options_of(*options), node_directory_of(*options), extension);
    return code;
  }

  // The exec will fail, and a node would remember the options of a command line that may be cut off.
  if (!reach) return become_with_preload(*options, *preloaded, true);
  if (const Status admitted = admit(*reach); !admitted) return fail(1, admitted.message());
  return become_without_lock(*options, extension, *preloaded, *reach);
}

}  // namespace

int main(int count, char** words) {
  try {
    return run({words + 1, words + count});
  } catch (const std::exception& error) {
    return fail(1, error.what());
  }
}
