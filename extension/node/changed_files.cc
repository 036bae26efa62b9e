#include "extension/node/changed_files.h"

#include <algorithm>
#include <functional>

#include "codec/base/text/lists.h"
#include "codec/command.h"
#include "extension/node/health/node_condition.h"
#include "raft/node.h"
#include "raft/recovery/force_new_cluster.h"
#include "raft/recovery/member_files.h"
#include "vfs/file/changed_file.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::extension {
namespace {

using Files = std::vector<vfs::KnownFile>;

Status refuse(const std::string& why) {
  return {Code::kRefused, "The node cannot import the changed files: " + why};
}

// Fails if the entry changed a database in a way that its file does not show yet.
Status check_entry(vfs::Catalog& catalog, const raft::Entry& entry) {
  if (entry.kind != raft::EntryKind::kCommand || !entry.payload) return Status::ok();
  DQLITE_TRY_VALUE(const codec::Command command, codec::decode(*entry.payload));
  if (const auto* transaction = std::get_if<codec::Transaction>(&command)) {
    for (const codec::DatabaseChange& change : transaction->changes) {
      const vfs::SharedDatabase database = catalog.find_id(change.database);
      if (database != nullptr ? database->committed().mark.index >= entry.index
                              : catalog.was_dropped(change.database))
        continue;
      return refuse("Raft log entry " + std::to_string(entry.index) +
                    " is a transaction that had not been checkpointed when the node stopped");
    }
  }
  if (std::holds_alternative<codec::CreateDatabase>(command) && !catalog.was_dropped(entry.index) &&
      catalog.find_id(entry.index) == nullptr) {
    return refuse("Raft log entry " + std::to_string(entry.index) +
                  " creates a database that has no file yet");
  }
  return Status::ok();
}

// Completes or undoes what SQLite left in journals and WAL files, and returns the databases that it changed.
Result<Files> find_changed(const Files& files) {
  Files changed;
  for (const vfs::KnownFile& file : files) {
    DQLITE_TRY(vfs::recover_with_sqlite(file.path));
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

// A node whose log cannot be read counts as alone, and so moves nothing.
vfs::Members members_of(const vfs::NodePaths& paths, const raft::Identity& self) {
  if (self.forces_new_cluster) return vfs::Members::kAlone;
  const Result<raft::OfflineLog> log = read_log(paths, self, [](const raft::Entry&) { return Status::ok(); });
  return log && !log->is_alone ? vfs::Members::kSeveral : vfs::Members::kAlone;
}

// Returns what was taken over, as a message. kRefused: nothing was, and the message says why.
Result<std::string> take_changed_files(vfs::DatabaseDirectory& databases, const Files& files,
                                       raft::IdentityFile& identity) {
  if (!is_member(identity)) return refuse("it is not a cluster member, or its node directory is a copy");
  const vfs::NodePaths& paths = databases.paths();
  const Result<raft::OfflineLog> log = read_log(paths, identity.identity(), [&](const raft::Entry& entry) {
    return check_entry(databases.catalog(), entry);
  });
  DQLITE_TRY(log);
  if (!log->is_alone) return refuse("its cluster has other members, whose copies would diverge");
  DQLITE_TRY_VALUE(const Files changed, find_changed(files));
  if (changed.empty()) return refuse("no file change counter indicates a write by SQLite");
  DQLITE_TRY(raft::decide_new_cluster(identity));
  std::string names;
  for (const vfs::KnownFile& file : changed) {
    DQLITE_TRY(vfs::take_changed_file(databases.files(), paths.directory, paths.node_directory, file,
                                      log->last.index + 1, std::max<raft::Term>(log->last.term, 1)));
    base::append_item(names, file.path);
  }
  return "plain SQLite wrote to " + names +
         " while the node was down; the changes were imported because this node is the only member";
}

// Carries out the FileAction of each database. Those for which that fails stay unavailable.
Status recover_files(vfs::DatabaseSet& set, const std::vector<vfs::SharedDatabase>& unusable,
                     raft::IdentityFile& identity, bool may_call_sqlite, OpenedDatabases& report) {
  vfs::DatabaseDirectory& databases = set.directory();
  const vfs::Members members =
      is_member(identity) ? members_of(databases.paths(), identity.identity()) : vfs::Members::kAlone;
  Files changed;
  for (const vfs::SharedDatabase& database : unusable) {
    const vfs::DatabaseFile& file = database->versions().file();
    if (set.action_for(*database, members) == vfs::FileAction::kTakeOver)
      changed.push_back({file.record(), file.path()});
  }
  if (may_call_sqlite && !changed.empty()) {
    const Result<std::string> taken = take_changed_files(databases, changed, identity);
    if (taken) report.notice = *taken;
    if (taken.status().code() == Code::kRefused) report.refusal = ". " + taken.status().message();
  }
  // The copy of a member moves nothing yet. Its repairer replaces the files if the other members accept the copy.
  const raft::Identity& self = identity.identity();
  const bool may_start =
      is_member(identity) ||
      (self.node_id != 0 && !self.removed && members_of(databases.paths(), self) == vfs::Members::kSeveral);
  std::vector<std::string> warnings;
  for (const vfs::SharedDatabase& database : unusable) {
    const vfs::DatabaseFile& file = database->versions().file();
    // A copy that was made while the node ran may lack a record.
    if (!may_start && file.state() != vfs::FileState::kRecordLost)
      return {file.failure().code(), file.failure().message() + report.refusal};
    const Result<std::string> warning = set.reopen(*database, members);
    if (failure_class(warning.status().code()) == FailureClass::kTemporary) return warning.status();
    if (warning && !warning->empty()) warnings.push_back(*warning);
  }
  if (warnings.empty()) return Status::ok();
  report.notice = joined(abridged(std::move(warnings)));
  vfs::report_warning_to_launcher(report.notice);
  return Status::ok();
}

}  // namespace

Result<OpenedDatabases> open_databases(const vfs::NodePaths& paths, raft::IdentityFile& identity,
                                       bool may_call_sqlite, bool threads_may_call_sqlite) {
  OpenedDatabases opened;
  const auto recover = [&](vfs::DatabaseSet& set, const std::vector<vfs::SharedDatabase>& unusable) {
    return recover_files(set, unusable, identity, may_call_sqlite, opened);
  };
  const auto complete_write = threads_may_call_sqlite ? &vfs::recover_with_sqlite : nullptr;
  DQLITE_TRY_VALUE(opened.storage, vfs::NodeStorage::open(vfs::posix_files(), paths, recover,
                                                          vfs::kLockTimings, complete_write));
  return opened;
}

}  // namespace dqlite::extension
