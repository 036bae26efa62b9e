#include "extension/node/node_monitor.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/event_log.h"
#include "codec/base/text/quoting.h"
#include "extension/node/health/advisor.h"
#include "extension/node/health/node_condition.h"
#include "vfs/os/launcher.h"
#include "vfs/replica/repairer.h"

namespace dqlite::extension {
namespace {

// A deleted database file that is written anew within this time is no fault. The reader thread waits meanwhile.
constexpr std::chrono::milliseconds kRewriteTime{200};
// Idle files whose header one check reads. Opens, commits and checkpoints check their own file.
constexpr size_t kFilesPerCheck = 32;
// The journal of every checkpoint changes the directory. This pause keeps the resulting scans below 1 % of the time.
constexpr std::chrono::milliseconds kScanPausePerFile{1};

// So many messages of a long list are shown: see `abridged`.
constexpr size_t kMostLostDatabases = 3;

// Returns the message without its seconds, sizes and numbers of waiters, so that a lasting warning is logged only once.
std::string without_amounts(const std::string& message) {
  std::string kept;
  for (size_t at = 0; at < message.size();) {
    const size_t end = std::min(message.find_first_not_of("0123456789", at), message.size());
    const std::string_view rest = std::string_view(message).substr(end);
    const bool is_amount = rest.starts_with(" s") || rest.starts_with(" ms") || rest.starts_with(" MB") ||
                           rest.starts_with(" KB") || rest.starts_with(" waiting");
    const size_t from = is_amount ? end : at;
    kept += message.substr(from, end + 1 - from);
    at = end + 1;
  }
  return kept;
}

// Returns the databases that may have something to report, in the order of their names.
std::vector<vfs::SharedDatabase> non_idle(vfs::DatabaseDirectory& databases) {
  std::vector<vfs::SharedDatabase> found = databases.catalog().recent();
  for (vfs::SharedDatabase& database : databases.active_databases()) found.push_back(std::move(database));
  std::ranges::sort(found, {}, &vfs::Database::name);
  found.erase(std::unique(found.begin(), found.end()), found.end());
  return found;
}

std::string loss_everywhere(vfs::Database& database, const Status& fault) {
  return fault.message() +
         "; no reachable member has a copy, so keep all remaining files, and start a member that has one, or put its file "
         "back on the member that lost it. To use a changed file or a backup instead, run on one member: dqlite-ctl restore FILE --database " +
         base::shell_word(database.versions().file().path());
}

std::string rollback_warning(const std::string& directory) {
  return directory +
         " was replaced by an older copy, as from a backup; that restores no database, because the node "
         "catches up with the other members; this warning ends at the next start; " +
         vfs::advice_to_restore(directory + "/NAME");
}

}  // namespace

std::vector<NodeMonitor::Sample> NodeMonitor::history() {
  const MutexLock lock(mutex_);
  return {history_.begin(), history_.end()};
}

void NodeMonitor::add_facts(vfs::DatabaseDirectory& databases, vfs::Repairer& repairer,
                            HealthFacts& facts) const {
  if (!has_directory_) {
    facts.storage_faults.push_back(
        databases.paths().node_directory +
        " was deleted or moved while the node was running; move it back, or stop the process");
  }
  if (facts.status.was_rolled_back) facts.warnings.push_back(rollback_warning(facts.directory));
  if (!has_data_) has_data_ = databases.has_data();
  facts.is_empty = !has_data_;
  bool has_own_fault = false;
  std::vector<std::string> faults;
  std::vector<std::string> warnings;
  const Deadline now = Clock::now();
  const std::vector<vfs::SharedDatabase> examined = non_idle(databases);
  for (const vfs::SharedDatabase& database : examined) {
    vfs::FileWatcher& watcher = database->file_watcher();
    const Status fault = database->is_quarantined() ? database->availability() : watcher.lasting_error();
    const bool is_everywhere = !fault.is_ok() && repairer.is_missing_everywhere(*database);
    if (is_everywhere) {
      faults.push_back(loss_everywhere(*database, fault));
    } else if (!fault.is_ok()) {
      faults.push_back(fault.message());
    }
    if (!fault.is_ok() && !is_everywhere) has_own_fault = true;
    if (is_lost(repairer, *database, facts.status) && facts.lost_databases.size() < kMostLostDatabases)
      facts.lost_databases.push_back(database->name());
    if (fault.is_ok() && !facts.has_sound_database) facts.has_sound_database = database->id() != 0;
    if (std::string wait = database->long_wait(now); !wait.empty()) warnings.push_back(std::move(wait));
    if (std::string notice = watcher.notice(); !notice.empty()) warnings.push_back(std::move(notice));
    if (const std::optional<vfs::BlockingWriteLock::Hold> hold = database->write_lock().hold())
      facts.open_writes.push_back({database->name(), hold->holder, hold->held_for, hold->waiters});
  }
  if (examined.size() < databases.catalog().size()) facts.has_sound_database = true;
  facts.do_others_share_faults = !has_own_fault;
  facts.database_faults = abridged(std::move(faults));
  for (std::string& warning : abridged(std::move(warnings))) facts.warnings.push_back(std::move(warning));
}

void NodeMonitor::scan_names(vfs::Catalog& catalog, Deadline deadline) {
  const std::vector<vfs::SharedDatabase> all = catalog.list().databases;
  next_scan_ = Clock::now() + kScanPausePerFile * static_cast<int64_t>(all.size());
  for (const vfs::SharedDatabase& database : all) {
    if (database->file_watcher().has_error() ||
        database->versions().file().locate() == vfs::FileState::kInPlace)
      continue;
    (void)catalog.find_name(database->name());  // makes it recent
    (void)database->file_watcher().check_name(deadline);
  }
}

void NodeMonitor::check_files(vfs::DatabaseDirectory& databases) {
  const Deadline deadline = Clock::now() + kRewriteTime;
  vfs::Catalog& catalog = databases.catalog();
  // The watchers keep the results.
  for (const vfs::SharedDatabase& database : catalog.list_after(last_checked_, kFilesPerCheck)) {
    (void)database->file_watcher().check(deadline);
    last_checked_ = database->name();
  }
  if (Clock::now() >= next_scan_ && directory_watch_.has_changed(databases.paths().directory))
    scan_names(catalog, deadline);
  troubled_.clear();
  for (const vfs::SharedDatabase& database : catalog.recent()) {
    vfs::FileWatcher& watcher = database->file_watcher();
    if (watcher.has_error()) (void)watcher.check(deadline);
    if (watcher.has_error() || !watcher.notice().empty()) troubled_.push_back(database);
  }
  catalog.forget_unused();
  // Otherwise only the next write to the log would find that out.
  has_directory_ = base::inode_at(databases.paths().node_directory + "/" + base::kIdentityFile) != 0;
}

void NodeMonitor::take_sample(vfs::HostAccess& access, vfs::LogApplier& applier, bool is_caught_up) {
  if (counters_ && Clock::now() < counters_->at + kInterval) return;
  const vfs::CommitStatistics& statistics = access.statistics();
  const vfs::CommitStatistics::Buckets buckets = statistics.buckets();
  const Counters now{Clock::now(), is_caught_up, applier.applied_transactions(),
                     std::accumulate(buckets.begin(), buckets.end(), uint64_t{0}), statistics.total_us()};
  const std::optional<Counters> before = std::exchange(counters_, now);
  if (!before) return;
  // What a node replays after its start was committed earlier.
  const uint64_t transactions = before->is_caught_up ? now.transactions - before->transactions : 0;
  Sample sample{static_cast<double>(transactions) /
                std::chrono::duration<double>(now.at - before->at).count()};
  if (now.commits > before->commits) {
    sample.commit_ms = static_cast<double>(now.commit_us - before->commit_us) / 1000 /
                       static_cast<double>(now.commits - before->commits);
  }
  const MutexLock lock(mutex_);
  history_.push_back(sample);
  if (history_.size() > kSamples) history_.pop_front();
}

void NodeMonitor::log_warnings(vfs::DatabaseDirectory& databases, const Health& health) {
  std::set<std::string> troubles;
  const auto report = [&](const char* words, const char* key, const std::string& message) {
    if (message.empty()) return;
    const std::string kind = words + without_amounts(message);
    troubles.insert(kind);
    if (!troubles_.contains(kind))
      base::log_event(base::Level::kWarning, words, {{key, message}, {"node", databases.paths().directory}});
  };
  report("write lock held for a long time", "by", long_writers(databases));
  for (const std::string& warning : warning_delay_.due_warnings(health, Clock::now()))
    report("the node needs attention", "why", warning);
  troubles_ = std::move(troubles);
}

void NodeMonitor::report_removal(const raft::NodeStatus& status) {
  const std::string warning = removed_replica_warning(status);
  if (!warning.empty() && !std::exchange(has_reported_removal_, true))
    vfs::report_warning_to_launcher(warning);
}

void NodeMonitor::report_rollback(const std::string& directory, const raft::NodeStatus& status) {
  if (status.was_rolled_back && !has_reported_rollback_.exchange(true))
    vfs::report_warning_to_launcher(rollback_warning(directory));
}

void NodeMonitor::report_losses(vfs::DatabaseDirectory& databases, vfs::Repairer& repairer,
                                const HealthFacts& facts) {
  if (facts.lost_databases.empty()) reported_losses_.clear();
  for (const std::string& name : facts.lost_databases) {
    const vfs::SharedDatabase database = databases.find_name(name);
    if (database == nullptr || !repairer.is_missing_everywhere(*database)) continue;

    const Status fault = database->availability();
    if (!fault.is_ok() && reported_losses_.insert(name).second)
      vfs::report_warning_to_launcher(loss_everywhere(*database, fault));
  }
}

bool is_lost(vfs::Repairer& repairer, vfs::Database& database, const raft::NodeStatus& status) {
  if (!database.is_quarantined() || database.versions().file().state() == vfs::FileState::kForbidden)
    return false;
  return is_only_member(status) || repairer.is_missing_everywhere(database);
}

std::string long_writers(vfs::DatabaseDirectory& databases) {
  std::vector<std::string> writers;
  for (const vfs::SharedDatabase& database : non_idle(databases)) {
    const std::string holder = database->write_lock().long_holder();
    if (!holder.empty()) writers.push_back(database->name() + ": " + holder);
  }
  return joined(abridged(std::move(writers)));
}

}  // namespace dqlite::extension
