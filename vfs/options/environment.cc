#include "vfs/options/environment.h"

#include <sys/auxv.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <memory>
#include <sstream>
#include <system_error>

#include "codec/base/io/trusted_path.h"
#include "codec/base/log/event_log.h"
#include "codec/base/net/file_barrier.h"
#include "codec/base/text/key_text.h"
#include "codec/options/path_values.h"
#include "codec/options/similar_names.h"
#include "vfs/options/open_request.h"

namespace dqlite::vfs {
namespace {

struct Environment {
  std::string typed_database;
  std::string database;  // absolute; its links are followed at each open, since they may be made later
  codec::Settings variables;
  std::unique_ptr<base::FileBarrier> files;  // null without --files

  bool operator==(const Environment& other) const {
    return typed_database == other.typed_database && database == other.database &&
           variables == other.variables;
  }
};

// None is changed or freed once it is here, so readers need no lock, which a fork() could inherit.
std::atomic<const Environment*> known_environment{nullptr};

Environment present_environment() {
  Environment found;
  found.variables = codec::settings_in(environ);
  if (auto database = found.variables.extract("database"))
    found.typed_database = std::move(database.mapped());
  if (const auto socket = found.variables.find("run_files"); socket != found.variables.end())
    found.files = std::make_unique<base::FileBarrier>(socket->second);

  // An empty variable counts as unset, so `dqlite-ctl setup --unset` names the parameters that get an empty value.
  if (const auto names = found.variables.find("run_unset"); names != found.variables.end()) {
    std::istringstream words(names->second);
    for (std::string name; words >> name;) found.variables.emplace(name, "");
  }
  return found;
}

// With a misspelt DQLITE_DATABASE nothing would be replicated. Longer names may be the application's own.
Status check_spelling(const codec::Settings& variables) {
  for (const auto& [name, value] : variables) {
    if (name.starts_with("database") || codec::edit_distance(name, "database") > 2) continue;
    return {Code::kInvalid,
            "unknown variable " + codec::variable_of(name) + "; did you mean DQLITE_DATABASE?"};
  }
  return Status::ok();
}

// A program may load the key from a file such as .env. That is too late for a node that dqlite-run has started.
Status check_late_archive_key(const Environment& present) {
  const auto keyless = present.variables.find("run_keyless");
  const auto key = present.variables.find("archive_key");
  if (keyless == present.variables.end() || keyless->second != present.typed_database) return Status::ok();
  if (key == present.variables.end() || codec::lower_case(key->second) == "none") return Status::ok();
  return {
      Code::kRefused,
      "DQLITE_ARCHIVE_KEY would encrypt nothing: dqlite-run has started the node without that variable; set it "
      "before dqlite-run starts"};
}

Status check_same_database(const Environment& known, const Environment& present) {
  if (present.database.empty() || present.typed_database == known.typed_database ||
      codec::without_links(present.database) == codec::without_links(known.database)) {
    return Status::ok();
  }
  return {Code::kRefused,
          formatted("DQLITE_DATABASE is {}, but was {} when the extension was loaded earlier; set it to one "
                    "directory that contains all the databases, or use URIs",
                    present.database, known.database)};
}

// Directories are compared by device and inode, since a bind mount gives one of them several paths.
bool is_same_directory(const std::filesystem::path& wanted, const std::string& directory) {
  if (directory == wanted.native()) return true;
  std::error_code missing;
  return std::filesystem::equivalent(directory, wanted, missing) ||
         (missing && codec::without_links(directory + "/").parent_path() == wanted);
}

bool wants_subdirectories() {
  if (!environment_names_databases()) return false;
  const codec::Settings& variables = known_environment.load()->variables;
  const auto found = variables.find("subdirectories");
  return found != variables.end() && codec::means_on(codec::lower_case(found->second));
}

// Like named_database(), but its directories may be links. That is enough for is_same_directory(), and usually takes one
// system call. Each open needs it several times.
std::filesystem::path unresolved_database() {
  std::filesystem::path named = known_environment.load()->database;
  struct stat found {};
  if (::lstat(named.c_str(), &found) != 0 || S_ISLNK(found.st_mode)) return named_database();

  if (S_ISDIR(found.st_mode)) return named / "";
  if (wants_subdirectories()) named.remove_filename();
  return named;
}

// True if the node of `directory` has the databases that DQLITE_DATABASE names.
bool is_named_node(const std::string& directory) {
  if (base::has_node(directory) && is_same_directory(unresolved_database().parent_path(), directory))
    return true;
  return is_same_directory(base::locate_database(named_database().replace_filename(kNodeOnly)).directory,
                           directory);
}

// Splits `path` at the directory `wanted`. The directory is empty if `path` is elsewhere, or has a nearer node.
base::Path split_below(const std::filesystem::path& wanted, const std::string& path) {
  bool is_wanted = false;
  base::Path found = base::split_at_nearest(path, [&](const std::string& directory) {
    is_wanted = is_same_directory(wanted, directory);
    return is_wanted || base::has_node(directory);
  });
  return is_wanted ? found : base::Path();
}

}  // namespace

Status read_environment() {
  DQLITE_TRY(codec::check_environment(environ));
  base::capture_key_in_variable();
  auto present = std::make_unique<Environment>(present_environment());
  const bool names_database = !present->typed_database.empty();
  // The user who starts a privileged program must not choose where its data goes.
  if (::getauxval(AT_SECURE) != 0) {
    if (!names_database) return Status::ok();
    return {Code::kRefused,
            "DQLITE_DATABASE cannot be used in a program that is setuid or has capabilities; use a URI"};
  }
  // An invalid destination fails the opens.
  const auto log = present->variables.find("log");
  if (log != present->variables.end() && !base::is_logging() && codec::mistake_in_log(log->second).empty())
    base::set_event_destination(codec::log_destination_of(log->second));
  if (names_database) {
    const Result<std::string> path = codec::absolute_database_path(present->typed_database);
    if (!path) return path.status().in("DQLITE_DATABASE");
    DQLITE_TRY(base::check_links(*path));
    // The program may still make a directory that is missing. Until then plain_files.h refuses other databases.
    const Status directory = codec::check_directory_of(codec::without_links(*path));
    if (!directory && directory.code() != Code::kNotFound) return directory.in("DQLITE_DATABASE");
    present->database = *path;
    DQLITE_TRY(check_late_archive_key(*present));
  } else if (Status spelt = check_spelling(present->variables); !spelt) {
    return spelt;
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

std::filesystem::path given_database() {
  if (!environment_names_databases()) return {};
  return codec::without_links(known_environment.load()->database);
}

std::filesystem::path named_database() {
  std::filesystem::path named = given_database();
  return wants_subdirectories() ? named.remove_filename() : named;
}

bool environment_names(const std::string& path) {
  if (!environment_names_databases()) return false;
  const std::filesystem::path wanted = unresolved_database();
  const base::Path file = base::split_path(path);
  // The program may take its path from the same env file, with the same carriage return at its end.
  if (wanted.has_filename() &&
      codec::clean_value(wanted.filename().native()) != codec::clean_value(file.name))
    return false;
  if (is_same_directory(wanted.parent_path(), file.directory)) return true;
  return !wanted.has_filename() && (wants_subdirectories() || base::includes_subdirectories(wanted)) &&
         !split_below(wanted.parent_path(), codec::normal_path(path)).directory.empty();
}

base::Path locate_with_environment(const std::string& path) {
  base::Path located = base::locate_database(path);
  if (!wants_subdirectories() || base::has_node(located.directory)) return located;
  base::Path below = split_below(named_database().parent_path(), path);
  return below.directory.empty() ? located : below;
}

codec::Settings environment_variables() {
  const Environment* known = known_environment.load();
  return known != nullptr ? known->variables : codec::Settings();
}

codec::Settings environment_of(const std::string& directory) {
  const Environment* known = known_environment.load();
  if (known == nullptr) return {};
  const bool is_meant = known->database.empty() || is_named_node(directory);
  return is_meant ? known->variables : codec::Settings();
}

codec::Fence fence_of(const std::string& directory) {
  const Environment* known = known_environment.load();
  if (known == nullptr || !known->variables.contains("run_fence")) return {};

  std::istringstream text(known->variables.at("run_fence"));
  codec::Fence fence;
  char colon = 0;
  std::string fenced_directory;
  std::getline(text >> fence.epoch >> colon >> fence.claim >> colon, fenced_directory, '\0');
  if (!text || !is_same_directory(std::filesystem::path(fenced_directory).parent_path(), directory))
    return {};
  return fence;
}

Status await_files(int timeout_ms) {
  const Environment* known = known_environment.load();
  if (known == nullptr || known->files == nullptr) return Status::ok();

  const Status stored = known->files->wait(std::chrono::milliseconds(timeout_ms));
  return stored.is_ok() ? stored
                        : Status(Code::kNotCommitted, "transaction not committed: " + stored.message());
}

std::string source_of(std::string_view name, bool is_variable) {
  if (!is_variable) return " in the URI";
  std::string option = "--" + std::string(name);
  std::ranges::replace(option, '_', '-');
  const Environment* known = known_environment.load();
  const bool is_option = known != nullptr && known->variables.contains("run_options") &&
                         (known->variables.at("run_options") + " ").find(option + " ") != std::string::npos;
  return is_option ? " on the command line (" + option + ")"
                   : " in the environment (" + codec::variable_of(name) + ")";
}

}  // namespace dqlite::vfs
