#include "extension/archive/archive_monitor.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::chrono::minutes kToleratedLag{5};  // beyond `every`
// A store that has never worked is more likely misconfigured than briefly unavailable.
constexpr std::chrono::seconds kToleratedFirstLag{10};
constexpr std::chrono::days kToleratedBaseDelay{1};
constexpr std::chrono::days kIncidentShown{1};
// With this many samples, the newest one is extended instead of adding another. That can only overstate the lag.
constexpr size_t kMostSamples = 4096;

}  // namespace

void ArchiveMonitor::publish(const WriterStatus& status) {
  const MutexLock lock(mutex_);
  status_ = status;
}

void ArchiveMonitor::set_settings_problem(const std::string& problem) {
  const MutexLock lock(mutex_);
  settings_problem_ = problem;
}

raft::Index ArchiveMonitor::hold_after() const {
  const MutexLock lock(mutex_);
  return status_.hold_after;
}

ArchiveState ArchiveMonitor::sample(raft::Index newest_change, UtcTime now) {
  const MutexLock lock(mutex_);
  if (unarchived_.empty() || unarchived_.back().newest_change < newest_change) {
    if (unarchived_.size() < kMostSamples) unarchived_.push_back({0, now});
    unarchived_.back().newest_change = newest_change;
  }
  while (!unarchived_.empty() &&
         (!status_.has_data || unarchived_.front().newest_change <= status_.restorable))
    unarchived_.pop_front();
  ArchiveState state{
      .index = status_.restorable, .base_time = status_.base_time, .inherited = status_.inherited};
  if (!unarchived_.empty()) state.lag = time_between(now, unarchived_.front().time);
  state.warnings = warnings(state, now);
  state.has_fork = status_.has_fork;
  if (!status_.has_fork) state.overlap = status_.rivalry;
  state.problem = settings_problem_.empty() ? status_.failure : settings_problem_;
  if (state.problem.empty() && !state.warnings.empty()) state.problem = state.warnings.front();
  return state;
}

// The texts contain no growing number, because each new text adds a line to the event log.
std::vector<std::string> ArchiveMonitor::warnings(const ArchiveState& state, UtcTime now) const {
  const std::string cause =
      ": " + (status_.failure.empty() ? "the store is slow or does not answer" : status_.failure);
  std::vector<std::string> warnings{settings_problem_};
  const bool is_overdue =
      status_.has_store_worked ? state.lag > status_.every + kToleratedLag : state.lag >= kToleratedFirstLag;
  if (is_overdue && !unarchived_.empty())
    warnings.push_back("transactions since " + time_text(unarchived_.front().time) + " UTC are not archived" +
                       cause);
  if (status_.base_due_since && time_between(now, *status_.base_due_since) > kToleratedBaseDelay)
    warnings.push_back("a base of the archive is more than a day overdue" + cause);
  warnings.push_back(status_.rivalry);
  warnings.push_back(status_.drill_problem);
  if (time_between(now, status_.incident_time) < kIncidentShown) warnings.push_back(status_.incident);
  std::erase(warnings, "");
  return warnings;
}

uint64_t ArchiveMonitor::request(Order order) {
  const MutexLock lock(mutex_);
  requested_++;
  if (order != Order::kFlush) check_requested_ = requested_;
  if (order == Order::kChoose) choice_requested_ = requested_;
  if (order == Order::kBase) base_requested_ = requested_;
  return requested_;
}

std::optional<ArchiveMonitor::Request> ArchiveMonitor::open_request() const {
  const MutexLock lock(mutex_);
  if (requested_ == answered_number_) return std::nullopt;
  return Request{requested_, check_requested_ > answered_number_, choice_requested_ > answered_number_,
                 base_requested_ > answered_number_ ? base_requested_ : 0};
}

void ArchiveMonitor::answer(uint64_t number, const Status& status) {
  const MutexLock lock(mutex_);
  if (number <= answered_number_) return;
  answer_ = status;
  answered_number_ = number;
  answered_.notify_all();
}

std::optional<Status> ArchiveMonitor::await(uint64_t number, Deadline deadline) {
  const MutexLock lock(mutex_);
  while (answered_number_ < number && answered_.wait_until(mutex_, deadline)) {
  }
  return answered_number_ >= number ? std::optional(answer_) : std::nullopt;
}

}  // namespace dqlite::extension::archive
