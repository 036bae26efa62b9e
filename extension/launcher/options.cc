#include "extension/launcher/options.h"

#include <algorithm>
#include <filesystem>

#include "vfs/options/database_path.h"
#include "vfs/options/key_path.h"
#include "vfs/options/log_destination.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/settings.h"

namespace dqlite::launcher {
namespace {

// `--commit-timeout` and `--commit_timeout` are the parameter commit_timeout.
std::string parameter_of(std::string option) {
  option.erase(0, 2);
  std::replace(option.begin(), option.end(), '-', '_');
  return option;
}

Status unknown(const std::string& option) {
  std::string names = "--database, --serve";
  for (const std::string_view name : vfs::kParameterNames) names += ", --" + std::string(name);
  return {Code::kInvalid, "there is no option " + option + "; there are " + names};
}

Status add_option(const std::string& option, const std::string& value, Options& options) {
  const auto [known, is_new] = options.variables.emplace(vfs::variable_of(parameter_of(option)), value);
  if (is_new || known->second == value) return Status::ok();
  return {Code::kInvalid, option + " is given twice, as '" + known->second + "' and as '" + value +
                              "': keep one; the addresses of a list have commas between them"};
}

bool is_option(const std::string& option) {
  if (!option.starts_with("--")) return false;
  const std::string parameter = parameter_of(option);
  return parameter == "database" || std::find(vfs::kParameterNames.begin(), vfs::kParameterNames.end(),
                                              parameter) != vfs::kParameterNames.end();
}

// `origin`: the option or variable that `typed` comes from.
Status set_database(const std::string& typed, const char* origin, Options& options) {
  if (typed.empty()) {
    return {
        Code::kInvalid,
        "say which database is replicated, before the program: dqlite-run --database /path/to/app.db -- PROGRAM"};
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
  Options options;
  size_t at = 0;
  while (at < arguments.size() && arguments[at].starts_with("-")) {
    const std::string argument(vfs::trimmed(arguments[at++]));
    if (argument == "--") break;
    options.wants_help = argument == "--help" || argument == "-h";
    options.wants_version = argument == "--version";
    if (options.wants_help || options.wants_version) return options;
    if (argument == "--serve") {
      options.serves = true;
      continue;
    }
    const size_t equals = argument.find('=');
    const std::string option = argument.substr(0, equals);
    if (!is_option(option)) return unknown(option);
    if (equals == std::string::npos && (at == arguments.size() || arguments[at].starts_with("--"))) {
      return Status(Code::kInvalid, option + " needs a value behind it");
    }
    const std::string value = equals == std::string::npos ? arguments[at++] : argument.substr(equals + 1);
    if (Status added = add_option(option, vfs::clean_value(value), options); !added) return added;
  }
  options.program.assign(arguments.begin() + static_cast<ptrdiff_t>(at), arguments.end());
  // An option comes before the environment, also where that has the parameter's other name.
  if (options.variables.contains("DQLITE_TIMEOUT")) options.variables.emplace("DQLITE_COMMIT_TIMEOUT", "");
  // The program may change its directory before it opens the database.
  if (const auto tls = options.variables.find("DQLITE_TLS"); tls != options.variables.end()) {
    const Result<std::string> path = vfs::key_path_of(tls->second);
    if (!path) return path.status().in("--tls");
    if (!path->empty()) tls->second = *path;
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
