#include "extension/programs/ctl/setup/service_data.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/files/store/sql_database.h"

namespace dqlite::ctl {
namespace {

namespace fs = std::filesystem;

// The database comes last, so that a second attempt after an interruption finds it, and chooses the same suffix.
constexpr const char* kDatabaseParts[] = {"-wal", "-shm", "-journal", ""};

bool path_exists(const std::string& path) {
  struct stat found {};
  return ::lstat(path.c_str(), &found) == 0;
}

bool is_empty_file(const std::string& path) {
  std::error_code failure;
  return fs::file_size(path, failure) == 0;
}

bool was_moved_aside(const std::string& path) {
  return path.substr(0, path.find_last_not_of("0123456789") + 1).ends_with(kKeptSuffix);
}

Status rename_durably(const std::string& from, const std::string& to) {
  if (base::rename_file(from, to) == 0) return sync_directory_of(to);
  return base::file_failure("rename " + from + " to", to, errno);
}

Status rename_database(const std::string& from, const std::string& to) {
  for (const char* part : kDatabaseParts) {
    if (path_exists(from + part)) DQLITE_TRY(rename_durably(from + part, to + part));
  }
  return Status::ok();
}

bool can_rename_database(const std::string& from, const std::string& to) {
  return std::ranges::none_of(
      kDatabaseParts, [&](const char* part) { return path_exists(from + part) && path_exists(to + part); });
}

std::string numbered(const std::string& name, int number) {
  return number == 1 ? name : name + std::to_string(number);
}

}  // namespace

ServiceData::ServiceData(const RunOptions& options)
    : selected_(codec::without_links(options.value("database"))),
      has_subdirectories_(options.has("subdirectories") &&
                          !codec::means_off(options.value("subdirectories"))),
      node_directory_(options.value("node_directory")) {}

std::vector<std::string> ServiceData::files_in_scope() const {
  std::vector<std::string> files;
  std::error_code failure;
  for (fs::recursive_directory_iterator each(directory(), failure), end; !failure && each != end;
       each.increment(failure)) {
    if (!has_subdirectories_ || each->path().filename().string().starts_with(base::kNodeDirectoryName))
      each.disable_recursion_pending();

    std::error_code ignored;
    if (fs::is_regular_file(each->symlink_status(ignored))) files.push_back(each->path());
  }
  std::ranges::sort(files);
  return files;
}

// SQLite creates a database as an empty file.
std::vector<std::string> ServiceData::databases() const {
  if (selects_one_file()) {
    if (base::has_sqlite_header(selected_) || is_empty_file(selected_)) return {selected_};
    return {};
  }

  std::vector<std::string> files = files_in_scope();
  std::erase_if(
      files, [](const std::string& path) { return was_moved_aside(path) || !base::has_sqlite_header(path); });
  return files;
}

bool ServiceData::has_cluster_data() const {
  return std::ranges::any_of(base::names_in(base::node_directory_in(node_directory())),
                             [](const std::string& name) { return name.starts_with(base::kDatabasePrefix); });
}

bool has_own_user(const Service& service) {
  const std::string user = service.property("User");
  return !user.empty() && user != "root" && user != "0";
}

Result<Account> ServiceData::account(const Service& service) const {
  if (has_own_user(service)) {
    const std::string user = service.property("User");
    if (const std::optional<Credentials> found = credentials_of(user, ""))
      return Account{user, service.property("Group"), found->user};
    return Status(Code::kRefused,
                  formatted("cannot set up {}: its user {} does not exist; create it", service.name, user));
  }

  struct stat data {};
  if (::stat(selected_.c_str(), &data) != 0) ::stat(directory().c_str(), &data);
  return Account{user_name(data.st_uid), group_name(data.st_gid), data.st_uid};
}

Status ServiceData::check_other_users(const Setup& setup, bool allows_guests) const {
  const std::vector<std::string> paths = databases();
  for (const LocalProcess& process : local_processes()) {
    const std::string file = process.opened_file(paths);
    if (file.empty() || process.belongs_to_any(setup.units()) || process.belongs_to(setup.node_unit()))
      continue;
    if (allows_guests && process.uses_node(node_directory())) continue;

    std::string message = formatted("{} is in use by {}, which is not part of {}; stop it first", file,
                                    process.description(), setup.service);
    if (const std::string unit = process.service(); !unit.empty())
      message += ", or if it is the program of " + unit + ", name that unit after the service";
    return {Code::kRefused,
            message + ". While the database is replicated, other programs must run through 'dqlite-ctl run'"};
  }
  return Status::ok();
}

std::string ServiceData::free_suffix() const {
  const std::vector<std::string> paths = databases();
  for (int number = 1;; number++) {
    std::string suffix = numbered(kKeptSuffix, number);
    const auto can_rename = [&](const std::string& path) { return can_rename_database(path, path + suffix); };
    if (std::ranges::all_of(paths, can_rename)) return suffix;
  }
}

Status ServiceData::rename_databases(const std::string& suffix) const {
  for (const std::string& path : databases()) {
    const std::string kept = path + suffix;
    if (!can_rename_database(path, kept))
      return {Code::kRefused, "cannot rename a database: " + kept + " exists"};
    DQLITE_TRY(rename_database(path, kept));
  }
  return Status::ok();
}

Status ServiceData::restore_databases(const std::string& suffix) const {
  for (const std::string& kept : files_in_scope()) {
    if (!kept.ends_with(suffix)) continue;

    const std::string path = kept.substr(0, kept.size() - suffix.size());
    const bool is_selected = selects_one_file() ? path == selected_ : base::has_sqlite_header(kept);
    const bool is_unused = !path_exists(path) || is_empty_file(path);
    if (is_selected && is_unused && !path_exists(path + "-wal")) DQLITE_TRY(rename_database(kept, path));
  }
  return Status::ok();
}

Result<std::string> ServiceData::rename_node_directory() const {
  const std::string node = base::node_directory_in(node_directory());
  int number = 1;
  while (path_exists(numbered(node + ".old", number))) number++;

  const std::string renamed = numbered(node + ".old", number);
  DQLITE_TRY(rename_durably(node, renamed));
  return renamed;
}

Status ServiceData::move_database(const std::string& name, const std::string& destination) const {
  return rename_database(node_directory() + "/" + name, destination + "/" + name);
}

// The file's owner does this, so that root follows no link of the service's user, and leaves no side file that the service cannot open.
Status ServiceData::switch_to_wal() const {
  struct stat file {};
  if (::stat(selected_.c_str(), &file) != 0) return {base::code_of(errno), std::strerror(errno)};
  DQLITE_TRY(launcher::open_system_sqlite());

  const auto convert = [this] {
    Result<launcher::files::SqlDatabase> database =
        launcher::files::SqlDatabase::open(selected_, "vfs=unix&mode=rw");
    return database.is_ok() && database->run("PRAGMA journal_mode = WAL").is_ok();
  };
  const Credentials owner = credentials_of(std::to_string(file.st_uid), std::to_string(file.st_gid))
                                .value_or(Credentials{file.st_uid, file.st_gid});
  if (succeeds_as(owner, convert) && !launcher::has_rollback_journal(selected_)) return Status::ok();
  return {Code::kRefused, "it is locked or corrupt, or its owner cannot write to it"};
}

}  // namespace dqlite::ctl
