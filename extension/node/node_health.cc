#include "extension/node/node_health.h"

#include <algorithm>
#include <iterator>

#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/log/event_log.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/utf8.h"
#include "extension/node/advice/files_status.h"
#include "extension/node/health/nested_nodes.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/local_node.h"
#include "vfs/sqlite/lock_mark.h"
#include "vfs/sqlite/plain_files.h"
#include "vfs/sqlite/unchecked_commit.h"

namespace dqlite::extension {

void NodeHealth::add_notice(const std::string& notice) {
  base::queue_log(notice);
  const MutexLock lock(mutex_);
  if (notice_.empty()) notice_ = notice;
}

void NodeHealth::ParameterError::add_guest(const vfs::GuestPresence& guest) {
  std::erase_if(guests, [&](const auto& each) { return each.expired() || each.lock() == guest.lock(); });
  guests.push_back(guest);
}

bool NodeHealth::ParameterError::applies() const {
  return is_own || !std::ranges::all_of(guests, &vfs::GuestPresence::expired);
}

void NodeHealth::note_parameter_error(const std::string& errors,
                                      const std::optional<vfs::GuestPresence>& guest) {
  constexpr size_t kMostErrors = std::size(parameter::kAll);
  for (const std::string& error : base::parts_of(errors, "\n")) {
    const std::string message = "configuration error: " + error;
    bool is_new = false;
    {
      const MutexLock lock(mutex_);
      auto found = std::ranges::find(parameter_errors_, message, &ParameterError::message);
      is_new = found == parameter_errors_.end();
      if (is_new) {
        // The oldest error that no longer applies makes room, or else the oldest of all.
        if (parameter_errors_.size() == kMostErrors)
          parameter_errors_.erase(std::ranges::min_element(parameter_errors_, {}, &ParameterError::applies));
        found = parameter_errors_.insert(parameter_errors_.end(), {message});
      }

      if (guest) found->add_guest(*guest);
      found->is_own = found->is_own || !guest;
    }
    if (is_new) base::queue_log(message);
  }
}

// Makes the check that precedes a founding, so that a member which has lost its directory is not ready. Returns the refusal.
std::string NodeHealth::address_conflict() {
  raft::Node& consensus = node_.consensus();
  if (node_.settings().addresses.listen.empty() || consensus.node_state() != raft::NodeState::kNew) return "";
  // A founding may block the consensus, so the check would wait.
  if (node_.formation().get(&Formation::phase) == formation::Phase::kFounding) return "";

  const Status unclaimed = consensus.check_unclaimed(false);
  return unclaimed.code() == Code::kNotLeader ? unclaimed.message() : "";
}

// A part of the node reports a condition with one line here or in `add_warnings`: see HealthFacts for the lists.
HealthFacts NodeHealth::facts(Use use) {
  const NodeSettings& settings = node_.settings();
  raft::Node& consensus = node_.consensus();
  FormationDriver& formation = node_.formation();
  vfs::NodeStorage& storage = node_.storage();
  archive::Archiver* archiver = node_.archiver();

  HealthFacts facts;
  facts.membership_obstacle = formation.admit(FormationDriver::Kind::kMembership).cause.message();
  if (facts.membership_obstacle.empty() && use == Use::kReadiness)
    facts.membership_obstacle = address_conflict();

  // These two precede the status, which then shows the result of work that has just ended.
  facts.is_adopting = node_.first_files().adoption().is_pending();
  facts.is_founding = formation.has_founding_request();
  facts.status = use == Use::kPeriodic ? consensus.recent_status() : consensus.status();
  facts.directory = node_.directory();
  facts.is_caught_up = facts.status.has_synced && consensus.is_caught_up() && !consensus.replays_history();
  facts.is_meant_to_join = settings.is_meant_to_join;
  facts.missing_voters = formation.commit_obstacle();
  facts.awaited_voters = formation.get(&Formation::awaited_voters);
  facts.expired_certificate = settings.security.expiry();

  facts.storage_faults.push_back(storage.applier().apply_waits_for());
  facts.problems.push_back(why_unreachable(facts.status));
  if (const std::string cause = node_.lease_server().refusals().cause(Clock::now()); !cause.empty())
    facts.storage_faults.push_back(
        "the host process cannot serve other processes and needs higher resource limits: " + cause);
  add_warnings(facts);

  if (archiver != nullptr) {
    archive::ArchiveState archived = archiver->state();
    std::erase(archived.warnings, archived.overlap);
    facts.archive_failures = std::move(archived.warnings);
    facts.warnings.push_back(archived.overlap);
    facts.has_archive_fork = archived.has_fork;
    facts.notices.push_back(archived.problem);
  }
  if (facts.status.feature_level >= raft::kFeatureLevelLocks)
    facts.has_exclusive_waiter =
        vfs::LockMark::is_set(facts.directory, vfs::LockMark::kExclusiveWaiter).value_or(false);
  facts.archiving_member = node_.stored_facts().archiving_member();

  monitor_.add_facts(storage.databases(), storage.repairer(), facts);
  if (archiver != nullptr && is_only_member(facts.status) && !facts.lost_databases.empty())
    facts.warnings.push_back(restore_advice(facts.directory, archiver->location()));
  facts.warnings.push_back(storage.database_set().dropped_copies().warning());

  if (settings.client_limits.clients != 0) facts.notices.push_back(clients_.problem());
  return facts;
}

// Users see the warnings in this order.
void NodeHealth::add_warnings(HealthFacts& facts) {
  vfs::DatabaseSet& set = node_.storage().database_set();
  std::vector<std::string>& warnings = facts.warnings;

  warnings.push_back(node_.settings().security.warning());
  warnings.push_back(set.permissions().warning());
  warnings.push_back(node_.stored_facts().writer().warning());
  {
    const MutexLock lock(mutex_);
    for (const ParameterError& error : parameter_errors_) {
      if (error.applies()) warnings.push_back(error.message);
    }
    warnings.push_back(notice_);
  }

  warnings.push_back(vfs::plain_write_warning(node_.databases()));
  warnings.push_back(vfs::unchecked_commit_warning(facts.directory));
  std::ranges::move(nested_node_warnings(facts.directory), std::back_inserter(warnings));
  if (facts.status.feature_level >= raft::kFeatureLevelFiles)
    facts.files_warnings = files_warnings(facts.directory);
  warnings.push_back(base::one_line(base::read_note(facts.directory + base::kSetupWarningFile)));
  warnings.push_back(node_.file_survey().mount_warning());
  warnings.push_back(base::event_log_trouble());
  for (std::string& stray : set.strays().warnings()) warnings.push_back(std::move(stray));

  warnings.push_back(node_.formation().get(&Formation::notice, Clock::now()));
  warnings.push_back(node_.first_files().warning());
  warnings.push_back(stop_notice(facts.status.stop_obstacle));
}

void NodeHealth::observe(bool is_unused) {
  monitor_.take_sample(node_.access(), node_.storage().applier(), node_.consensus().is_caught_up());

  // The recreation of a deleted file must not disturb the removal of the whole directory.
  const bool may_be_in_removal = is_unused && removal_watch_.has_changed(node_.directory());
  if (!may_be_in_removal) monitor_.check_files(node_.databases());
}

std::optional<raft::NodeStatus> NodeHealth::report() {
  HealthFacts found = facts(Use::kPeriodic);
  const Health health = assess_health(found);
  node_.consensus().set_fitness(health.fitness);

  // The Raft log has allocated some space ahead, so a node with a full disk stays ready for a while.
  constexpr uint64_t kMinFreeBytes = 4 << 20;
  uint64_t free_bytes = 0;
  node_.consensus().set_short_of_space(base::free_bytes(node_.directory(), free_bytes) == 0 &&
                                       free_bytes < kMinFreeBytes);

  monitor_.report_removal(found.status);
  monitor_.report_rollback(node_.directory(), found.status);
  monitor_.report_losses(node_.databases(), node_.storage().repairer(), found);
  if (base::is_logging()) monitor_.log_warnings(node_.databases(), health);

  if (health.fitness != raft::Fitness::kFit) return std::nullopt;
  return std::move(found.status);
}

}  // namespace dqlite::extension
