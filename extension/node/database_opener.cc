#include "extension/node/database_opener.h"

#include <utility>

#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "extension/health/node_condition.h"
#include "extension/import/guessed_directory.h"
#include "extension/node/drop_database.h"
#include "extension/node/local_node.h"
#include "extension/start/backoff.h"
#include "extension/start/provisional_restore.h"
#include "extension/start/start_inspection.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

DatabaseOpener::DatabaseOpener(LocalNode& node, const StartPlan& plan, std::string adoption_refusal,
                               bool expects_join)
    : node_(node),
      databases_(node.databases()),
      consensus_(node.consensus()),
      bootstrap_(node.cluster_bootstrap()),
      adoption_refusal_(std::move(adoption_refusal)),
      has_created_node_(plan.creates_node),
      expects_join_(expects_join),
      restore_(plan.may_be_provisional ? Restore::kUnmarked : Restore::kFinal),
      adopter_(
          node.access(),
          [this](const vfs::OpenRequest& request) {
            return node_.first_files().found_for(request, bootstrap_, node_.timeout_ms());
          },
          [this](const std::string& name) { node_.existing_data().reserve_for_adoption(name); }),
      waiting_opens_(consensus_, bootstrap_.gate(), node.existing_data(), adopter_) {
  if (databases_.on_delete() != vfs::OnDelete::kDrop) return;

  deleted_files_ = std::make_unique<DeletedFiles>(
      databases_, [this] { return node_.has_original_directory(); },
      [this](vfs::Database& database) {
        return drop_database(node_, database, DropCause::kInferred, node_.deadline()).status();
      });
}

void DatabaseOpener::stop() {
  if (deleted_files_) deleted_files_->stop();
}

Status DatabaseOpener::await_expected_join(int timeout_ms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
  for (Backoff backoff; expects_join_ && consensus_.node_state() == raft::NodeState::kNew;) {
    if (!backoff.pause(deadline))
      return {Code::kTimeout,
              "this node is starting and has not begun its join yet; retry, or raise the timeout"};
  }
  return Status::ok();
}

Status DatabaseOpener::open(const vfs::OpenRequest& request, bool create) {
  const int timeout_ms = request.parameters.timeout_ms.value_or(node_.timeout_ms());
  if (!request.parameters.join && request.path.name != vfs::kNodeOnly)
    DQLITE_TRY(await_expected_join(timeout_ms));

  const auto prepare = [&](vfs::Database& database) { return database_opened(database, request.parameters); };
  DQLITE_TRY(node_.file_survey().before_open(request.path.name));
  DQLITE_TRY(maybe_restore(request));
  DQLITE_TRY(check_empty_start(request));
  node_.first_files().offer_for(request);
  node_.existing_data().note_open(request);
  if (request.path.name == vfs::kNodeOnly) return find_cluster(request.parameters);
  DQLITE_TRY(make_restore_final());
  DQLITE_TRY(prepare_file(request.path.name));
  DQLITE_TRY(
      waiting_opens_.adopt(request, timeout_ms, [&] { return find_cluster(request.parameters, false); }));
  return vfs::open_on_node(databases_, request, create, timeout_ms, prepare);
}

std::string DatabaseOpener::warning_about(const std::string& name) {
  if (name == vfs::kNodeOnly || consensus_.node_state() <= raft::NodeState::kJoining) return {};
  return node_.existing_data().reserved_files().check(name).message();
}

Status DatabaseOpener::maybe_restore(const vfs::OpenRequest& request) {
  if (consensus_.node_state() > raft::NodeState::kJoining) return Status::ok();
  DQLITE_TRY(bootstrap_.restore().request(request));
  node_.existing_data().set_restores(bootstrap_.restore().is_requested());
  if (request.parameters.join || node_.is_meant_to_join()) return Status::ok();
  DQLITE_TRY(bootstrap_.maybe_restore(node_.deadline()));
  // A process that exits without a transaction must have made its choice, too. After a failure the archiver retries.
  if (node_.archiver() != nullptr &&
      node_.descent().of(consensus_.status().identity).duty == archive::Descent::Duty::kAbandon)
    (void)node_.archiver()->archive_now([this] { return node_.is_stopped(); },
                                        archive::Archiver::Order::kFlush);
  return Status::ok();
}

// A node that may not found an empty cluster must not show an empty database either. The open
// itself fails only if it would adopt a file, or if its connection could neither wait for the store nor call dqlite_join().
Status DatabaseOpener::check_empty_start(const vfs::OpenRequest& request) {
  if (consensus_.node_state() != raft::NodeState::kNew) return Status::ok();
  if (request.parameters.join || node_.is_meant_to_join()) return Status::ok();

  using File = StartFacts::File;
  const bool opens_database = request.path.name != vfs::kNodeOnly;
  const File file = opens_database ? inspect_plain_file(node_.directory(), request.path.name) : File::kEmpty;
  Status empty = bootstrap_.restore().check_empty(file, node_.deadline());
  if (empty.is_ok() || !opens_database) return Status::ok();

  const bool is_final = bootstrap_.restore().hides_databases() && empty.code() == Code::kNotLeader;
  const bool would_adopt = file != File::kEmpty;
  if (is_final && (would_adopt || node_.listen().empty())) return {Code::kRefused, empty.message()};
  if (would_adopt) return empty;

  vfs::report_warning_to_launcher(empty.message());
  return Status::ok();
}

