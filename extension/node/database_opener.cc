#include "extension/node/database_opener.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/log/log_queue.h"
#include "codec/node/paged_databases.h"
#include "extension/node/drop_database.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/import/guessed_directory.h"
#include "extension/node/local_node.h"
#include "extension/node/start/backoff.h"
#include "extension/node/start/provisional_restore.h"
#include "extension/node/start/start_inspection.h"
#include "vfs/access/name_check.h"
#include "vfs/os/launcher.h"
#include "vfs/replica/repairer.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// Must be shorter than the margin that a guest adds to the timeout of its open.
constexpr std::chrono::milliseconds kWaitOfOneOpen{500};

}  // namespace

DatabaseOpener::DatabaseOpener(LocalNode& node, const StartPlan& plan, std::string adoption_refusal,
                               std::function<bool()> has_guests)
    : node_(node),
      settings_(node.settings()),
      databases_(node.databases()),
      set_(node.storage().database_set()),
      repairer_(node.storage().repairer()),
      consensus_(node.consensus()),
      formation_(node.formation()),
      adoption_refusal_(std::move(adoption_refusal)),
      has_guests_(std::move(has_guests)),
      has_created_node_(plan.creates_node),
      restore_(plan.may_be_provisional ? Restore::kUnmarked : Restore::kFinal),
      adopter_(
          node.access(),
          [this](const vfs::OpenRequest& request) {
            return node_.first_files().found_for(request, settings_.timeout_ms);
          },
          [this](const std::string& name) { node_.existing_data().reserve_for_adoption(name); }) {
  if (set_.on_delete() != vfs::OnDelete::kDrop) return;

  deleted_files_ = std::make_unique<DeletedFiles>(
      set_, [this] { return node_.location().is_original(); },
      [this](vfs::Database& database) { return drop_deleted(database, settings_.deadline()); });
}

void DatabaseOpener::stop() {
  if (deleted_files_) deleted_files_->stop();
}

Deadline DatabaseOpener::deadline_for(const vfs::OpenParameters& parameters) const {
  const int timeout_ms = std::min(settings_.timeout_ms_of(parameters), settings_.timeout_ms);
  return Clock::now() + std::chrono::milliseconds(timeout_ms);
}

Status DatabaseOpener::check_parameters(const vfs::OpenParameters& parameters,
                                        const std::optional<vfs::GuestPresence>& guest) {
  DQLITE_TRY(check_addresses(parameters));
  DQLITE_TRY(check_other_archive(parameters, settings_.values));
  DQLITE_TRY(check_address_and_key(parameters, guest.has_value()));

  // The node would become a member that may vote.
  if (parameters.values.text(parameter::kRole) == "standby" && !settings_.replica.is_standby &&
      consensus_.node_state() <= raft::NodeState::kJoining)
    return {Code::kRefused, difference_warnings({{parameter::kRole.name, "standby"}}, settings_.values)};

  node_.health().note_parameter_error(parameters.parameter_error, guest);
  node_.health().note_parameter_error(difference_warnings(given_values(parameters), settings_.values), guest);
  return Status::ok();
}

Status DatabaseOpener::check_address_and_key(const vfs::OpenParameters& parameters, bool is_guest) const {
  const std::string& running = settings_.addresses.listen;
  const std::string listen = listen_address(parameters, running);
  if (listen == running && settings_.security.fits(parameters)) return Status::ok();

  const std::string runs = " in the URI, but the node of " + node_.directory() + " is already running in " +
                           (is_guest ? "process " + std::to_string(::getpid()) : "this process");
  const std::string end =
      is_guest || has_guests_() ? "; stop all programs that use the node" : "; stop the process";
  if (listen != running) {
    return {Code::kRefused,
            formatted("listen={}{}{}{} to change the address", listen, runs,
                      running.empty() ? " without a network address" : " at " + running, end)};
  }
  const std::string key = settings_.security.path();
  return {Code::kRefused,
          formatted("tls={}{}{}{} to change tls=", parameters.tls->empty() ? "off" : *parameters.tls, runs,
                    key.empty() ? " without a key" : " with the key " + key, end)};
}

