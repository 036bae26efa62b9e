#include "extension/node/advice/health_kinds.h"

namespace dqlite::extension {

ReportedState reported_state(std::string_view state) {
  if (state == "new") return ReportedState::kNew;
  if (state == "joining") return ReportedState::kJoining;
  if (state == "leader") return ReportedState::kLeader;
  if (state == "follower") return ReportedState::kFollower;
  if (state == "leaderless") return ReportedState::kLeaderless;
  if (state == "removed") return ReportedState::kRemoved;
  if (state == "running") return ReportedState::kRunning;
  if (state == "silent") return ReportedState::kSilent;
  if (state == "unreachable") return ReportedState::kUnreachable;
  return ReportedState::kOther;
}

ReportedRole reported_role(std::string_view role) {
  if (role == "voter") return ReportedRole::kVoter;
  if (role == "standby") return ReportedRole::kStandby;
  if (role == "spare") return ReportedRole::kSpare;
  return ReportedRole::kUnknown;
}

AdviceKind advice_kind(std::string_view command) {
  const std::string_view subcommand = command.substr(0, command.find(' '));
  if (subcommand == "recover") return AdviceKind::kRecover;
  if (subcommand == "found") return AdviceKind::kFound;
  if (subcommand == "role") return AdviceKind::kChangeRole;
  if (subcommand == "import") return AdviceKind::kImport;
  return AdviceKind::kOther;
}

}  // namespace dqlite::extension