// The replay of the Raft log, or another member, may be about to provide the record of this database.
Status DatabaseOpener::await_record(const std::string& name) {
  const Deadline end = node_.deadline();
  for (Backoff backoff;;) {
    const vfs::SharedDatabase database = databases_.find_name(name);
    if (database != nullptr && database->id() != 0) {
      if (database->versions().file().state() == vfs::FileState::kRecordLost)
        (void)consensus_.wait_caught_up(end);

      // The start of a copied directory leaves a changed or missing file to the repairer.
      const bool awaits_repairer = decide(database->versions().file().state(), vfs::Members::kSeveral,
                                          databases_.on_delete()) == vfs::FileAction::kMoveAside &&
                                   node_.members() == vfs::Members::kSeveral &&
                                   databases_.repairer().fetches_first_copy(*database);
      if (awaits_repairer && backoff.pause(end)) continue;
      return Status::ok();
    }
    const Status complete = databases_.catalog().check_complete();
    if (complete) return Status::ok();
    if (!backoff.pause(end)) return {Code::kRefused, "cannot open " + name + ": " + complete.message()};
  }
}

Status DatabaseOpener::prepare_file(const std::string& name) {
  DQLITE_TRY(await_record(name));
  if (deleted_files_) deleted_files_->before_open(name);
  const vfs::SharedDatabase database = databases_.find_name(name);
  if (database == nullptr || !is_unusable(database->versions().file().state())) return Status::ok();
  const bool is_missing = base::inode_at(node_.directory() + "/" + name) == 0;
  // Only the replayed Raft log shows whether the file had all commits.
  const bool is_stale =
      (deleted_files_ && !consensus_.wait_caught_up(node_.deadline())) || database->file_lags();
  const vfs::FileState missing = is_stale ? vfs::FileState::kMissingStale : vfs::FileState::kMissing;
  if (is_missing && decide(missing, node_.members(), databases_.on_delete()) == vfs::FileAction::kDrop) {
    const Status dropped = drop_database(node_, *database, DropCause::kInferred, node_.deadline()).status();
    if (database->is_dropped()) return Status::ok();
    base::queue_log(dropped.message());
  }
  // Only the repairer knows whether another member has a copy.
  const Status reopened = databases_.reopen(*database, vfs::Members::kAlone).status();
  if (reopened.is_ok()) return Status::ok();
  if (!is_missing) return {Code::kRefused, reopened.message() + adoption_refusal_};

  if (node_.archiver() != nullptr && node_.members() == vfs::Members::kAlone)
    return lost_file(node_.directory(), name, node_.archiver()->location());
  return {Code::kRefused, reopened.message()};
}

void DatabaseOpener::drop_deleted_at_exit(Deadline deadline) {
  if (!deleted_files_) return;
  const Deadline end = part_of_time(deadline, 1, 2);
  deleted_files_->before_exit(end, [&](vfs::Database& database) {
    return drop_database(node_, database, DropCause::kInferred, end).status();
  });
}

Status DatabaseOpener::database_opened(vfs::Database& database, const vfs::OpenParameters& parameters) {
  Status found = find_cluster(parameters);
  const Deadline end = node_.deadline();
  for (Backoff backoff; database.is_quarantined() && databases_.repairer().fetches_first_copy(database) &&
                        backoff.pause(end);) {
  }

  const int timeout_ms = parameters.timeout_ms.value_or(node_.timeout_ms());
  waiting_opens_.await_holder(database.name(), timeout_ms);
  adopter_.await_first_commit(database, timeout_ms);
  return found;
}

Status DatabaseOpener::find_cluster(const vfs::OpenParameters& parameters, bool warns) {
  if (!parameters.join) return Status::ok();
  const bool has_joined = consensus_.node_state() > raft::NodeState::kJoining;
  // A replica may be removed before it knows any member.
  if (has_joined || node_.is_standby()) consensus_.set_discovery_addresses(*parameters.join);
  if (has_joined) {
    bootstrap_.gate().check_join(*parameters.join, node_.deadline());
    if (warns && bootstrap_.gate().is_closed()) report_other_cluster();
    return Status::ok();
  }

  Status joined = bootstrap_.join(*parameters.join, node_.deadline());
  // A program that exited after the timeout would never let its node complete the restore.
  while (joined.code() == Code::kTimeout && bootstrap_.restore().is_working())
    joined = bootstrap_.join(*parameters.join, node_.deadline());
  if (joined.code() == Code::kRefused && node_.existing_data().was_refused())
    return give_up_misplaced_node(node_.node_directory(), has_created_node_, joined);
  if (failure_class(joined.code()) != FailureClass::kTemporary) return joined;
  // The disk had no space for the target. A new node would show empty databases, and found its own cluster.
  if (consensus_.node_state() == raft::NodeState::kNew) return joined;

  // The join continues in the background, and the health check warns if it takes long.
  base::queue_log(joined.message(), base::Level::kInfo);
  if (warns) vfs::report_progress_to_launcher(joined.message());
  return Status::ok();
}

// The program itself gets only SQLITE_BUSY.
void DatabaseOpener::report_other_cluster() {
  const std::string warning = other_cluster_warning(consensus_.recent_status());
  if (!warning.empty() && !has_reported_other_cluster_.exchange(true))
    vfs::report_warning_to_launcher(warning);
}

Status DatabaseOpener::mark_restore_provisional() {
  const raft::Identity identity = consensus_.status().identity;
  const MutexLock lock(mutex_);
  if (restore_ != Restore::kUnmarked || identity.node_id == 0) return Status::ok();

  restore_ = Restore::kProvisional;
  return mark_provisional(identity, databases_, bootstrap_.restore().source());
}

Status DatabaseOpener::make_restore_final() {
  const MutexLock lock(mutex_);
  if (restore_ == Restore::kProvisional) DQLITE_TRY(remove_provisional_mark(node_.node_directory()));
  restore_ = Restore::kFinal;
  return Status::ok();
}

}  // namespace dqlite::extension
