// Classifies the words in the rows of dqlite_health, so that dqlite-ctl decides by kinds. Pure functions.
//
// The members exchange these words, and members of the previous release send nothing else, so the words must not change.
#pragma once

#include <cstdint>
#include <string_view>

namespace dqlite::extension {

// The states by which dqlite-ctl decides. docs/reference.md describes them. All others are kOther.
enum class ReportedState : uint8_t {
  kOther,
  kNew,
  kJoining,
  kLeader,
  kFollower,
  kLeaderless,
  kRemoved,
  kRunning,
  kSilent,
  kUnreachable,
};

enum class ReportedRole : uint8_t { kUnknown, kVoter, kStandby, kSpare };

// What an advice asks the operator to do.
enum class AdviceKind : uint8_t { kOther, kRecover, kFound, kChangeRole, kImport };

// The column `failover` if the cluster would survive the loss of the active machine. Any other text names an obstacle.
constexpr const char* kFailoverWorks = "yes";

// The column `service` of dqlite_single if the last launcher was asked to stop, or its program has exited with 0.
constexpr const char* kServiceStopped = "stopped";

// The column `reads` if a read with default settings sees every transaction whose COMMIT has returned.
constexpr const char* kReadsAreFresh = "fresh";
// Otherwise, the column has this prefix, and then the cause.
constexpr std::string_view kReadsAreLocal = "local: ";

ReportedState reported_state(std::string_view state);
ReportedRole reported_role(std::string_view role);
// `command` is Advice::command.
AdviceKind advice_kind(std::string_view command);

}  // namespace dqlite::extension
