#include "extension/node/changed_files.h"

#include <algorithm>
#include <functional>

#include "codec/base/node_files.h"
#include "codec/command.h"
#include "extension/node/node_condition.h"
#include "raft/node.h"
#include "raft/recovery/force_new_cluster.h"
#include "raft/recovery/offline_log.h"
#include "vfs/file/changed_file.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/stock_settlement.h"

namespace dqlite::extension {
namespace {

using Files = std::vector<vfs::KnownFile>;

Status refuse(const std::string& why) {
  return {Code::kRefused, "The node cannot adopt the changed files: " + why};
}

const vfs::KnownFile* find(const Files& files, uint64_t database) {
  const auto is_it = [database](const vfs::KnownFile& file) { return file.record.database == database; };
  const auto found = std::find_if(files.begin(), files.end(), is_it);
  return found == files.end() ? nullptr : &*found;
}

// Fails if the entry changed a database in a way that its file does not show yet.
Status check_entry(const Files& files, uint64_t last_drop, const raft::Entry& entry) {
  if (entry.kind != raft::EntryKind::kCommand || !entry.payload) return Status::ok();
  DQLITE_TRY_VALUE(const codec::Command command, codec::decode(*entry.payload));
  if (const auto* transaction = std::get_if<codec::Transaction>(&command)) {
    for (const codec::DatabaseChange& change : transaction->changes) {
      const vfs::KnownFile* file = find(files, change.database);
      if (file != nullptr ? file->record.index >= entry.index : change.database < last_drop) continue;
      return refuse("Raft log entry " + std::to_string(entry.index) +
                    " is a transaction that had not been checkpointed when the node stopped");
    }
  }
  if (std::holds_alternative<codec::CreateDatabase>(command) && entry.index > last_drop &&
      find(files, entry.index) == nullptr) {
    return refuse("Raft log entry " + std::to_string(entry.index) +
                  " creates a database that has no file yet");
  }
  return Status::ok();
}

// Completes or undoes what SQLite left in journals and WAL files, and returns the databases that it changed.
Result<Files> find_changed(const Files& files) {
  Files changed;
  for (const vfs::KnownFile& file : files) {
    if (base::inode_at(file.path) == 0) continue;
    DQLITE_TRY(vfs::settle_with_sqlite(file.path));
    DQLITE_TRY_VALUE(const bool is_changed, vfs::was_changed_by_sqlite(vfs::posix_files(), file));
    if (!is_changed) continue;
    if (Status whole = vfs::check_with_sqlite(file.path); !whole) return refuse(whole.message());
    changed.push_back(file);
  }
  return changed;
}

bool is_member(const raft::IdentityFile& identity) {
  return identity.identity().node_id != 0 && !identity.identity().removed && !identity.was_copied();
}

Result<raft::OfflineLog> read_log(const vfs::NodePaths& paths, const raft::Identity& self,
                                  const std::function<Status(const raft::Entry&)>& visit) {
  raft::NodeOptions options;
  options.directory = paths.node_directory;
  return raft::read_offline_log(raft::posix_disk(), options, self, visit);
}

bool has_other_members(const vfs::NodePaths& paths, const raft::IdentityFile& identity) {
  if (!is_member(identity) || identity.identity().forces_new_cluster) return false;
  const Result<raft::OfflineLog> log =
      read_log(paths, identity.identity(), [](const raft::Entry&) { return Status::ok(); });
  return log && !log->is_alone;
}

Result<OpenedDatabases> replace_changed_files(const vfs::NodePaths& paths) {
  DQLITE_TRY_VALUE(
      std::unique_ptr<vfs::DatabaseSet> databases,
      vfs::DatabaseSet::open(vfs::posix_files(), paths, vfs::DatabaseSet::IfChanged::kMoveAside));
  std::vector<std::string> notices;
  for (const vfs::SharedDatabase& database : databases->databases()) {
    const vfs::DatabaseFile& file = database->versions().file();
    if (file.aside_path().empty() && !file.is_lost()) continue;
    notices.push_back(
        file.path() +
        (file.aside_path().empty()
             ? " was missing or empty when this node started; it is replaced with the cluster's copy; to delete a database, call dqlite_drop('" +
                   database->name() + "')"
             : " was changed by another program while this node was down; it is replaced with the "
               "cluster's copy, and the changed file was moved to " +
                   file.aside_path() + "; delete that file when you no longer need it"));
  }
  const std::string notice = joined(abridged(std::move(notices)));
  if (!notice.empty()) vfs::report_warning_to_launcher(notice);
  return OpenedDatabases{std::move(databases), notice};
}

// Returns what was taken over, as a message. kRefused: nothing was, and the message says why.
Result<std::string> take_changed_files(const vfs::NodePaths& paths, raft::IdentityFile& identity) {
  if (!is_member(identity)) return refuse("it is not a cluster member, or its node directory is a copy");
  DQLITE_TRY_VALUE(const Files files,
                   vfs::known_files(vfs::posix_files(), paths.directory, paths.node_directory));
  vfs::Catalog catalog(vfs::posix_files(), paths.node_directory);
  DQLITE_TRY(catalog.load());
  const Result<raft::OfflineLog> log = read_log(paths, identity.identity(), [&](const raft::Entry& entry) {
    return check_entry(files, catalog.last_drop().index, entry);
  });
  DQLITE_TRY(log);
  if (!log->is_alone) return refuse("its cluster has other members, whose copies would diverge");
  DQLITE_TRY_VALUE(const Files changed, find_changed(files));
  if (changed.empty()) return refuse("no file change counter indicates a write by SQLite");
  DQLITE_TRY(raft::decide_new_cluster(identity));
  std::string names;
  for (const vfs::KnownFile& file : changed) {
    Status taken = vfs::take_changed_file(vfs::posix_files(), paths.directory, paths.node_directory, file,
                                          log->last.index + 1, std::max<raft::Term>(log->last.term, 1));
    if (!taken) return taken;
    names += (names.empty() ? "" : ", ") + file.path;
  }
  return "plain SQLite wrote to " + names +
         " while the node was down; the changes were adopted because this node is the only member";
}

}  // namespace

Result<OpenedDatabases> open_databases(const vfs::NodePaths& paths, raft::IdentityFile& identity,
                                       bool may_call_sqlite) {
  Result<std::unique_ptr<vfs::DatabaseSet>> databases = vfs::DatabaseSet::open(vfs::posix_files(), paths);
  if (databases) return OpenedDatabases{std::move(*databases), ""};
  const Status refusal = databases.status();
  if (has_other_members(paths, identity)) return replace_changed_files(paths);
  const bool may_take = refusal.code() == Code::kRefused && may_call_sqlite;
  const Result<std::string> taken = may_take ? take_changed_files(paths, identity) : std::string();
  const std::string why_not = taken.status().code() == Code::kRefused ? ". " + taken.status().message() : "";
  // Only a member that is known to be alone can do without a database.
  if (!is_member(identity) ||
      !read_log(paths, identity.identity(), [](const raft::Entry&) { return Status::ok(); }))
    return Status(refusal.code(), refusal.message() + why_not);
  databases = vfs::DatabaseSet::open(vfs::posix_files(), paths, vfs::DatabaseSet::IfChanged::kLeave);
  DQLITE_TRY(databases);
  return OpenedDatabases{std::move(*databases), taken ? *taken : "", why_not};
}

}  // namespace dqlite::extension
