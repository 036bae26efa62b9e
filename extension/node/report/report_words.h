// The words in a report, as types. docs/reference.md describes them. Members of other releases exchange them, so they must not change.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

namespace dqlite::extension {

// A value of `Kind`, or a word that has none, such as one of a later release. It is empty if its column is NULL.
template <typename Kind>
class Word {
 public:
  Word() = default;
  Word(Kind kind) : text_(word_of(kind)) {}  // NOLINT: implicit on purpose
  explicit Word(std::string text) : text_(std::move(text)) {}

  [[nodiscard]] const std::string& text() const { return text_; }
  bool operator==(const Word&) const = default;

 private:
  std::string text_;
};

// The states on which a decision depends. A member may also report "failed" or "stopped".
enum class ReportedState : uint8_t {
  kNew,
  kJoining,
  kLeader,
  kFollower,
  kLeaderless,
  kRemoved,
  kRunning,
  kSilent,
  kUnreachable,
  kRefused,
};
inline const char* word_of(ReportedState state) {
  constexpr const char* kWords[] = {"new",     "joining", "leader", "follower",    "leaderless",
                                    "removed", "running", "silent", "unreachable", "refused"};
  return kWords[std::to_underlying(state)];
}

enum class ReportedRole : uint8_t { kUnknown, kVoter, kStandby, kSpare };
inline const char* word_of(ReportedRole role) {
  constexpr const char* kWords[] = {"", "voter", "standby", "spare"};
  return kWords[std::to_underlying(role)];
}

// The subcommand of dqlite-ctl that an advice asks the operator to run.
enum class AdviceKind : uint8_t { kRecover, kFound, kChangeRole, kImport };
inline const char* word_of(AdviceKind kind) {
  constexpr const char* kWords[] = {"recover", "found", "role", "import"};
  return kWords[std::to_underlying(kind)];
}

// What the holder of a lock runs. It is unknown under a new leader until the next renewal.
enum class ProgramState : uint8_t { kUnknown, kRunning, kStopping, kTool };
inline const char* word_of(ProgramState state) {
  constexpr const char* kWords[] = {"", "running", "stopping", "tool"};
  return kWords[std::to_underlying(state)];
}

// kUnchecked: a job, a launcher without --forward, --health-check and --unit, or a lock without the leader's view.
// kStopped: the last launcher was asked to stop, or its program has exited with 0.
enum class ServiceState : uint8_t { kUnchecked, kStarting, kServing, kFailing, kStopped };
inline const char* word_of(ServiceState state) {
  constexpr const char* kWords[] = {"", "starting", "serving", "failing", "stopped"};
  return kWords[std::to_underlying(state)];
}

// Says whether the cluster would survive the loss of its active machine.
struct Failover {
  std::string obstacle{};  // empty if it would
  [[nodiscard]] std::string text() const { return obstacle.empty() ? "yes" : "no: " + obstacle; }
};

// Says whether a read with default settings sees every transaction whose COMMIT has returned.
struct FreshReads {
  std::string obstacle{};  // empty if it does
  [[nodiscard]] std::string text() const { return obstacle.empty() ? "fresh" : "local: " + obstacle; }
};

}  // namespace dqlite::extension
