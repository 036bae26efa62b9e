#include "tests/sim/sim_reads.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

constexpr Micros kBarrierTimeout = 2 * kSecond;

}  // namespace

void keep_reading(SimHost& host, Micros interval, Micros duration) {
  if (host.is_running()) host.process()->reads().read();
  if (duration < interval) return;

  host.world.timeline.after(
      interval, [&host, interval, duration] { keep_reading(host, interval, duration - interval); });
}

codec::ReadLease& SimReads::lease() const {
  return *process_.shared().read_lease;
}

Index SimReads::applied() const {
  return process_.state_machine().state().last.index;
}

bool SimReads::has_lease() const {
  return process_.boot_time() < lease().valid_until.load();
}

Deadline SimReads::confirms_until() const {
  if (host_.runs_previous_release()) return {};
  return std::min(lease().valid_until.load(), lease().confirms_until.load());
}

bool SimReads::confirms(Term term) const {
  return process_.boot_time() < confirms_until() && lease().term.load() == term;
}

// --- reads ---

void SimReads::read(Confirmed done) {
  read_at_ = process_.boot_time();
  if (process_.member() != nullptr) lease().was_read.store(true);
  if (!has_lease()) return begin_barrier(std::move(done));

  world_.counters[Count::kLeaseReads]++;
  world_.freshness.check_read(host_.number(), "lease", applied(), world_.freshness.owed());
  if (done) done(true);
}

void SimReads::begin_barrier(Confirmed done) {
  if (!done) done = [](bool) {};
  if (process_.member() == nullptr) return done(false);

  barriers_.push_back({world_.checker.highest_change(), world_.freshness.losses(), now() + kBarrierTimeout,
                       std::move(done), process_.read_index()});
}

// A barrier is linearizable, so it also covers the entries whose COMMIT has not returned.
bool SimReads::try_end(Barrier& barrier) {
  if (!barrier.index) barrier.index = barrier.asked->wait(Deadline::min());

  const bool has_failed = barrier.index && !barrier.index->is_ok();
  if (has_failed || now() >= barrier.ends_at) {
    barrier.done(false);
    return true;
  }
  if (!barrier.index) return false;

  if (barrier.losses_before == world_.freshness.losses())
    world_.freshness.check_read(host_.number(), "barrier", **barrier.index, barrier.committed_before);
  if (applied() < **barrier.index) return false;

  world_.counters[Count::kBarrierReads]++;
  barrier.done(true);
  return true;
}

// --- COMMITs ---

void SimReads::announce_commit() {
  if (process_.shared().releases.announce()) process_.request_iteration();
}

void SimReads::await_readers(Index index, Returned done) {
  const Micros limit = kLeaseTime * 1000 / host_.plan.boot_clock_per_thousand;
  Commit commit{index, now() + limit, std::move(done)};
  if (try_end(commit)) return;

  announce_commit();
  commits_.push_back(std::move(commit));
  host_.schedule(limit, process_.generation(), [] {});  // `advance` follows
}

void SimReads::commit_unchanged() {
  if (process_.member() != nullptr) commit_unchanged(applied(), {});
}

void SimReads::commit_unchanged(Index index, Returned done) {
  world_.counters[Count::kUnchangedCommits]++;
  const bool is_only_member = lease().valid_until.load() == Deadline::max();
  if (!is_only_member && lease().released.load() < index) return await_readers(index, std::move(done));

  world_.freshness.commit_returned(index);
  if (done) done(true);
}

bool SimReads::try_end(const Commit& commit) {
  const bool is_released = process_.shared().releases.released() >= commit.index && applied() >= commit.index;
  if (is_released) {
    world_.counters[Count::kCommitsReleased]++;
  } else if (now() >= commit.ends_at) {
    world_.counters[Count::kCommitsTimedOut]++;
  } else {
    return false;
  }

  world_.trace.note(host_.number(), "returned", commit.index, is_released ? 1 : 0);
  note_lease();  // this event may have applied the entry
  world_.freshness.commit_returned(commit.index);
  if (commit.done) commit.done(is_released);
  return true;
}

// --- after each event ---

void SimReads::note_lease() {
  world_.freshness.note_lease(host_.number(), host_.true_time_of(lease().valid_until.load()), applied());
  world_.unchanged.note_lease(host_.number(), lease().term.load(), host_.true_time_of(confirms_until()));
}

void SimReads::count_idle_return() {
  const Deadline previous = std::exchange(seen_valid_until_, lease().valid_until.load());
  const Deadline boot_now = process_.boot_time();
  const bool was_voided =
      seen_valid_until_ == Deadline() && boot_now < previous && previous != Deadline::max();
  if (was_voided && boot_now >= read_at_ + LeaseHolder::kReadIdleTime)
    world_.counters[Count::kIdleLeasesReturned]++;
}

void SimReads::advance() {
  if (process_.member() == nullptr) return;

  note_lease();
  count_idle_return();

  const Core& core = process_.core();
  const bool is_first = world_.freshness.note_commit(core.commit_index(), core.role() == Role::kLeader);
  if (std::exchange(seen_commit_, core.commit_index()) < core.commit_index() && is_first && has_lease())
    world_.counters[Count::kEarlyCommits]++;

  barriers_.remove_if([this](Barrier& barrier) { return try_end(barrier); });
  commits_.remove_if([this](const Commit& commit) { return try_end(commit); });
}

}  // namespace dqlite::raft::sim
