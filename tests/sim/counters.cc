#include "tests/sim/counters.h"

namespace dqlite::raft::sim {

const char* Counters::name(Count count) {
  static constexpr std::array<const char*, static_cast<size_t>(Count::kEnd)> kNames{
      "virtual seconds",
      "events",
      "elections",
      "commits",
      "writes acked",
      "writes dropped",
      "writes unknown",
      "forwards acked",
      "reads confirmed",
      "transfers",
      "joins",
      "removals asked",
      "role changes asked",
      "member changes done",
      "moves",
      "checkpoints",
      "compactions",
      "snapshots installed",
      "restarts",
      "orderly stops",
      "kills",
      "power losses",
      "mid-call crashes",
      "crashes in recovery",
      "tails cut",
      "disk errors",
      "poisoned",
      "full disks",
      "bit flips",
      "single files lost",
      "single files lost without loss of entries",
      "damage found",
      "repairs",
      "hung disks",
      "pauses",
      "clock jumps",
      "starved clocks",
      "partitions",
      "one-way cuts",
      "clogs",
      "messages lost",
      "messages repeated",
      "messages reordered",
      "frames corrupted",
      "hellos refused",
      "durability proofs",
      "disks restored",
      "found to be restored",
      "lost writes told",
      "processes replaced",
      "entries returned",
      "leased writes acked",
      "leased writes refused",
      "commits after their lease",
      "names found",
      "names certainly absent",
      "names forgotten",
      "rounds of several proposals",
      "tips adopted",
      "tips adopted with a checksum twice",
      "proposals committed by name",
      "proposals refused",
      "proposals lost by the leader",
      "discards at a foreign entry",
      "discards at an equal update",
      "discards at a new term",
      "discards at a snapshot",
      "discards at a grant",
      "proposals retried",
      "retried proposals found",
      "directories raised to level 2",
      "raises refused for an older member",
      "directories raised by a snapshot",
      "drops acked",
      "writes refused after a drop",
      "databases created again",
      "upgrades",
      "downgrades",
      "older members refused",
  };
  return kNames.at(static_cast<size_t>(count));
}

std::string Counters::text() const {
  std::string result;
  for (size_t i = 0; i < values_.size(); i++) {
    result += std::string(name(static_cast<Count>(i))) + ": " + std::to_string(values_.at(i)) + "\n";
  }
  return result;
}

}  // namespace dqlite::raft::sim
