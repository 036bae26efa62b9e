#include "vfs/sqlite/environment.h"

#include <sys/auxv.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <string_view>

#include "codec/base/event_log.h"
#include "vfs/sqlite/database_path.h"
#include "vfs/sqlite/log_destination.h"
#include "vfs/sqlite/open_request.h"
#include "vfs/sqlite/parameter_names.h"

namespace dqlite::vfs {
namespace {

struct Environment {
  std::string typed_database;
  std::string database;  // absolute; its links are followed at each open, since they may be made later
  std::vector<EnvironmentVariable> variables;

  bool operator==(const Environment&) const = default;
};

// None is changed or freed once it is here, so readers need no lock, which a fork() could inherit.
std::atomic<const Environment*> known_environment{nullptr};

Environment present_environment() {
  constexpr std::string_view kPrefix = "DQLITE_";
  Environment found;
  for (char** each = environ; each != nullptr && *each != nullptr; each++) {
    const std::string_view variable = *each;
    const size_t equals = variable.find('=');
    if (!variable.starts_with(kPrefix) || equals == std::string_view::npos) continue;
    std::string name = lower_case(std::string(variable.substr(kPrefix.size(), equals - kPrefix.size())));
    std::string value(variable.substr(equals + 1));
    if (value.empty()) continue;  // as a file for containers has it for a variable that is not used
    if (name == "database") {
      found.typed_database = std::move(value);
    } else {
      found.variables.push_back({std::move(name), std::move(value)});
    }
  }
  return found;
}

Status check_same_database(const Environment& known, const Environment& present) {
  if (present.database.empty() || present.typed_database == known.typed_database ||
      without_links(present.database) == without_links(known.database)) {
    return Status::ok();
  }
  return {Code::kRefused, "DQLITE_DATABASE is " + present.database + ", but was " + known.database +
                              " at an earlier load: name one directory for all databases, or use URIs"};
}

bool is_in_directory_of(const std::filesystem::path& wanted, const std::string& path) {
  return without_links(split_path(path).directory + "/").parent_path() == wanted.parent_path();
}

}  // namespace

Status read_environment() {
  auto present = std::make_unique<Environment>(present_environment());
  const bool names_database = !present->typed_database.empty();
  // The user who starts a privileged program must not choose where its data goes.
  if (::getauxval(AT_SECURE) != 0) {
    if (!names_database) return Status::ok();
    return {Code::kRefused,
            "DQLITE_DATABASE does not count in a program that is set-uid or has capabilities: use a URI"};
  }
  for (const EnvironmentVariable& variable : present->variables) {
    if (variable.parameter == "log" && !base::is_logging())
      base::set_event_destination(log_destination_of(variable.value));
  }
  if (names_database) {
    const Result<std::string> path = absolute_database_path(present->typed_database);
    if (!path) return path.status().in("DQLITE_DATABASE");
    present->database = *path;
  }
  const Environment* known = known_environment.load();
  do {
    if (known != nullptr && !known->database.empty()) return check_same_database(*known, *present);
    if (known != nullptr && *known == *present) return Status::ok();
  } while (!known_environment.compare_exchange_weak(known, present.get()));
  [[maybe_unused]] const Environment* kept = present.release();
  return Status::ok();
}

bool environment_names_databases() {
  const Environment* known = known_environment.load();
  return known != nullptr && !known->database.empty();
}

bool environment_names(const std::string& path) {
  if (!environment_names_databases()) return false;
  const std::filesystem::path wanted = without_links(known_environment.load()->database);
  if (wanted.has_filename() && wanted.filename() != split_path(path).name) return false;
  return is_in_directory_of(wanted, path);
}

std::vector<EnvironmentVariable> environment_of(const std::string& path) {
  const Environment* known = known_environment.load();
  if (known == nullptr) return {};
  if (!known->database.empty() && !is_in_directory_of(without_links(known->database), path)) return {};
  return known->variables;
}

}  // namespace dqlite::vfs
