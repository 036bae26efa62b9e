#include "vfs/sqlite/diverging_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/threads/mutex.h"
#include "codec/options/path_values.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/sqlite_vfs.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::vfs {
namespace {

// The path is needed too, because the inode of a deleted file is soon given to another one.
struct AllowedFiles {
  Mutex mutex;
  std::set<std::pair<std::string, uint64_t>> paths_and_inodes DQLITE_GUARDED_BY(mutex);
};

AllowedFiles& allowed_files() {
  static constinit base::ProcessLocal<AllowedFiles> instance;
  return instance.get();
}

bool is_allowed_here(const std::string& path) {
  struct stat found {};
  if (::stat(path.c_str(), &found) != 0 || launcher_saw_creation(path, found.st_ino)) return true;

  AllowedFiles& allowed = allowed_files();
  const MutexLock lock(allowed.mutex);
  return allowed.paths_and_inodes.contains({path, found.st_ino});
}

// The directories are compared by their inodes, because a bind mount gives one of them several paths.
bool is_beside_named(const std::string& path) {
  const std::filesystem::path named = named_database();
  std::error_code missing;
  return named.has_filename() &&
         std::filesystem::equivalent(named.parent_path(), base::split_path(path).directory, missing);
}

// The further units of such a service need the second variable.
bool runs_on_one_machine(const codec::Settings& variables) {
  return variables.contains("run_fence") || variables.contains("run_alone");
}

// A node that is about to join counts too, because a connection is examined only once.
bool has_other_machines(const codec::Settings& variables, const std::string& directory) {
  return variables.contains("join") || has_other_members(directory);
}

}  // namespace

bool is_imported_beside_named(const std::string& path) {
  if (!is_beside_named(path)) return false;

  const base::Path file = base::split_path(path);
  return read_stored_catalog(file.directory)(file.name);
}

void note_plain_open(const std::string& path) {
  struct stat found {};
  if (::stat(path.c_str(), &found) == 0 && found.st_size == 0) allow_plain_changes(path);
}

void allow_plain_changes(const std::string& path) {
  struct stat found {};
  if (!is_beside_named(path) || ::stat(path.c_str(), &found) != 0) return;

  AllowedFiles& allowed = allowed_files();
  const MutexLock lock(allowed.mutex);
  allowed.paths_and_inodes.emplace(path, found.st_ino);
}

bool is_loss_accepted(const std::string& path) {
  const std::filesystem::path directory = named_database().parent_path();
  const auto covers_path = [&](const std::string& entry) {
    const std::filesystem::path accepted = codec::without_links(directory / entry);
    std::error_code missing;
    return accepted.has_filename() ? std::filesystem::equivalent(accepted, path, missing)
                                   : path.starts_with(accepted.native());
  };
  return std::ranges::any_of(base::parts_of(environment_variables()["accept_loss"], ":"), covers_path);
}

bool would_diverge(const std::string& path) {
  if (!is_beside_named(path) || is_allowed_here(path)) return false;

  const codec::Settings variables = environment_variables();
  if (runs_on_one_machine(variables) || is_loss_accepted(path)) return false;
  return has_other_machines(variables, base::split_path(path).directory);
}

std::vector<std::string> find_diverging_files() {
  const std::filesystem::path named = named_database();
  std::vector<std::string> paths;
  if (!named.has_filename()) return paths;

  for (const UnreplicatedFile& file :
       find_unreplicated_files({named.parent_path(), Selection::Scope::kDirectory})) {
    const std::string path = named.parent_path() / file.name;
    if (!environment_names(path) && ::access(path.c_str(), W_OK) == 0 && would_diverge(path))
      paths.push_back(path);
  }
  return paths;
}

std::string divergence_advice(const std::string& path) {
  const std::string word = base::shell_word(path);
  const std::string acceptance = has_launcher()
                                     ? "add --accept-loss " + word + " to 'dqlite-ctl setup' or dqlite-run"
                                     : "set DQLITE_ACCEPT_LOSS=" + word;
  return "it is not replicated, so it would differ on each machine; to replicate this machine's copy, stop the program and run: "
         "dqlite-ctl import --database " +
         word + "; if it is a local cache, " + acceptance;
}

}  // namespace dqlite::vfs
