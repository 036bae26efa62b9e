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

bool SimReads::is_local() const {
  return !host_.plan.has_read_leases || lease().has_old_member.load();
}

// --- reads ---

void SimReads::read(Confirmed done) {
  if (!done) done = [](bool) {};
  if (process_.member() == nullptr) return done(false);
  if (is_local()) {
    world_.counters[Count::kLocalReads]++;
    return done(true);
  }

  lease().was_read.store(true);
  if (has_lease()) {
    world_.counters[Count::kLeaseReads]++;
    world_.freshness.check_read(host_.number(), "lease", applied(), world_.freshness.owed());
    return done(true);
  }

  barriers_.push_back(
      {world_.checker.highest_acked(), now() + kBarrierTimeout, std::move(done), process_.read_index()});
}

// A barrier is linearizable, so it also covers the COMMITs that still wait for readers.
bool SimReads::try_end(Barrier& barrier) {
  if (!barrier.index) barrier.index = barrier.asked->wait(Deadline::min());

  const bool has_failed = barrier.index && !barrier.index->is_ok();
  if (has_failed || now() >= barrier.ends_at) {
    barrier.done(false);
    return true;
  }
  if (!barrier.index || applied() < **barrier.index) return false;

  // The highest index falls only when the disks of a majority revert.
  const Index acked = std::min(barrier.acked_before, world_.checker.highest_acked());
  world_.counters[Count::kBarrierReads]++;
  world_.freshness.check_read(host_.number(), "barrier", **barrier.index, acked);
  barrier.done(true);
  return true;
}

// --- COMMITs ---

void SimReads::announce_commit() {
  if (host_.plan.has_read_leases && process_.shared().releases.announce()) process_.request_iteration();
}

void SimReads::await_readers(Index index, Returned done) {
  const Micros limit = kLeaseTime * 1000 / host_.boot_clock_per_thousand();
  Commit commit{index, now() + limit, std::move(done)};
  if (try_end(commit)) return;

  announce_commit();
  commits_.push_back(std::move(commit));
  host_.schedule(limit, process_.generation(), [] {});  // `advance` follows
}

void SimReads::commit_unchanged() {
  if (process_.member() == nullptr) return;

  world_.counters[Count::kUnchangedCommits]++;
  await_readers(applied());
}

bool SimReads::try_end(const Commit& commit) {
  const bool is_released = process_.shared().releases.released() >= commit.index && applied() >= commit.index;
  if (!host_.plan.has_read_leases) {
    world_.freshness.suspend();
  } else if (is_released) {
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
}

void SimReads::advance() {
  if (process_.member() == nullptr) return;

  // A member that knows of an old one releases COMMITs early, also if that has been upgraded meanwhile.
  if (lease().has_old_member.load() && !host_.identity.removed) world_.freshness.suspend();
  note_lease();

  const Core& core = process_.core();
  const bool is_first = world_.freshness.note_commit(core.commit_index(), core.role() == Role::kLeader);
  if (std::exchange(seen_commit_, core.commit_index()) < core.commit_index() && is_first && has_lease())
    world_.counters[Count::kEarlyCommits]++;

  barriers_.remove_if([this](Barrier& barrier) { return try_end(barrier); });
  commits_.remove_if([this](const Commit& commit) { return try_end(commit); });
}

}  // namespace dqlite::raft::sim
