#include "extension/launcher/options.h"

#include <filesystem>

#include "extension/launcher/command_line.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/path_values.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {
namespace {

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

}  // namespace

Result<Options> read_options(const std::vector<std::string>& arguments, const std::string& database) {
  CommandSyntax syntax{.flags = {"serve", "check", "allow_unreplicated"},
                       .options = {"database"},
                       .stops_at_first_word = true};
  syntax.options.insert(syntax.options.end(), vfs::kParameterNames.begin(), vfs::kParameterNames.end());
  DQLITE_TRY_VALUE(const CommandLine line, read_command_line(arguments, syntax));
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
  // An option comes before the environment, also where that has the parameter's other name.
  if (options.variables.contains("DQLITE_TIMEOUT")) options.variables.emplace("DQLITE_COMMIT_TIMEOUT", "");
  // The program may change its directory before it opens the database.
  if (const auto tls = options.variables.find("DQLITE_TLS"); tls != options.variables.end()) {
    const Result<std::string> path = vfs::key_path_of(tls->second);
    if (!path) return path.status().in("--tls");
    if (!path->empty()) tls->second = *path;
  }
  if (const auto archive = options.variables.find("DQLITE_ARCHIVE"); archive != options.variables.end()) {
    const Result<std::string> location = vfs::archive_location_of(archive->second);
    if (!location) return location.status().in("--archive");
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

}  // namespace dqlite::launcher
