// Counts how often each kind of event happened: a simulation in which nothing happens proves nothing.
#pragma once

#include <array>
#include <cstdint>
#include <string>

namespace dqlite::raft::sim {

enum class Count : uint8_t {
  kVirtualSeconds,
  kEvents,
  kElections,
  kCommits,
  kWritesAcked,
  kWritesDropped,
  kWritesUnknown,
  kForwardsAcked,
  kReadsConfirmed,
  kTransfers,
  kJoins,
  kRemovals,
  kRoleChanges,
  kMemberChanges,
  kMoves,
  kCheckpoints,
  kStartsWithNewerFile,
  kCompactions,
  kErasureCheckpoints,
  kSnapshotsInstalled,
  kRestarts,
  kOrderlyStops,
  kKills,
  kPowerLosses,
  kCrashesInTheMiddle,
  kCrashesInRecovery,
  kTailsCut,
  kDiskErrors,
  kPoisoned,
  kFullDisks,
  kBitFlips,
  kFilesLost,
  kFilesLostWithoutHarm,
  kDamageFound,
  kRepairs,
  kHungDisks,
  kPauses,
  kClockJumps,
  kStarvedClocks,
  kPartitions,
  kOneWayCuts,
  kClogs,
  kMessagesLost,
  kMessagesRepeated,
  kMessagesReordered,
  kFramesCorrupted,
  kHellosRefused,
  kDurabilityProofs,
  kRestores,
  kRestoresDetected,
  kLossesTold,
  kProcessesReplaced,
  kEntriesReturned,
  kLeasedAcked,
  kLeasedRefused,
  kLeasesInactive,
  kLeasesUnwanted,
  kLateCommits,
  kNamesFound,
  kNamesAbsent,
  kNamesForgotten,
  kRoundsOfSeveral,
  kTipsAdopted,
  kUndoneTipsAdopted,
  kCommitsByName,
  kProposalsRefused,
  kProposalsLost,
  kDiscardsAtEntry,
  kEqualUpdates,
  kDiscardsAtTerm,
  kDiscardsAtSnapshot,
  kDiscardsAtGrant,
  kProposalsRetried,
  kProposalsFound,
  kLevelsRaised,
  kSubdirectories,
  kRaisesRefused,
  kLevelsBySnapshot,
  kDropsAcked,
  kWritesAfterDrop,
  kRecreations,
  kUpgrades,
  kDowngrades,
  kOlderRefused,
  kReplicasRemoved,
  kProgramsStarted,
  kProgramsExpired,
  kProgramsKilled,
  kProgramsUnhealthy,
  kProgramsOverlapped,
  kSwitchovers,
  kFencedCommitted,
  kFencedRefused,
  kLeaseReads,
  kBarrierReads,
  kCommitsReleased,
  kCommitsTimedOut,
  kUnchangedCommits,
  kEarlyCommits,
  kLeasesRefused,
  kRemovalsDelayed,
  kGrantsAfterBarrier,
  kSlowMembers,
  kSlowMembersRefused,
  kIdleLeasesReturned,
  kShortcutsTaken,
  kShortcutsRefused,
  kRoundsContinued,
  kPromisesKept,
  kUnchangedAcked,
  kEnd,
};

class Counters {
 public:
  uint64_t& operator[](Count count) { return values_.at(static_cast<size_t>(count)); }
  uint64_t operator[](Count count) const { return values_.at(static_cast<size_t>(count)); }
  void add(const Counters& other) {
    for (size_t i = 0; i < values_.size(); i++) values_.at(i) += other.values_.at(i);
  }
  static const char* name(Count count);
  // Returns one line for each count.
  [[nodiscard]] std::string text() const;

 private:
  std::array<uint64_t, static_cast<size_t>(Count::kEnd)> values_{};
};

}  // namespace dqlite::raft::sim