Status DatabaseOpener::open(const vfs::OpenRequest& request, bool create) {
  const std::string& name = request.path.name;
  if (const vfs::SharedDatabase known = databases_.find_name(name); known == nullptr || known->id() == 0)
    DQLITE_TRY(codec::check_not_paged(node_.directory(), name));
  if (name == vfs::kNodeOnly || !adopter_.is_needed(name)) return prepare_and_open(request, create);

  FirstAdoption::Step step(node_.first_files().adoption());
  Status opened = prepare_and_open(request, create);
  if (opened.code() == kWaits) step.expect_successor();
  return opened;
}

Status DatabaseOpener::prepare_and_open(const vfs::OpenRequest& request, bool create) {
  const int timeout_ms = settings_.timeout_ms_of(request.parameters);
  const auto prepare = [&](vfs::Database& database) { return database_opened(database, request.parameters); };
  DQLITE_TRY(node_.file_survey().before_open(request.path.name));
  if (consensus_.node_state() <= raft::NodeState::kJoining) DQLITE_TRY(prepare_new_node(request));
  node_.existing_data().note_open(request, request.parameters.join || !settings_.is_meant_to_join);
  if (request.path.name == vfs::kNodeOnly) return find_cluster(request.parameters);

  DQLITE_TRY(make_restore_final());
  if (!create) DQLITE_TRY(confirm_missing_name(request, timeout_ms));
  DQLITE_TRY(prepare_file(request.path.name, deadline_for(request.parameters)));
  DQLITE_TRY(adopt(request, timeout_ms));
  return vfs::open_on_node(set_, request, create, timeout_ms, prepare);
}

// Another member may have created the database, so a missing file proves nothing until this node is known to be current.
Status DatabaseOpener::confirm_missing_name(const vfs::OpenRequest& request, int timeout_ms) {
  const std::string& name = request.path.name;
  const auto is_missing = [&] {
    const vfs::SharedDatabase known = databases_.find_name(name);
    return (known == nullptr || known->id() == 0) && base::inode_at(node_.directory() + "/" + name) == 0;
  };
  if (!is_missing()) return Status::ok();

  const Status confirmed = vfs::refresh_missing_name(node_.access(), request.read_mode, timeout_ms);
  if (confirmed.is_ok() || !is_missing()) return Status::ok();
  return {Code::kNoQuorum, "cannot tell whether " + name + " exists: " + confirmed.message()};
}

std::string DatabaseOpener::warning_about(const std::string& name) {
  if (name == vfs::kNodeOnly || consensus_.node_state() <= raft::NodeState::kJoining) return {};
  return node_.existing_data().reserved_files().check(name).message();
}

Status DatabaseOpener::prepare_new_node(const vfs::OpenRequest& request) {
  DQLITE_TRY(formation_.take_restore(request));
  node_.existing_data().set_restores(formation_.get(&Formation::restore).wants_data());

  if (!request.parameters.join) {
    formation::Request open{.kind = FormationDriver::Kind::kOpen};
    if (request.path.name != vfs::kNodeOnly) {
      open.name = request.path.name;
      open.file = inspect_plain_file(node_.directory(), open.name);
    }
    DQLITE_TRY(formation_.run(std::move(open), deadline_for(request.parameters)));
  }

  // A process that exits without a transaction must have made its choice, too. After a failure the archiver retries.
  DescentFile& descent = node_.stored_facts().descent();
  if (node_.archiver() != nullptr &&
      descent.of(consensus_.status().identity).duty == archive::Descent::Duty::kAbandon)
    (void)node_.archiver()->archive_now([this] { return node_.shutdown().has_begun(); },
                                        archive::Archiver::Order::kFlush);

  node_.first_files().offer_for(request);
  return Status::ok();
}

