// The subcommand that replaces or creates a database from a plain SQLite file.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <iostream>

#include "codec/base/io/database_path.h"
#include "codec/base/io/file_access.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/quoting.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/spool_file.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/sql/restore_file.h"

namespace dqlite::ctl {
namespace {

using extension::is_dropped_copy;
using extension::was_kept;

std::string stem_of_copy(std::filesystem::path file) {
  if (file.extension() == ".incomplete") file.replace_extension();
  return file.stem();
}

// Returns the name of the database from which the node in `directory` has kept this file, or an empty text.
std::string origin_of(const std::string& path, const std::string& directory) {
  if (!is_dropped_copy(path)) {
    const base::Path found = base::locate_database(path);
    return found.directory == directory ? base::name_before_move(found.name) : "";
  }

  const std::string name = base::with_replaced(stem_of_copy(path), "%2F", "/");
  return name.starts_with('/') || ("/" + name).find("/../") != std::string::npos ? "" : name;
}

// A kept file replaces another database than its own only if --database names that database.
Status choose_origin(const Invocation& invocation, const std::string& path) {
  const Location& location = invocation.target.location();
  const auto typed = invocation.line.values.find("database");
  const bool is_typed = typed != invocation.line.values.end();
  if (is_typed && location.database.empty() && std::filesystem::path(typed->second).has_filename() &&
      base::is_in_node_directory("/" + typed->second))
    return {Code::kInvalid,
            "--database names a file in dqlite-node; give the path of the database to replace"};

  const bool is_shortened = is_dropped_copy(path) && stem_of_copy(path).size() >= base::kLongestCopyStem;
  if (is_shortened && location.database.empty())
    return {Code::kInvalid, "its name is shortened; give the path of the database in --database"};

  const std::string origin = origin_of(path, location.directory);
  if (location.database.empty()) invocation.target.set_database(origin);
  if (origin.empty() || origin == location.database || is_typed) return Status::ok();

  return {Code::kInvalid, formatted("it is a copy of {}, but DQLITE_DATABASE names {}; add {}", origin,
                                    location.database, location.options(origin))};
}

// The file of a replicated database lacks the commits since its last checkpoint, and may change at any time.
Status check_not_replicated(Target& target, const std::string& path) {
  const base::Path found = base::locate_database(path);
  if (!base::has_node(found.directory) || was_kept(path)) return Status::ok();

  const Location& location = target.location();
  if (found.directory == location.directory.string() && found.name != location.database) {
    const Result<bool> is_replicated = target.has_database(found.name);
    if (is_replicated.is_ok() && !*is_replicated) return Status::ok();
  }
  return {Code::kRefused, "it is in the directory of a node; if it is a backup, move it elsewhere first"};
}

// A starting node deletes the copies whose inode has not changed for a day.
Status postpone_expiry(const std::string& path) {
  if (!is_dropped_copy(path)) return Status::ok();

  const base::TrustedName copy(path);
  if (copy && ::utimensat(copy.directory(), copy.name(), nullptr, AT_SYMLINK_NOFOLLOW) == 0)
    return Status::ok();
  return {Code::kRefused, "it may expire, and its time cannot be set: " +
                              std::generic_category().message(errno) + "; copy it elsewhere first"};
}

// Returns the path without links, because the WAL is beside the target of a link.
Result<std::string> find_backup(const std::string& typed) {
  if (typed == "-")
    return Status(Code::kRefused, "standard input cannot be restored; save it to a file first");

  std::error_code failure;
  std::string path = std::filesystem::canonical(typed, failure);
  if (failure) return Status(Code::kNotFound, failure.message());
  return path;
}

// A file that is to be restored.
struct Backup : extension::RestoreFile {
  bool is_complete = false;  // true if it has no WAL and no journal
  SqlConnection connection;
};

// Opens the file that is to be restored, in a read transaction that lasts. dqlite_replace() checks it again, but the operator
// should not confirm a useless file, a lost database must not be dropped for one, and that function refuses a file with a WAL.
Result<Backup> open_backup(const std::string& path) {
  DQLITE_TRY_VALUE(const extension::RestoreFile file, extension::RestoreFile::inspect(path));
  // Without a WAL or journal the file is complete. `immutable` then keeps SQLite from creating files beside it.
  const bool is_complete = size_of_file(path + "-wal") == 0 && size_of_file(path + "-journal") == 0;
  DQLITE_TRY_VALUE(SqlConnection backup,
                   SqlConnection::open(file_uri(path) + (is_complete ? "?mode=ro&immutable=1" : "?mode=ro")));
  DQLITE_TRY(backup.query("BEGIN"));
  {
    const Progress progress("checking " + one_line(path), [&backup] { backup.interrupt(); });
    DQLITE_TRY(call_library(backup, library::kCheckPages()));
  }
  return Backup{file, is_complete, std::move(backup)};
}

Status check_page_sizes(Backup& backup, SqlConnection& database) {
  const Result<Table> found = backup.connection.query("PRAGMA page_size");
  const Result<Table> needed = database.query("SELECT * FROM pragma_page_size, pragma_page_count");
  if (!found || !needed) return found ? needed.status() : found.status();
  const std::string size = needed->at(0, "page_size").text;
  if (found->at(0, "page_size").text == size || needed->at(0, "page_count").text == "0") return Status::ok();
  return extension::other_page_size(found->at(0, "page_size").text, size);
}

// Returns a copy of the file in `spool`, with the page size of `database`. An immutable connection would ignore the new size.
Result<Backup> convert_page_size(const std::string& path, SqlConnection& database, SpoolFile& spool) {
  DQLITE_TRY_VALUE(const Table needed, database.query("PRAGMA page_size"));
  DQLITE_TRY(spool.prepare());
  DQLITE_TRY_VALUE(SqlConnection backup,
                   SqlConnection::open(file_uri(std::filesystem::absolute(path)) + "?mode=ro"));
  DQLITE_TRY(backup.query("PRAGMA page_size = " + needed.at(0, "page_size").text));
  const Result<Table> converted = with_progress(
      "converting the page size", [&backup] { backup.interrupt(); },
      [&] { return backup.query("VACUUM INTO ?", {spool.path()}); });
  if (converted.is_ok()) return open_backup(spool.path());
  DQLITE_TRY(check_not_stopped());

  // VACUUM sorts, so it cannot work with substitutes for the application's collations and functions.
  return Status(
      converted.status().code(),
      "its page size differs from the database's, and cannot be converted: " + converted.status().message() +
          "; to keep its page size, back the database up, delete it with dqlite-ctl drop, and repeat this command");
}

Status copy_with_progress(Backup& backup, SqlConnection& database) {
  std::atomic<int> copied{0};
  const Progress progress("restoring", {},
                          [&copied] { return copied == 100 ? "committing" : std::to_string(copied) + " %"; });
  // Only SQLite can read a file together with its WAL, and it then writes all pages.
  if (!backup.is_complete)
    return database.copy_from(
        backup.connection, [&copied](int percent) { copied = percent; }, check_not_stopped);

  DQLITE_TRY(backup.check_unchanged().in("cannot restore " + backup.path));
  Status restored = database.query_with_progress("SELECT dqlite_replace(?)", {backup.path}, copied).status();
  if (copied == 100) return restored;  // the commit has begun, so its outcome may be unknown

  DQLITE_TRY(check_not_stopped());
  return restored;
}

// Gives the next database at `path` the access rights of the former one, unless an application has created it already.
void create_empty_like(const std::string& path, const struct stat& former) {
  const base::TrustedName file(path);
  if (!file) return;
  const int descriptor =
      ::openat(file.directory(), file.name(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (descriptor < 0) return;

  const bool keeps_access = former.st_uid == ::geteuid() || base::may_give_to(former.st_uid);
  const bool has_rights = keeps_access && ::fchown(descriptor, former.st_uid, former.st_gid) == 0 &&
                          base::change_mode(descriptor, former.st_mode & (S_IRWXU | S_IRWXG | S_IRWXO)) == 0;
  ::close(descriptor);
  if (has_rights) return;
  base::remove_file(path);  // the node might be unable to write it
  std::cerr << "warning: cannot keep the owner and the mode of " << one_line(path)
            << "; check them on each member\n";
}

// A transaction needs the database's last state, which no member has. So the database is dropped and created again.
Status restore_lost(const Invocation& invocation, Backup& backup, const std::string& path) {
  Target& target = invocation.target;
  const std::string name = target.location().database;
  const std::string file = target.location().directory / name;

  DQLITE_TRY(invocation.confirm(
      formatted("No reachable member has a usable copy of {}. Start any member that is down first, because "
                "it may have newer data. Stop the application, because it would see an empty database "
                "meanwhile. Drop the database on every member, and create it from {} ({})?",
                name, path, size_text(size_of_file(path)))));

  struct stat former {};
  const bool had_file = ::stat(file.c_str(), &former) == 0;
  DQLITE_TRY(check_not_stopped());
  DQLITE_TRY(target.call(admin::kDropLost(name)));
  if (had_file) create_empty_like(file, former);

  Status restored = target.open_new_database();
  if (restored) restored = copy_with_progress(backup, target.connection());
  if (!restored) {
    return {restored.code(), formatted("{} was dropped, but may not be restored: {}; keep {}, stop the "
                                       "application, and repeat this command",
                                       name, restored.message(), path)};
  }
  invocation.report(
      file_result(path),
      formatted("restored {} from {}; restart the programs that still have it open", name, path));
  return Status::ok();
}

// Creates a missing directory with the access rights of its parent. After a failure, the open reports the cause.
void create_directory_like_parent(const std::filesystem::path& directory) {
  struct stat found {};
  if (::stat(directory.c_str(), &found) == 0) return;

  create_directory_like_parent(directory.parent_path());
  const base::TrustedName created(directory.native());
  if (!created || ::stat(directory.parent_path().c_str(), &found) != 0 ||
      ::mkdirat(created.directory(), created.name(), S_IRWXU) != 0)
    return;

  const int descriptor =
      ::openat(created.directory(), created.name(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  if (descriptor < 0) return;
  [[maybe_unused]] const int owned =
      ::fchown(descriptor, base::may_give_to(found.st_uid) ? found.st_uid : ::geteuid(), found.st_gid);
  (void)base::change_mode(descriptor, found.st_mode & (S_ISGID | S_IRWXU | S_IRWXG | S_IROTH | S_IXOTH));
  ::close(descriptor);
}

// The new database belongs to the node's user, even if root restores it, and is as private as the backup.
void create_empty_for(const Backup& backup, const Location& location) {
  const std::filesystem::path file = location.directory / location.database;
  create_directory_like_parent(file.parent_path());

  struct stat source {};
  struct stat rights {};
  if (::stat(backup.path.c_str(), &source) != 0 ||
      ::stat((location.directory / base::kNodeDirectoryName).c_str(), &rights) != 0)
    return;

  // Only users who may write to the node keep the right to write.
  const mode_t shared = rights.st_mode & (S_IWGRP | S_IWOTH);
  rights.st_mode = S_IRUSR | S_IWUSR | (source.st_mode & (S_IRGRP | S_IROTH | shared));
  create_empty_like(file, rights);
}

// Creates a database that was dropped, or that the cluster has never had.
Status restore_absent(const Invocation& invocation, Backup& backup, const std::string& path) {
  Target& target = invocation.target;
  const Location& location = target.location();
  const std::string& name = location.database;
  const std::string file_name = base::split_path(name).name;

  DQLITE_TRY_VALUE(const std::vector<std::string> names, target.database_names());
  const std::string meant = mistyped_name(name, names);
  if (!meant.empty() && origin_of(backup.path, location.directory) != name &&
      base::split_path(backup.path).name != file_name) {
    return {Code::kNotFound, formatted("the cluster has no database {}; did you mean {}? Otherwise, rename "
                                       "the backup to {}, and restore that file",
                                       name, base::shell_word(meant), base::shell_word(file_name))};
  }

  DQLITE_TRY(
      invocation.confirm(formatted("The cluster has no database {}. Create it from {} ({}), on every member?",
                                   name, path, size_text(size_of_file(path)))));
  DQLITE_TRY_VALUE(const bool exists, target.has_database(name));
  if (exists)
    return {Code::kRefused,
            "nothing was changed: " + name + " has just been created; repeat this command to replace it"};

  create_empty_for(backup, location);
  DQLITE_TRY(target.open_new_database());
  DQLITE_TRY(copy_with_progress(backup, target.connection()));
  invocation.report(file_result(path), "restored " + name + " from " + path);
  return Status::ok();
}

// Chooses the database, makes sure that its node runs, and checks the file.
Result<Backup> prepare_restore(const Invocation& invocation, const std::string& typed) {
  DQLITE_TRY_VALUE(const std::string path, find_backup(typed));
  DQLITE_TRY(choose_origin(invocation, path));

  DQLITE_TRY_VALUE(const bool is_stopped, invocation.target.is_node_stopped());
  if (is_stopped) DQLITE_TRY(invocation.confirm("The node is not running. Start it for the restore?"));
  DQLITE_TRY(postpone_expiry(path));
  if (is_stopped) DQLITE_TRY(invocation.target.start_stopped_node());

  DQLITE_TRY(check_not_replicated(invocation.target, path));
  return open_backup(path);
}

// The program has such a database open as a plain file, so no transaction of the cluster could replace it.
Status check_not_plain_file(Target& target) {
  if (target.check_not_paged().is_ok()) return Status::ok();

  const std::string& name = target.location().database;
  return {
      Code::kRefused,
      "cannot restore " + name +
          ": it is stored page by page, as a plain file of --files; stop the service on all machines, the active one last; "
          "on that machine, delete the database's -wal, -shm and -journal, copy the backup over it with cp, and start "
          "the service there first; for containers, see docs/containers.md"};
}

// The open of a plain file copies it to all members.
Status confirm_adoption(const Invocation& invocation) {
  const Location& location = invocation.target.location();
  if (size_of_file(location.directory / location.database) == 0) return Status::ok();

  const Result<bool> is_replicated = invocation.target.has_database(location.database);
  if (!is_replicated.is_ok() || *is_replicated) return Status::ok();
  return invocation.confirm(
      location.database + " is not replicated. Import it into the cluster, so that it can then be replaced?");
}

}  // namespace

Status restore(const Invocation& invocation) {
  if (invocation.line.values.contains("at")) return restore_moment(invocation);
  if (invocation.arguments.empty() || invocation.line.values.contains("to") ||
      invocation.line.values.contains("archive"))
    return {Code::kInvalid, "wrong number of arguments; give either FILE, or --at MOMENT and --to FILE"};
  Target& target = invocation.target;
  const std::string path = codec::with_home(invocation.arguments[0]);
  DQLITE_TRY(check_not_plain_file(target));
  target.lift_transaction_limit();  // the copy cannot be split, and the operator confirms its size
  Result<Backup> backup = prepare_restore(invocation, path);
  DQLITE_TRY(backup.status().in("cannot restore " + path));

  DQLITE_TRY(confirm_adoption(invocation));
  const Status opened = target.open_database(Target::Database::kOnly);
  if (target.is_database_lost()) return restore_lost(invocation, *backup, path);
  if (opened.code() == Code::kNotFound && !target.location().database.empty() && target.has_leader())
    return restore_absent(invocation, *backup, path);
  DQLITE_TRY(opened);

  SpoolFile converted;
  // The node's warning promises that this command works for such a file.
  if (was_kept(backup->path) && !check_page_sizes(*backup, target.connection()).is_ok())
    backup = convert_page_size(path, target.connection(), converted);
  const Status usable = backup ? check_page_sizes(*backup, target.connection()) : backup.status();
  if (!usable) return usable.in("cannot restore " + path);
  const std::string& name = target.location().database;
  DQLITE_TRY(invocation.confirm(formatted("Replace all data of {} with {} ({}), on every member?", name, path,
                                          size_text(size_of_file(path)))));
  DQLITE_TRY(copy_with_progress(*backup, target.connection()));
  invocation.report(file_result(path), "restored " + name + " from " + path);
  return Status::ok();
}

}  // namespace dqlite::ctl
