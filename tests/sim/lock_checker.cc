#include "tests/sim/lock_checker.h"

#include <algorithm>

namespace dqlite::raft::sim {

void LockChecker::proposed(uint64_t write, const codec::Fence& fence) {
  if (fence.is_set()) fences_[write] = fence;
}

// The first node to apply an entry has applied its predecessor, or has a snapshot of it. So no entry is left out here.
void LockChecker::applied(const Entry& entry) {
  if (entry.index <= applied_) return;
  applied_ = entry.index;
  if (entry.kind == EntryKind::kConfiguration) return configure(entry);

  const auto fenced = fences_.find(decode_write(entry.payload).id);
  if (fenced == fences_.end()) return;

  counters_[Count::kFencedCommitted]++;
  const codec::Fence& fence = fenced->second;
  if (std::ranges::count(configuration_.locks, fence, &HeldLock::fence) == 0) {
    checker_.fail("fence: entry " + text(entry.id()) + " follows the end of its epoch " +
                  std::to_string(fence.epoch));
  }
}

void LockChecker::configure(const Entry& entry) {
  const Result<Configuration> next = decode_configuration(*entry.payload);
  if (!next) return;  // the state machine reports it

  for (const HeldLock& lock : next->locks) {
    if (std::ranges::count(configuration_.locks, lock) != 0) continue;
    if (lock.fence.epoch != entry.index)
      checker_.fail("entry " + text(entry.id()) + " grants a lock with another epoch than its index");
    grants_[entry.index] = {lock};
  }

  if (next->members == configuration_.members && next->feature_level == configuration_.feature_level)
    lock_entries_++;
  configuration_ = *next;
}

void LockChecker::started(const std::string& name, const codec::Fence& fence, Index applied_index) {
  const std::string who = "the program '" + name + "' of epoch " + std::to_string(fence.epoch);
  if (applied_index < fence.epoch)
    return checker_.fail("start: " + who + " starts on a node at entry " + std::to_string(applied_index));

  const auto found = grants_.find(fence.epoch);
  if (found == grants_.end() || found->second.lock.name != name || found->second.lock.fence != fence)
    return checker_.fail("start: " + who + " has no committed grant");
  if (std::exchange(found->second.has_served, true))
    return checker_.fail("one run: " + who + " starts again");

  const Run run{found->second.lock};
  for (const auto& [epoch, other] : running_) {
    if (other.lock.name != name) continue;
    if (epoch < fence.epoch) check_overlap(other, run);
    if (epoch > fence.epoch) check_overlap(run, other);
  }
  running_[fence.epoch] = run;
  counters_[Count::kProgramsStarted]++;
}

void LockChecker::set_unsupervised(const codec::Fence& fence, Micros until) {
  const auto found = running_.find(fence.epoch);
  if (found != running_.end()) found->second.unsupervised_until = until;
}

void LockChecker::check_overlap(const Run& older, const Run& newer) {
  const Micros now = timeline_.now();
  if (now < older.unsupervised_until) {
    counters_[Count::kProgramsOverlapped]++;
    return;
  }
  if (jumped_at_ != 0 && now < jumped_at_ + older.lock.takeover_ms * kMillisecond) return;

  checker_.fail("overlap: the programs '" + older.lock.name + "' of the epochs " +
                std::to_string(older.lock.fence.epoch) + " and " + std::to_string(newer.lock.fence.epoch) +
                " run at once");
}

}  // namespace dqlite::raft::sim
