// The subcommand for the files of `dqlite-run --files`: it lists and extracts them, and passes on the other actions.
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <iostream>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/programs/ctl/commands/aside_commands.h"
#include "extension/programs/ctl/commands/chosen_paths.h"
#include "extension/programs/ctl/commands/files_orders.h"
#include "extension/programs/ctl/commands/local_files.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/spool_file.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/store/marks.h"
#include "extension/programs/files/tree/mounts.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::ctl {
namespace {

namespace files = launcher::files;
using StoredEntries = std::vector<std::pair<std::string, files::Entry>>;

Status no_stored_files(const std::string& where) {
  return {Code::kNotFound,
          "no files are stored in " + where +
              "; they need dqlite-run --single --files, and --single NAME here for a named lock"};
}

// `spool` keeps a copy of a store that is not on this machine.
Result<files::SqlDatabase> open_store(const Invocation& invocation, const std::string& name,
                                      Staleness staleness, SpoolFile& spool) {
  Target& target = invocation.target;
  std::error_code ignored;
  if (std::string backup = codec::with_home(invocation.option("backup")); !backup.empty()) {
    if (std::filesystem::is_directory(backup, ignored)) backup += "/" + name;
    if (!base::has_sqlite_header(backup)) return no_stored_files(backup);
    return files::SqlDatabase::open(backup, "vfs=unix&mode=ro&immutable=1");
  }

  target.set_database(name);
  const bool is_past = invocation.line.values.contains("at") || invocation.line.values.contains("archive");
  if (!is_past) {
    DQLITE_TRY_VALUE(const bool has_store, target.has_database(name));
    if (!has_store) return no_stored_files("this cluster");
  }
  if (!is_past && target.location().is_local()) {
    choose_reads(target, staleness);
    DQLITE_TRY(target.open_database(Target::Database::kOnly));
    DQLITE_TRY(call_library(target.connection(), library::kCheckNewest()));
    return files::SqlDatabase::open(target.location().directory / name, "vfs=dqlite&may_host=0&mode=ro");
  }

  DQLITE_TRY(spool.prepare());
  DQLITE_TRY(
      is_past ? write_past_state(target, invocation.option("at", "latest"), spool.path(), staleness).status()
              : write_backup(target, spool.path(), staleness));
  return files::SqlDatabase::open(spool.path(), "vfs=unix&mode=ro&immutable=1");
}

// Returns an empty text for the path of all files. `path` is as in the list.
std::string key_of_listed(std::string path) {
  if (path.starts_with("./")) path.erase(0, 2);
  path.erase(path.find_last_not_of('/') + 1);
  if (path.empty() || path == ".") return "";
  return path.starts_with('/') ? path : "./" + path;
}

bool is_below_path(const std::string& path, const std::string& key) {
  const std::string top = key_of_listed(path);
  return top.empty() || files::is_at_or_below(key, top);
}

Result<StoredEntries> entries_below(files::Store& store, const std::string& path) {
  DQLITE_TRY_VALUE(const std::optional<files::Head> head, store.head());
  if (!head) return no_stored_files("that database");

  StoredEntries entries;
  DQLITE_TRY(store.list("", [&](const std::string& each, std::optional<files::Entry> entry) {
    if (is_below_path(path, each) && entry) entries.emplace_back(each, std::move(*entry));
  }));
  if (entries.empty() && !path.empty())
    return Status(Code::kNotFound, "no stored file has the path " + path + "; 'dqlite-ctl files' lists them");
  return entries;
}

// As in ls -l.
std::string mode_text(const files::Entry& entry) {
  const bool has_acl = entry.extended && entry.extended->has_acl();
  const mode_t mode = has_acl ? entry.extended->mode_with_acl(entry.mode) : entry.mode;
  std::string text = entry.is_directory() ? "d" : entry.is_link() ? "l" : "-";
  for (int bit = 0; bit < 9; bit++) text += (mode & (S_IRUSR >> bit)) != 0 ? "rwx"[bit % 3] : '-';
  return has_acl ? text + "+" : text;
}

void print_entries(const Invocation& invocation, const StoredEntries& entries) {
  const auto text = [](const std::string& value) {
    return value.empty() ? Cell() : Cell{Cell::Type::kText, value};
  };
  Table table{{"mode", "owner", "bytes", "modified", "path", "target"}};
  for (const auto& [key, entry] : entries) {
    const auto modified =
        std::chrono::floor<std::chrono::milliseconds>(std::chrono::nanoseconds(entry.mtime_ns));
    table.rows.push_back(
        {text(mode_text(entry)),
         text(entry.owner),
         {Cell::Type::kNumber, std::to_string(entry.size)},
         text(entry.is_directory() ? ""
                                   : extension::archive::time_text(extension::archive::UtcTime(modified))),
         text(key.starts_with("./") ? key.substr(2) : key),
         text(entry.target)});
  }

  invocation.list(table, {{"MODE", "OWNER", "BYTES", "MODIFIED (UTC)", "PATH", "LINK TO"}, table.rows});
}

// The directory is private, because the files keep their modes, and the originals may be protected by their directory alone.
Result<files::Directory> new_directory(const std::string& path) {
  const bool is_new = ::mkdir(path.c_str(), S_IRWXU) == 0;
  if (!is_new && errno != EEXIST) return files::failed_to("create", path);

  DQLITE_TRY_VALUE(files::Directory directory, files::Directory::open(path));
  const std::string refusal = "cannot extract the files: " + path;
  if (!base::is_empty_directory(directory.descriptor()))
    return Status(Code::kRefused, refusal + " is not empty; name a new directory");
  if (!is_new && ::fchmod(directory.descriptor(), S_IRWXU) != 0)
    return Status(Code::kRefused, refusal + " cannot be made private; name a new directory");
  return directory;
}

Status extract_entries(const Invocation& invocation, files::Store& store, const StoredEntries& entries) {
  const std::string path = codec::with_home(invocation.arguments[1]);
  DQLITE_TRY_VALUE(const files::Directory directory, new_directory(path));

  const files::Sync sync = entries.size() < files::kManyFiles ? files::Sync::kNow : files::Sync::kLater;
  const files::AttributeSupport support = files::attribute_support_at(directory.descriptor());
  bool has_warned = false;
  uint64_t bytes = 0;
  for (const auto& [key, entry] : entries) {
    DQLITE_TRY(check_not_stopped());
    const std::string context = path + " is incomplete";
    const Result<files::Place> place =
        directory.locate(files::relative_path_of(key), S_IRWXU | S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH);
    if (!place.is_ok() || !entry.is_valid())
      return {Code::kRefused,
              context + ": " +
                  (place.is_ok() ? "the stored entry " + key + " is invalid" : place.status().message())};

    DQLITE_TRY(files::create_entry(*place, entry, store, sync).in(context));
    bytes += entry.size;
    if (entry.extended && !support.holds(*entry.extended) && !std::exchange(has_warned, true))
      std::cerr << "dqlite-ctl: warning: "
                << one_line(files::unsupported_attributes_text(place->path, support, *entry.extended))
                << "\n";
  }
  if (sync == files::Sync::kLater && ::syncfs(directory.descriptor()) != 0)
    return files::failed_to("sync", path);

  const std::string count = std::to_string(entries.size());
  invocation.report({{"directory", "files", "bytes"},
                     {{{Cell::Type::kText, path},
                       {Cell::Type::kNumber, count},
                       {Cell::Type::kNumber, std::to_string(bytes)}}}},
                    formatted("wrote {}{}{}) to {}", count, entries.size() == 1 ? " file (" : " files (",
                              size_text(bytes), path));
  return Status::ok();
}

bool is_about_this_machine(const Invocation& invocation) {
  return invocation.target.location().is_local() && !invocation.line.values.contains("at");
}

Status check_files_arguments(const std::string& action, size_t count) {
  const std::vector<std::string> actions = {"list",        "extract",     "choose", "deleted",
                                            "unprotected", "accept-loss", "aside",  "clear-aside"};
  if (!std::ranges::contains(actions, action))
    return {Code::kInvalid, "unknown action '" + action + "'; " + suggestion(action, actions)};
  if (action == "aside" || action == "clear-aside") return Status::ok();
  if (action == "extract" && count < 2)
    return {Code::kInvalid, "DIRECTORY is missing, as in: dqlite-ctl files extract /tmp/files"};
  if (action == "accept-loss" && count < 2)
    return {Code::kInvalid, "PATH is missing; 'dqlite-ctl status' prints the whole command"};
  if (action == "accept-loss" || action == "choose") return Status::ok();

  size_t max_count = 1;
  if (action == "list") max_count = 2;
  if (action == "extract") max_count = 3;
  if (count > max_count)
    return {Code::kInvalid, "too many arguments for 'files " + action + "'; see 'dqlite-ctl files --help'"};
  return Status::ok();
}

// After a crash of its writer, or before the feature level has risen, the database is stored as ordinary files.
Status check_is_whole(files::Store& store, const std::string& key, const std::string& name) {
  for (const char* ending : {"-wal", "-journal"}) {
    DQLITE_TRY_VALUE(const std::optional<files::Entry> side, store.find(key + ending));
    if (!side || side->size == 0) continue;

    return {Code::kRefused, formatted("backup not written: {} is stored with a {} file now, which one file "
                                      "cannot hold; use 'dqlite-ctl files extract' or 'backup --all'",
                                      name, ending)};
  }
  return Status::ok();
}

}  // namespace

