#include "extension/programs/run/node_calls.h"

#include <dlfcn.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "codec/base/io/node_names.h"
#include "codec/base/text/quoting.h"
#include "codec/options/parameters.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {

std::optional<std::string> run_sql(void* library, void* handle, const std::string& sql) {
  using Row = int(void* value, int count, char** columns, char** names);
  using Execute = int(void* handle, const char* sql, Row* row, void* value, char** error);
  Row* const keep_first = [](void* value, int count, char** columns, char**) {
    if (count > 0 && columns[0] != nullptr) *static_cast<std::string*>(value) = columns[0];
    return 0;
  };
  const auto execute = reinterpret_cast<Execute*>(::dlsym(library, "sqlite3_exec"));
  std::string value;
  if (execute == nullptr || execute(handle, sql.c_str(), keep_first, &value, nullptr) != 0)
    return std::nullopt;
  return value;
}

bool start_directory(void* library, void* handle, const std::string& directory, const std::string& action) {
  std::string arguments = base::sql_literal(directory);
  if (!action.empty()) arguments += ", " + base::sql_literal(action);
  return run_sql(library, handle, "SELECT dqlite_start(" + arguments + ")").has_value();
}

bool has_node_file(const std::filesystem::path& directory, std::string_view prefix) {
  std::error_code ignored;
  return std::ranges::any_of(
      std::filesystem::directory_iterator(directory / base::kNodeDirectoryName, ignored),
      [prefix](const auto& entry) { return entry.path().filename().string().starts_with(prefix); });
}

Status start_briefly(const std::string& directory, const std::string& extension, const std::string& action,
                     std::initializer_list<std::string_view> kept) {
  DQLITE_TRY_VALUE(void* const library, load_with_only(extension, kept));
  return start_loaded(library, directory, action);
}

Result<void*> load_with_only(const std::string& extension, std::initializer_list<std::string_view> kept) {
  base::save_key_in_variable();
  for (const std::string_view name : codec::kParameterNames) {
    if (std::ranges::count(kept, name) == 0) ::setenv(codec::variable_of(name).c_str(), "", 1);
  }
  ::setenv("DQLITE_CLIENTS", "0", 1);
  silence_node_warnings();  // the program prints them
  return load_system_sqlite(extension);
}

Status start_loaded(void* library, const std::string& directory, const std::string& action) {
  const auto open = reinterpret_cast<int (*)(const char*, void**)>(::dlsym(library, "sqlite3_open"));
  void* handle = nullptr;
  if (open(":memory:", &handle) == 0 && start_directory(library, handle, directory, action))
    return Status::ok();
  return {Code::kRefused, run_sql(library, handle, "SELECT dqlite_last_error()").value_or("out of memory")};
}

bool names_archive(const char* parameter) {
  const std::string location = codec::settings_in(environ)[parameter];
  return !location.empty() && !codec::means_off(codec::lower_case(location));
}

}  // namespace dqlite::launcher
