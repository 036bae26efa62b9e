#include "extension/programs/run/node_calls.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/quoting.h"
#include "codec/options/parameters.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/sqlite_client.h"
#include "extension/programs/run/messages.h"
#include "extension/sql/program_functions.h"

namespace dqlite::launcher {

Status start_directory(const std::string& directory, const std::string& action) {
  std::string arguments = base::sql_literal(directory);
  if (!action.empty()) arguments += ", " + base::sql_literal(action);
  const std::string sql = "SELECT dqlite_start(" + arguments + ")";

  SqliteClient memory;
  DQLITE_TRY(memory.connect(":memory:"));
  memory.keep_open();
  const Status started = memory.run_script(sql.c_str());
  if (started.is_ok()) return Status::ok();
  return {Code::kRefused, memory.last_dqlite_error().value_or(started.message())};
}

bool has_node_file(const std::filesystem::path& directory, std::string_view prefix) {
  std::error_code ignored;
  return std::ranges::any_of(
      std::filesystem::directory_iterator(directory / base::kNodeDirectoryName, ignored),
      [prefix](const auto& entry) { return entry.path().filename().string().starts_with(prefix); });
}

Status load_with_only(const std::string& extension, std::initializer_list<std::string_view> kept) {
  base::save_key_in_variable();
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (!std::ranges::contains(kept, declared->name))
      ::setenv(codec::variable_of(declared->name).c_str(), "", 1);
  }
  ::setenv("DQLITE_CLIENTS", "0", 1);
  ::setenv(codec::variable_of(codec::kLauncherHelperSetting).c_str(), "1", 1);
  silence_node_warnings();  // the program prints them
  return load_system_sqlite(extension);
}

void clear_settings_for_helper() {
  // The variables describe the program's databases. With DQLITE_DATABASE, the file of AppliedState might be replicated.
  std::vector<std::string> names;
  for (char** each = environ; *each != nullptr; each++) {
    const std::string name(*each, std::string_view(*each).find('='));
    if (codec::lower_case(std::string(codec::trimmed(name))).starts_with("dqlite_")) names.push_back(name);
  }
  for (const std::string& name : names) ::unsetenv(name.c_str());

  ::setenv(extension::kClaimVariable, "1", 1);
  silence_node_warnings();
}

bool names_archive(const char* parameter) {
  const std::string location = codec::settings_in(environ)[parameter];
  return !location.empty() && !codec::means_off(codec::lower_case(location));
}

}  // namespace dqlite::launcher
