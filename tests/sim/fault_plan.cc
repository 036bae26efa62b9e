#include "tests/sim/fault_plan.h"

#include <algorithm>

#include "codec/checksum.h"

namespace dqlite::raft::sim {

namespace {

constexpr std::array<const char*, kFaults> kNames{
    "kill",
    "power-loss",
    "crash-in-the-middle",
    "crash-in-recovery",
    "stop",
    "pause",
    "disk-error",
    "full-disk",
    "rot",
    "hung-disk",
    "cut",
    "one-way-cut",
    "clog",
    "clock-jump",
    "starvation",
    "add-member",
    "remove-member",
    "change-role",
    "move",
    "transfer",
    "checkpoint",
    "forward",
    "read",
    "loss",
    "repeat",
    "reorder",
    "corruption",
    "slow-disk",
    "clock-drift",
    "full-install",
    "early",
    "restore",
    "restore-many",
    "replace",
    "lease",
    "drop",
    "change-version",
    "lose-file",
    "replica",
    "single",
    "fresh-read",
    "slow-member",
    "erasure",
    "suspend",
};

// Range of the mean time between two events of a class, and how many seeds of a thousand have that class.
struct Usual {
  Fault fault;
  Micros least;
  Micros most;
  uint64_t seeds;
};
constexpr std::array<Usual, 35> kUsual{{
    {Fault::kKill, 2 * kSecond, 15 * kSecond, 400},
    {Fault::kPowerLoss, 2 * kSecond, 15 * kSecond, 400},
    {Fault::kCrashInTheMiddle, 2 * kSecond, 15 * kSecond, 500},
    {Fault::kCrashInRecovery, 4 * kSecond, 20 * kSecond, 300},
    {Fault::kStop, 3 * kSecond, 20 * kSecond, 250},
    {Fault::kPause, 2 * kSecond, 15 * kSecond, 250},
    {Fault::kDiskError, 4 * kSecond, 20 * kSecond, 250},
    {Fault::kFullDisk, 2 * kSecond, 8 * kSecond, 250},
    {Fault::kCorrupt, 2 * kSecond, 8 * kSecond, 500},
    {Fault::kHungDisk, 4 * kSecond, 15 * kSecond, 200},
    {Fault::kCut, 2 * kSecond, 10 * kSecond, 350},
    {Fault::kOneWayCut, 2 * kSecond, 10 * kSecond, 250},
    {Fault::kClog, 2 * kSecond, 10 * kSecond, 250},
    {Fault::kClockJump, 1 * kSecond, 10 * kSecond, 250},
    {Fault::kStarvation, 3 * kSecond, 15 * kSecond, 200},
    {Fault::kAddMember, 3 * kSecond, 10 * kSecond, 300},
    {Fault::kRemoveMember, 3 * kSecond, 15 * kSecond, 300},
    {Fault::kChangeRole, 1 * kSecond, 10 * kSecond, 300},
    {Fault::kMove, 3 * kSecond, 15 * kSecond, 200},
    {Fault::kTransfer, 1 * kSecond, 10 * kSecond, 300},
    {Fault::kCheckpoint, 200 * kMillisecond, 4 * kSecond, 700},
    {Fault::kForward, 50 * kMillisecond, 1 * kSecond, 500},
    {Fault::kRead, 50 * kMillisecond, 1 * kSecond, 500},
    {Fault::kRestore, 500 * kMillisecond, 3 * kSecond, 300},
    {Fault::kRestoreMany, 200 * kMillisecond, 1 * kSecond, 100},
    {Fault::kReplace, 300 * kMillisecond, 4 * kSecond, 400},
    {Fault::kLease, 80 * kMillisecond, 1200 * kMillisecond, 600},
    {Fault::kDrop, 200 * kMillisecond, 3 * kSecond, 500},
    {Fault::kChangeVersion, 300 * kMillisecond, 3 * kSecond, 400},
    {Fault::kLoseFile, 300 * kMillisecond, 3 * kSecond, 400},
    {Fault::kReplica, 1 * kSecond, 4 * kSecond, 300},
    {Fault::kSingle, 200 * kMillisecond, 1500 * kMillisecond, 350},
    {Fault::kFreshRead, 100 * kMillisecond, 1500 * kMillisecond, 800},
    {Fault::kSlowMember, 2 * kSecond, 8 * kSecond, 300},
    {Fault::kSuspend, 2 * kSecond, 8 * kSecond, 800},
}};

// Faults that a seed with restore-many may have besides. With hosts that are away as well, or members that
// come and go, there would be no promise left to check.
constexpr std::array<Fault, 6> kBesideRestoreMany{Fault::kRestoreMany, Fault::kTransfer, Fault::kCheckpoint,
                                                  Fault::kForward,     Fault::kRead,     Fault::kFreshRead};

void leave_only_restores(FaultPlan& plan) {
  for (size_t i = 0; i < kFaults; i++) {
    const auto* const end = kBesideRestoreMany.end();
    if (std::find(kBesideRestoreMany.begin(), end, static_cast<Fault>(i)) == end) plan.interval.at(i) = 0;
  }
  plan.is_early = false;
  plan.hosts = 3 + plan.hosts % 3;
  plan.options.roles.voters = 7;
}

}  // namespace

const char* name(Fault fault) {
  return kNames.at(static_cast<size_t>(fault));
}

std::optional<Fault> fault_named(const std::string& wanted) {
  for (size_t i = 0; i < kFaults; i++) {
    if (wanted == kNames.at(i)) return static_cast<Fault>(i);
  }
  return std::nullopt;
}

FaultPlan::FaultPlan(uint64_t seed, const std::set<Fault>& without) {
  const auto stream = [seed](const char* what) {
    const std::string text = what;
    return Random(codec::checksum({reinterpret_cast<const uint8_t*>(text.data()), text.size()}, seed));
  };
  const auto between = [](Random& random, uint64_t least, uint64_t most) {
    return least + random.below(most - least + 1);
  };
  Random random = stream("shape");
  hosts = static_cast<int>(random.below(100) < 85 ? between(random, 2, 5) : between(random, 1, 7));
  safety = between(random, 6, 16) * kSecond;
  constexpr std::array<uint64_t, 5> kSegments{8 << 10, 16 << 10, 32 << 10, 64 << 10, 256 << 10};
  options.roles.voters = random.below(3) == 0 ? 3 : 7;
  options.roles.standbys = random.below(4) == 0 ? 1 : 7;
  options.roles.grace_ms = between(random, 2000, 10000);
  options.segment_bytes = kSegments.at(random.below(kSegments.size()));
  options.log_tail_bytes = random.below(3) == 0 ? 0 : random.below(200 << 10);
  constexpr std::array<size_t, 4> kSnapshots{0, 1000, 300 << 10, 900 << 10};
  host.snapshot_bytes = kSnapshots.at(random.below(kSnapshots.size()));
  host.loop = between(random, 5, 200);
  host.disk = between(random, 50, 5 * kMillisecond);
  host.apply = between(random, 20, 2 * kMillisecond);
  host.read = between(random, 50, 5 * kMillisecond);
  write_interval = between(random, 4, 60) * kMillisecond;
  padding = random.below(5) == 0 ? random.below(20000) : random.below(800);
  network.delay = between(random, 50, 3 * kMillisecond);
  network.jitter = random.below(4) == 0 ? random.below(60 * kMillisecond) : random.below(3 * kMillisecond);
  for (const Usual& usual : kUsual) {
    Random own = stream(name(usual.fault));
    const bool has = own.below(1000) < usual.seeds;
    const Micros mean = between(own, usual.least, usual.most);
    if (has && !without.contains(usual.fault)) interval.at(static_cast<size_t>(usual.fault)) = mean;
  }
  // Draws a share per thousand, up to `most`, for two seeds of five; 0 for the others.
  const auto rate = [&](Fault fault, uint64_t most) {
    Random own = stream(name(fault));
    const uint64_t drawn = own.below(most + 1);
    return own.below(5) < 2 && !without.contains(fault) ? drawn : 0;
  };
  network.loss = rate(Fault::kLoss, 300);
  network.repeat = rate(Fault::kRepeat, 300);
  network.reorder = rate(Fault::kReorder, 500);
  network.corrupt = rate(Fault::kCorruption, 30);
  if (const uint64_t slow = rate(Fault::kSlowDisk, 200); slow > 0) host.disk = slow * kMillisecond;
  drift = rate(Fault::kClockDrift, 150);
  host.full_installs = rate(Fault::kFullInstall, 500);
  if (const uint64_t extra_ms = rate(Fault::kErasure, 5000); extra_ms > 0) {
    options.erasure_period_ms = static_cast<int>(1000 + extra_ms);
    options.erasure_delay_ms = options.erasure_period_ms / 8;
  }
  is_early = rate(Fault::kEarly, 1000) > 0;
  // A leader that joined while a member was away dials it at its old address, and that member does not
  // know the leader. So no member joins in a seed with moves.
  if (interval_of(Fault::kMove) != 0) {
    interval.at(static_cast<size_t>(Fault::kAddMember)) = 0;
    interval.at(static_cast<size_t>(Fault::kReplica)) = 0;
    is_early = false;
  }
  if (interval_of(Fault::kRestoreMany) != 0) leave_only_restores(*this);
}

}  // namespace dqlite::raft::sim