// A founder has adopted its file before the cluster can commit, so an early file may need no adoption.
Status DatabaseOpener::adopt(const vfs::OpenRequest& request, int timeout_ms) {
  const std::string& name = request.path.name;
  const bool has_file = adopter_.is_needed(name);
  if (has_file && !request.is_import) {
    const std::vector<Reservations::Machine> holders =
        node_.existing_data().reserved_names().holders_of(name);
    const bool is_undecided =
        holders.size() > 1 && std::ranges::any_of(holders, &Reservations::Machine::is_from_founding);
    formation_.note(formation::FileOpened{name, request.parameters.join.has_value(), is_undecided});
  }
  const bool is_early = !request.is_import && formation_.summary().has_early_files &&
                        formation_.get(&Formation::is_early_file, name);
  if (!has_file && !is_early) return Status::ok();

  DQLITE_TRY(find_cluster(request.parameters, false));

  // A comparison reads the whole file.
  const auto bytes =
      static_cast<int64_t>(vfs::bytes_to_adopt(databases_.files(), node_.directory() + "/" + name));
  const Clock::duration limit =
      std::chrono::milliseconds(timeout_ms) + bytes * node_.access().timings().reply_per_byte;
  Status adopted = await_other_files(request, Clock::now() + (is_early ? kWaitOfOneOpen : limit));
  if (adopted.code() == Code::kRefused) return adopted;
  if (!adopted.is_ok()) return {is_early ? kWaits : Code::kBusy, adopted.message()};

  adopted = adopter_.adopt(request, timeout_ms);
  if (is_early && (adopted.code() == Code::kNoQuorum || adopted.code() == Code::kTimeout))
    return {kWaits, adopted.message()};

  if (is_early) formation_.note(formation::FileAdopted{name});
  if (adopted.code() == kWaits) return {Code::kBusy, adopted.message()};
  return adopted;
}

// Waits until the cluster can commit, and no other machine's file comes first. An import must not wait for a choice.
Status DatabaseOpener::await_other_files(const vfs::OpenRequest& request, Deadline deadline) {
  const std::string& name = request.path.name;
  ExistingData& data = node_.existing_data();
  const uint64_t self = consensus_.recent_status().identity.instance;

  return formation_.run({.kind = FormationDriver::Kind::kOpenFile}, deadline, [&](formation::Request& open) {
    const std::vector<Reservations::Machine> holders = data.reserved_names().holders_of(name);
    const bool comes_first = holders.size() == 1 && (holders.front().instance == self || request.is_import);
    const bool has_failed = request.is_import && data.reserved_files().has_just_failed(name);
    open.reservation = comes_first ? Status::ok() : data.reserved_files().check(name);
    return has_failed ? open.reservation : Status::ok();
  });
}

// The replay of the Raft log, or another member, may be about to provide the record of this database.
Status DatabaseOpener::await_record(const std::string& name, Deadline end) {
  for (Backoff backoff;;) {
    const vfs::SharedDatabase database = databases_.find_name(name);
    if (database != nullptr && database->id() != 0) {
      if (database->versions().file().state() == vfs::FileState::kRecordLost)
        (void)consensus_.wait_caught_up(end);

      // The start of a copied directory leaves a changed or missing file to the repairer.
      const bool awaits_repairer = decide(database->versions().file().state(), vfs::Members::kSeveral,
                                          set_.on_delete()) == vfs::FileAction::kMoveAside &&
                                   !is_only_member(consensus_.status()) &&
                                   repairer_.fetches_first_copy(*database);
      if (awaits_repairer && backoff.pause(end)) continue;
      return Status::ok();
    }
    const Status complete = databases_.catalog().check_complete();
    if (complete) return Status::ok();
    if (!backoff.pause(end)) return {Code::kRefused, "cannot open " + name + ": " + complete.message()};
  }
}

Status DatabaseOpener::prepare_file(const std::string& name, Deadline deadline) {
  DQLITE_TRY(await_record(name, deadline));
  if (deleted_files_) deleted_files_->before_open(name);
  const vfs::SharedDatabase database = databases_.find_name(name);
  if (database == nullptr || !is_unusable(database->versions().file().state())) return Status::ok();
  const bool is_missing = base::inode_at(node_.directory() + "/" + name) == 0;
  // Only the replayed Raft log shows whether the file had all commits.
  const bool is_stale =
      (deleted_files_ && !consensus_.wait_caught_up(settings_.deadline())) || database->file_lags();
  const vfs::FileState missing = is_stale ? vfs::FileState::kMissingStale : vfs::FileState::kMissing;
  const vfs::Members members =
      is_only_member(consensus_.status()) ? vfs::Members::kAlone : vfs::Members::kSeveral;
  if (is_missing && decide(missing, members, set_.on_delete()) == vfs::FileAction::kDrop) {
    const Status dropped = drop_deleted(*database, settings_.deadline());
    if (database->is_dropped()) return Status::ok();
    base::queue_log(dropped.message());
  }
  // Only the repairer knows whether another member has a copy.
  const Status reopened = set_.reopen(*database, vfs::Members::kAlone).status();
  if (reopened.is_ok()) return Status::ok();
  if (!is_missing) return {Code::kRefused, reopened.message() + adoption_refusal_};

  if (node_.archiver() != nullptr && is_only_member(consensus_.status()))
    return lost_file(node_.directory(), name, node_.archiver()->location());
  return {Code::kRefused, reopened.message()};
}