// The key is absolute if the directory of --files is above the database's, and may then have symbolic links.
Status extract_database(const Invocation& invocation, const std::string& store_name,
                        const std::string& path) {
  const Location location = invocation.target.location();
  const auto is_chosen = [&location](const std::string& key) {
    const std::filesystem::path& origin = location.database_directory();
    return codec::without_links(origin / key) == origin / location.database;
  };
  const base::Path file = base::split_path(path);
  DQLITE_TRY_VALUE(const files::Directory directory, files::Directory::open(file.directory));
  DQLITE_TRY_VALUE(const files::Place place, directory.locate(file.name));

  SpoolFile unused;
  DQLITE_TRY_VALUE(files::SqlDatabase database,
                   open_store(invocation, store_name, staleness_of(invocation), unused));
  files::Store store(database);
  DQLITE_TRY(database.read([&] {
    DQLITE_TRY(check_not_stale(store, is_chosen, "back it up on that machine with sqlite3")
                   .in("backup not written"));
    DQLITE_TRY_VALUE(const StoredEntries entries, entries_below(store, ""));
    for (auto [key, entry] : entries) {
      if (!key.ends_with("/" + base::split_path(location.database).name) || !entry.is_file() ||
          !is_chosen(key))
        continue;
      if (!entry.is_valid()) return Status(Code::kCorrupt, "the stored entry " + key + " is invalid");
      DQLITE_TRY(check_is_whole(store, key, location.database));

      entry.mode = S_IFREG | S_IRUSR | S_IWUSR;
      entry.extended.reset();
      entry.mtime_ns = files::file_clock_ns();  // backups are often pruned by their age
      return files::create_entry(place, entry, store);
    }
    return Status(Code::kNotFound, "backup not written: " + location.database + " has not been stored yet");
  }));
  return ::fsync(place.parent.get()) == 0 ? Status::ok() : files::failed_to("sync", file.directory);
}

