#include "extension/programs/ctl/commands/files_orders.h"

#include <filesystem>
#include <set>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "codec/unprotected_path_text.h"
#include "extension/programs/files/local/state_file.h"
#include "extension/programs/files/store/marks.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::ctl {
namespace {

namespace files = launcher::files;

Status write_order(const std::string& directory, const std::string& lock, const char* ending,
                   const std::string& text) {
  return files::replace_state_file(directory, lock, ending, Bytes(text.begin(), text.end()));
}

Status choose_despite_marks(const Invocation& invocation, const std::string& lock, files::Store& store,
                            const files::StoredMarks& marks) {
  if (!invocation.line.flags.contains("force"))
    return {Code::kRefused, "cannot choose the files of this machine: " + files::marked_machine_text(marks) +
                                "; choose them there or, to lose those changes, add --force"};

  DQLITE_TRY(invocation.confirm("The files of this machine will replace all stored ones, although " +
                                files::marked_machine_text(marks) + ". Continue?"));
  DQLITE_TRY_VALUE(const std::optional<files::Head> head, store.head());
  DQLITE_TRY(write_order(invocation.target.location().directory, lock, files::kForcedEnding,
                         files::forced_choice_text(head.value_or(files::Head()))));
  invocation.report(
      one_cell("lock", lock),
      "chose the files of this machine; this counts if its launcher gets the lock within 15 minutes, and before "
      "another machine stores anything");
  return Status::ok();
}

// Returns the keys of the marks at or below a path. Paths that are marked later need their own order. The path may also be given as in `files list`.
std::set<std::string> keys_for(const std::string& typed, const files::Marks& marks) {
  std::string path = codec::normal_path(codec::with_home(typed));
  path.erase(path.find_last_not_of('/') + 1);

  std::set<std::string> keys;
  for (const auto& [key, mark] : marks) {
    if (key == "./" + typed || files::is_at_or_below(mark.path, path)) keys.insert(key);
  }
  return keys;
}

Status no_mark_failure(const std::string& typed, const files::StoredMarks& stored) {
  const std::string others = stored.empty() ? "no path is marked" : files::marked_machine_text(stored);
  return {Code::kNotFound,
          "cannot accept the loss of " + typed + ": it keeps no machine from starting; " + others};
}

}  // namespace

Result<std::optional<files::SqlDatabase>> open_local_store(Target& target, const std::string& lock) {
  const std::string name = codec::file_store_name(lock);
  target.set_database(name);
  DQLITE_TRY_VALUE(const bool has_store, target.has_database(name));
  if (!has_store) return std::optional<files::SqlDatabase>();

  DQLITE_TRY(target.open_database(Target::Database::kOnly));
  DQLITE_TRY_VALUE(files::SqlDatabase database, files::SqlDatabase::open(target.location().directory / name,
                                                                         "vfs=dqlite&may_host=0&mode=rw"));
  return std::optional(std::move(database));
}

bool is_marked_machine(const std::string& directory, const std::string& lock) {
  return base::read_note(codec::files_state_path(directory, lock, files::kMarkedEnding))
      .starts_with(files::kMarkedByte);
}

Status choose_files(const Invocation& invocation, const std::string& lock) {
  const std::string directory = invocation.target.location().directory;
  if (base::inode_at(codec::files_state_path(directory, lock, base::kLauncherLockEnding)) == 0)
    return {Code::kRefused, "no launcher with --files has waited for the lock '" + lock +
                                "' on this machine; start it first"};

  // The launcher refuses a stale copy in any case, so the node need not run.
  Result<std::optional<files::SqlDatabase>> database = open_local_store(invocation.target, lock);
  if (database.is_ok() && *database && !is_marked_machine(directory, lock)) {
    files::Store store(**database);
    DQLITE_TRY_VALUE(const files::StoredMarks marks, files::read_marks(store));
    if (!marks.empty()) return choose_despite_marks(invocation, lock, store, marks);
  }

  DQLITE_TRY(invocation.confirm(
      "If the cluster has no files yet, or was started with other --files options, it will store those of this "
      "machine. Other machines then move their differing files aside. Continue?"));
  DQLITE_TRY(write_order(directory, lock, base::kChosenEnding, ""));
  invocation.report(
      one_cell("lock", lock),
      "chose the files of this machine; this has no effect if the cluster already stores files with the same options");
  return Status::ok();
}

Status accept_losses(const Invocation& invocation, const std::string& lock) {
  const std::vector<std::string> paths(invocation.arguments.begin() + 1, invocation.arguments.end());
  DQLITE_TRY_VALUE(std::optional<files::SqlDatabase> database, open_local_store(invocation.target, lock));
  if (!database) return no_mark_failure(paths.front(), {});

  files::Store store(*database);
  DQLITE_TRY_VALUE(const files::StoredMarks stored, files::read_marks(store));
  std::set<std::string> keys;
  std::string names;
  for (const std::string& typed : paths) {
    std::set<std::string> own = typed.empty() ? std::set<std::string>() : keys_for(typed, stored.marks);
    if (own.empty()) return no_mark_failure(typed, stored);

    keys.merge(own);
    base::append_item(names, typed);
  }

  DQLITE_TRY(
      invocation.confirm("From now on, other machines will start the program without those changes of " +
                         names + " that could not be stored, and with an old copy or none. Continue?"));
  for (const std::string& key : keys) DQLITE_TRY(files::accept_loss(store, key));
  invocation.report(one_cell("paths", names), "accepted the loss of the changes of " + names +
                                                  " that cannot be stored; they only cause a warning now");
  return Status::ok();
}

Status check_not_stale(files::Store& store, const std::function<bool(const std::string& key)>& is_copied,
                       const std::string& remedy) {
  DQLITE_TRY_VALUE(files::StoredMarks stored, files::read_marks(store));
  std::erase_if(stored.marks, [&](const auto& each) { return !is_copied(each.first); });
  if (stored.empty()) return Status::ok();
  return {Code::kRefused, files::marked_machine_text(stored) + ": " +
                              codec::unprotected_cause_text(stored.marks.begin()->second) + "; " + remedy};
}

Status check_backup_not_stale(const std::string& directory) {
  for (const std::string& name : base::names_in(directory)) {
    if (!codec::is_file_store(name)) continue;

    DQLITE_TRY_VALUE(
        files::SqlDatabase database,
        files::SqlDatabase::open(std::filesystem::path(directory) / name, "vfs=unix&mode=ro&immutable=1"));
    files::Store store(database);
    DQLITE_TRY(check_not_stale(
                   store, [](const std::string&) { return true; }, "back that up on its machine")
                   .in("the backup in " + directory + " is incomplete"));
  }
  return Status::ok();
}

}  // namespace dqlite::ctl