Status DatabaseOpener::drop_deleted(vfs::Database& database, Deadline deadline) {
  return drop_database(node_.access(), consensus_, database, DropCause::kInferred, deadline).status();
}

void DatabaseOpener::drop_deleted_at_exit(Deadline deadline) {
  if (!deleted_files_) return;
  const Deadline end = part_of_time(deadline, 1, 2);
  deleted_files_->before_exit(end, [&](vfs::Database& database) { return drop_deleted(database, end); });
}

Status DatabaseOpener::database_opened(vfs::Database& database, const vfs::OpenParameters& parameters) {
  Status found = find_cluster(parameters);
  const Deadline end = deadline_for(parameters);
  for (Backoff backoff;
       database.is_quarantined() && repairer_.fetches_first_copy(database) && backoff.pause(end);) {
  }

  const int timeout_ms = settings_.timeout_ms_of(parameters);
  // After the timeout, statements wait in their busy handler.
  const Deadline limit = Clock::now() + std::chrono::milliseconds(timeout_ms);
  for (Backoff backoff; !warning_about(database.name()).empty() && backoff.pause(limit);) {
  }
  adopter_.await_first_commit(database, timeout_ms);
  return found;
}

Status DatabaseOpener::find_cluster(const vfs::OpenParameters& parameters, bool warns) {
  if (!parameters.join) return Status::ok();
  const bool has_joined = consensus_.node_state() > raft::NodeState::kJoining;
  // A replica may be removed before it knows any member.
  if (has_joined || settings_.replica.is_standby) consensus_.set_discovery_addresses(*parameters.join);
  if (has_joined) {
    if (!formation_.summary().has_checked_join)
      (void)formation_.run(
          {.kind = FormationDriver::Kind::kCheckJoin, .targets = addresses_in(*parameters.join)},
          deadline_for(parameters));
    if (warns && !formation_.is_serving()) report_other_cluster();
    return Status::ok();
  }

  // A program that exited after the timeout would never let its node complete the restore.
  Status joined;
  do {
    joined = formation_.join(*parameters.join, deadline_for(parameters), true);
  } while (joined.code() == Code::kTimeout && formation_.get(&Formation::is_downloading));

  if (joined.code() == Code::kRefused && node_.existing_data().was_refused())
    return give_up_misplaced_node(node_.location().node_directory(), has_created_node_, joined);
  if (failure_class(joined.code()) != FailureClass::kTemporary) return joined;
  // The disk had no space for the target. Nothing continues in the background then.
  if (consensus_.node_state() == raft::NodeState::kNew) return joined;

  // The join continues in the background, and the health check warns if it takes long.
  base::queue_log(joined.message(), base::Level::kInfo);
  if (warns) vfs::report_progress_to_launcher(joined.message());
  return Status::ok();
}

// The program itself gets only SQLITE_BUSY.
void DatabaseOpener::report_other_cluster() {
  const std::string warning = other_cluster_warning(consensus_.recent_status());
  const MutexLock lock(mutex_);
  if (!warning.empty() && !std::exchange(has_reported_other_cluster_, true))
    vfs::report_warning_to_launcher(warning);
}

Status DatabaseOpener::mark_restore_provisional() {
  const raft::Identity identity = consensus_.status().identity;
  const MutexLock lock(mutex_);
  if (restore_ != Restore::kUnmarked || identity.node_id == 0) return Status::ok();

  restore_ = Restore::kProvisional;
  return mark_provisional(identity, databases_, formation_.get(&Formation::restore));
}

Status DatabaseOpener::make_restore_final() {
  const MutexLock lock(mutex_);
  if (restore_ == Restore::kProvisional)
    DQLITE_TRY(remove_provisional_mark(node_.location().node_directory()));
  restore_ = Restore::kFinal;
  return Status::ok();
}

}  // namespace dqlite::extension
