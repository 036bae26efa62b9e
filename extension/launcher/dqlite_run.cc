// dqlite-run: starts a program, whose databases are then replicated without a change in it; or runs a node alone.
//
// It sets the variables of vfs/options/environment.h, lets the dynamic linker load dqlite-preload.so into the program
// and its children, and becomes the program. With --serve or an archive it stays the program's parent instead
// (node_process.h).
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <iostream>
#include <map>
#include <string>
#include <vector>

#include "codec/base/status.h"
#include "extension/launcher/command_line.h"
#include "extension/launcher/installed_files.h"
#include "extension/launcher/node_process.h"
#include "extension/launcher/reachability.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"
#include "vfs/os/database_path.h"

namespace {

using namespace dqlite;

constexpr int kUsage = 2;
constexpr int kCannotRun = 126;
constexpr int kNotFound = 127;

constexpr const char* kHelp =
    "usage: dqlite-run --database FILE [--listen HOST:PORT] [--join HOST:PORT,...] [--tls KEY]\n"
    "                  [--PARAMETER VALUE ...] [--serve] [--allow-unreplicated] [-- PROGRAM [ARGUMENT...]]\n"
    "       dqlite-run --check -- PROGRAM\n"
    "\n"
    "Runs PROGRAM, and replicates the database FILE when the program opens it by its plain path. If FILE is a\n"
    "directory (DIR/), every database in it is replicated; with --subdirectories, every database below it.\n"
    "\n"
    "Without a program, only the node runs, until SIGTERM. A new node without --join then creates a cluster.\n"
    "With --serve, the node runs for as long as the program does, whether or not the program opens the database.\n"
    "With --archive, a restore precedes the program, and the last transactions are archived however the program ends.\n"
    "\n"
    "A program whose own SQLite cannot be reached is not started, unless --allow-unreplicated is given.\n"
    "--check reports whether the SQLite in a program or a library can be reached, and runs nothing.\n"
    "\n"
    "Each URI parameter is also an option, such as --timeout, --voters or --read (see docs/reference.md), and an\n"
    "environment variable, such as DQLITE_DATABASE, DQLITE_LISTEN or DQLITE_JOIN.\n";

// The command line of dqlite-run.
struct Options {
  bool wants_help = false;
  bool wants_version = false;
  bool serves = false;                           // --serve
  bool checks = false;                           // --check
  bool allows_unreplicated = false;              // --allow-unreplicated
  std::map<std::string, std::string> variables;  // to be set: DQLITE_LISTEN, db1:9001
  std::string database;                          // absolute
  std::vector<std::string> program;              // with its arguments; empty: only the node runs
};

// `origin`: the option or variable that `typed` comes from.
Status set_database(const std::string& typed, const char* origin, Options& options) {
  if (typed.empty()) {
    return {
        Code::kInvalid,
        "no database was specified; name it before the program, as in: dqlite-run --database /path/to/app.db -- PROGRAM"};
  }
  const Result<std::string> absolute = vfs::absolute_database_path(typed);
  if (!absolute) return absolute.status().in(origin);
  const std::filesystem::path path = vfs::without_links(*absolute);
  if (Status usable = vfs::check_directory_of(path); !usable) return usable.in(origin);
  options.database = *absolute;
  return Status::ok();
}

// Refuses the values that the library would ignore.
Status check_keywords(const launcher::CommandLine& line) {
  if (const auto given = line.values.find("subdirectories"); given != line.values.end()) {
    if (const std::string word = vfs::lower_case(given->second);
        !vfs::means_on(word) && !vfs::means_off(word))
      return Status(Code::kInvalid,
                    "invalid --subdirectories '" + given->second + "': expected 1, 0 or no value");
  }
  if (const auto role = line.values.find("role");
      role != line.values.end() && !role->second.empty() && vfs::lower_case(role->second) != "standby")
    return Status(Code::kInvalid, "invalid --role '" + role->second +
                                      "': expected standby; omit the option for a member that may vote");
  return Status::ok();
}

// Reads `--name value` and `--name=value` up to `--` or the first word that is no option: the program. `database`: what
// DQLITE_DATABASE says already; empty if it is not set.
Result<Options> read_options(const std::vector<std::string>& arguments, const std::string& database) {
  launcher::CommandSyntax syntax{.flags = {"serve", "check", "allow_unreplicated", "subdirectories"},
                                 .options = {"database"},
                                 .stops_at_first_word = true};
  syntax.options.insert(syntax.options.end(), vfs::kParameterNames.begin(), vfs::kParameterNames.end());
  DQLITE_TRY_VALUE(const launcher::CommandLine line, launcher::read_command_line(arguments, syntax));
  Options options;
  options.wants_help = line.wants_help;
  options.wants_version = line.wants_version;
  if (options.wants_help || options.wants_version) return options;
  options.serves = line.flags.contains("serve");
  options.checks = line.flags.contains("check");
  options.allows_unreplicated = line.flags.contains("allow_unreplicated");
  options.program = line.words;
  if (options.checks && options.program.empty())
    return Status(Code::kInvalid,
                  "--check requires a program or a library, as in: dqlite-run --check -- PROGRAM");
  if (options.checks) return options;
  for (const auto& [name, value] : line.values) options.variables.emplace(vfs::variable_of(name), value);
  if (line.flags.contains("subdirectories")) options.variables.emplace("DQLITE_SUBDIRECTORIES", "1");
  DQLITE_TRY(check_keywords(line));
  // An option comes before the environment, also where that has the parameter's other name.
  if (options.variables.contains("DQLITE_TIMEOUT")) options.variables.emplace("DQLITE_COMMIT_TIMEOUT", "");
  // The program may change its directory before it opens the database.
  if (const auto tls = options.variables.find("DQLITE_TLS"); tls != options.variables.end()) {
    const Result<std::string> path = vfs::key_path_of(tls->second);
    if (!path) return path.status().in("--tls");
    if (!path->empty()) tls->second = *path;
  }
  for (const std::string_view name : {"archive", "restore_from"}) {
    const auto archive = options.variables.find(vfs::variable_of(name));
    if (archive == options.variables.end()) continue;
    const Result<std::string> location = vfs::archive_location_of(archive->second);
    if (!location) return location.status().in(launcher::option_text(name));
    if (!location->empty()) archive->second = *location;
  }
  if (const auto log = options.variables.find("DQLITE_LOG"); log != options.variables.end())
    log->second = vfs::log_destination_of(log->second);
  const auto given = options.variables.extract("DQLITE_DATABASE");
  const Status set = given ? set_database(given.mapped(), "--database", options)
                           : set_database(database, "DQLITE_DATABASE", options);
  if (!set) return set;
  return options;
}

int fail(int code, const std::string& message) {
  std::cerr << "dqlite-run: " << message << "\n";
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

int check(const std::string& command) {
  std::string file = launcher::executable_of(command);
  // Libraries and addons need not be executable.
  if (std::error_code ignored; file.empty() && std::filesystem::is_regular_file(command, ignored))
    file = command;
  if (file.empty())
    return fail(kNotFound, "cannot check " + command +
                               ": it is not a program or a regular file, or its interpreter is missing");
  const launcher::Reachability found = launcher::reachability_of(file);
  std::cout << found.explanation << "\n";
  return found.reach == launcher::Reach::kReachable ? 0 : 1;
}

// Fails if the program would write to a plain file, unless that is allowed.
Status admit(const launcher::Reachability& found) {
  if (found.reach == launcher::Reach::kUnreachable && variable("DQLITE_ALLOW_UNREPLICATED") != "1") {
    return {Code::kRefused, found.explanation +
                                ". The program was not started; --allow-unreplicated starts it "
                                "with a plain file"};
  }
  if (found.reach == launcher::Reach::kUnreachable || found.reach == launcher::Reach::kUncertain)
    std::cerr << "dqlite-run: warning: " << found.explanation << "\n";
  return Status::ok();
}

// An archive needs a process that outlives the program, which a signal or _exit() may end at any time.
Status start_node_processes(const Options& options, const std::string& extension, launcher::Reach reach) {
  if (options.serves) return launcher::run_node_beside(options.database, extension);
  const bool may_host = !vfs::means_off(vfs::lower_case(vfs::settings_in(environ)["may_host"]));
  if (!launcher::names_archive("archive") || !may_host || reach == launcher::Reach::kUnreachable)
    return Status::ok();
  const Status found = launcher::open_system_sqlite().status();
  if (found)
    return launcher::run_node_around(vfs::locate_database(vfs::without_links(options.database)).directory,
                                     extension);
  std::cerr << "dqlite-run: warning: the last transactions are archived only if the program calls exit(): "
            << found.message() << "\n";
  return Status::ok();
}

// Returns only if the program cannot be run.
int become(const std::vector<std::string>& program) {
  std::vector<char*> arguments;
  arguments.reserve(program.size() + 1);
  for (const std::string& argument : program) arguments.push_back(const_cast<char*>(argument.c_str()));
  arguments.push_back(nullptr);
  ::execvp(arguments[0], arguments.data());
  const int code = errno == ENOENT ? kNotFound : kCannotRun;
  return fail(code, "cannot run " + program[0] + ": " + std::strerror(errno));
}

// Variables with untidy names get their exact ones, since shells do not pass the others on.
void export_settings(const Options& options, const std::string& extension) {
  const vfs::Settings inherited = vfs::settings_in(environ);
  for (const std::string_view name : vfs::kParameterNames) {
    if (const auto found = inherited.find(std::string(name)); found != inherited.end())
      ::setenv(vfs::variable_of(name).c_str(), found->second.c_str(), 0);
  }
  for (const auto& [name, value] : options.variables) ::setenv(name.c_str(), value.c_str(), 1);
  ::setenv("DQLITE_DATABASE", options.database.c_str(), 1);
  ::setenv("DQLITE_EXTENSION", extension.c_str(), 1);
}

int run(const std::vector<std::string>& words) {
  const Result<Options> options = read_options(words, vfs::settings_in(environ)["database"]);
  if (!options) return fail(kUsage, options.status().message());
  if (options->wants_help) return std::cout << kHelp, 0;
  if (options->wants_version) return std::cout << "dqlite-run " DQLITE_VERSION "\n", 0;
  if (options->checks) return check(options->program[0]);

  const Result<std::string> found = launcher::find_library("dqlite.so");
  const Result<std::string> preloaded = launcher::find_library("dqlite-preload.so");
  if (!found || !preloaded) return fail(1, (found ? preloaded : found).status().message());
  const std::string& extension = *found;
  export_settings(*options, extension);
  if (options->program.empty()) {
    const Status ended = launcher::run_node(options->database, extension);
    return ended ? 0 : fail(1, ended.message());
  }

  if (options->allows_unreplicated) ::setenv("DQLITE_ALLOW_UNREPLICATED", "1", 1);
  const launcher::Reachability reach =
      launcher::reachability_of(launcher::executable_of(options->program[0]));
  if (const Status admitted = admit(reach); !admitted) return fail(1, admitted.message());
  if (const Status started = start_node_processes(*options, extension, reach.reach); !started)
    return fail(1, started.message());
  if (!reach.accepts_preload) return become(options->program);
  if (const Status set = preload(*preloaded); !set) return fail(1, set.message());
  ::setenv("DQLITE_WATCHED", vfs::without_links(options->database).c_str(), 1);
  return become(options->program);
}

}  // namespace

int main(int count, char** words) {
  try {
    return run({words + 1, words + count});
  } catch (const std::exception& error) {
    return fail(1, error.what());
  }
}
