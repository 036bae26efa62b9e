// Plan of one seed: how many hosts there are, how fast their parts are, and how often each fault comes.
//
// Seeds differ in kind and not only in order (swarm testing): most of them have only some of the faults. Each
// class of events has a random stream of its own, so a seed without one class is still much like the seed
// with it. Shrinking relies on that.
#pragma once

#include <array>
#include <optional>
#include <set>
#include <string>

#include "tests/sim/sim_cluster.h"

namespace dqlite::raft::sim {

// Classes of events that can be left out.
enum class Fault : uint8_t {
  kKill,
  kPowerLoss,
  kCrashInTheMiddle,
  kCrashInRecovery,
  kStop,
  kPause,
  kDiskError,
  kFullDisk,
  kCorrupt,
  kHungDisk,
  kCut,
  kOneWayCut,
  kClog,
  kClockJump,
  kStarvation,
  kAddMember,
  kRemoveMember,
  kChangeRole,
  kMove,
  kTransfer,
  kCheckpoint,
  kForward,
  kRead,
  // Classes from here on are drawn once for the whole seed.
  kLoss,
  kRepeat,
  kReorder,
  kCorruption,
  kSlowDisk,
  kClockDrift,
  kFullInstall,
  kEarly,  // the faults begin before the cluster is formed
  // A disk goes back to an earlier state, again and again. Stands behind the others, so that these keep their
  // numbers.
  kRestore,
  // Several disks, or all, go back once: more than the other hosts can make up for.
  kRestoreMany,
  kReplace,        // the next process of the machine takes the node over
  kLease,          // some transactions want the write lock, and their link may break on the leader's side
  kDrop,           // a database is dropped, mostly after a request to raise the feature level
  kChangeVersion,  // some hosts begin with an older version; a host is upgraded or downgraded
  kLoseFile,       // one file is deleted, emptied, flipped, reverted or made unreadable
  kReplica,        // hosts have weights and failure domains; a replica joins, or stands still
  kSingle,  // the hosts have launchers; one is paused, killed, stopped, cut off or switched over, or its program exits or hangs
  kFreshRead,   // a host reads once or for some seconds, and commits a transaction without changes
  kSlowMember,  // a host that is being read has a slow disk, applier or link, or is often paused
  kErasure,     // drawn once for the whole seed: the period of the erasure is a few seconds
  kSuspend,     // all machines are suspended for about as long as an idle member keeps its read lease
  kEnd,
};

const char* name(Fault fault);
std::optional<Fault> fault_named(const std::string& name);
constexpr size_t kFaults = static_cast<size_t>(Fault::kEnd);

struct FaultPlan {
  // Draws the whole plan.
  FaultPlan(uint64_t seed, const std::set<Fault>& without);

  int hosts = 1;
  Micros safety = 10 * kSecond;  // length of the safety phase
  NodeOptions options;
  HostPlan host;
  NetworkPlan network;
  Micros write_interval = 20 * kMillisecond;
  size_t padding = 100;                    // most bytes of padding in a write
  std::array<Micros, kFaults> interval{};  // mean time between two events of a class; 0: never
  uint64_t drift = 0;                      // most by which the clocks of ticks differ, per thousand
  bool is_early = false;

  [[nodiscard]] Micros interval_of(Fault fault) const { return interval.at(static_cast<size_t>(fault)); }
};

}  // namespace dqlite::raft::sim