Status run_files(const Invocation& invocation) {
  const std::vector<std::string>& arguments = invocation.arguments;
  const std::string action = arguments.empty() ? "list" : arguments[0];
  DQLITE_TRY(check_files_arguments(action, arguments.size()));

  const std::string lock = invocation.option("single", codec::kDefaultLockName);
  if (!codec::is_lock_name(lock))
    return {Code::kInvalid, "invalid --single '" + lock + "': " + codec::kLockNameRule};

  const bool is_local = is_about_this_machine(invocation);
  if (!is_local && action == "choose")
    return {Code::kInvalid,
            "'files choose' takes only --database; run it on the machine whose files should be used"};
  if (!is_local && action == "accept-loss")
    return {Code::kInvalid, "'files accept-loss' takes only --database; run it on a machine of the cluster"};
  if (action == "choose" && arguments.size() > 1) return choose_paths(invocation, lock);
  if (action == "choose") return choose_files(invocation, lock);
  if (action == "accept-loss") return accept_losses(invocation, lock);
  if (!is_local &&
      (action == "deleted" || action == "unprotected" || action == "aside" || action == "clear-aside"))
    return {Code::kInvalid,
            "'files " + action + "' takes only --database; run it on the machine whose files you mean"};
  if (action == "deleted") return list_deleted_files(invocation);
  if (action == "unprotected") return list_unprotected_paths(invocation, lock);
  if (action == "aside") return list_aside_files(invocation);
  if (action == "clear-aside") return clear_aside_files(invocation);

  SpoolFile spool;
  const Staleness staleness = action == "extract" ? staleness_of(invocation) : Staleness::kAllowed;
  DQLITE_TRY_VALUE(files::SqlDatabase database,
                   open_store(invocation, codec::file_store_name(lock), staleness, spool));
  files::Store store(database);
  return database.read([&] {
    const size_t path_index = action == "extract" ? 2 : 1;
    const std::string path = arguments.size() > path_index ? arguments[path_index] : "";
    if (action == "extract" && !invocation.line.flags.contains("force")) {
      const auto is_copied = [&path](const std::string& key) {
        return is_below_path(path, key) || files::is_at_or_below(key_of_listed(path), key);
      };
      DQLITE_TRY(
          check_not_stale(store, is_copied, "copy that from there or, to extract what is stored, add --force")
              .in("cannot extract the files"));
    }

    DQLITE_TRY_VALUE(const StoredEntries entries, entries_below(store, path));
    if (action == "extract") return extract_entries(invocation, store, entries);

    print_entries(invocation, entries);
    if (is_local) print_local_files_notes(invocation, lock);
    return Status::ok();
  });
}

}  // namespace dqlite::ctl
