#include "extension/node/report/report_merge.h"

namespace dqlite::extension {
namespace {

void note_failed_request(MemberReport& member, const Status& failure) {
  // A copy may saturate the link, so that the request times out although the member responds to Raft.
  const bool is_busy = !member.copy_progress.empty() && failure.code() == Code::kTimeout;
  if (member.silent_ms || is_busy) return;

  member.copy_progress = member.copy_obstacle = "";
  member.state = ReportedState::kUnreachable;
  member.is_ready = false;
  member.add_problem(failure.message());
}

// Release 0.37.0 refuses the request whenever it refuses clients.
void note_missing_report(MemberReport& member) {
  if (member.is_ready.has_value()) return;  // Raft has already shown whether it is ready

  member.add_problem(
      "its health is unknown, because it has refused the request for a report; if this lasts, run dqlite-ctl status on its "
      "machine, and upgrade it if it is older");
}

// The node at the member's address is a replacement, or a member of another cluster with the same id.
void note_other_node(MemberReport& member, const MemberReport& answer) {
  const bool is_joining = answer.state == ReportedState::kJoining;
  member.state = is_joining ? ReportedState::kJoining : ReportedState::kRefused;
  member.is_ready = false;
  if (member.problem.empty())
    member.problem = is_joining ? "a new node is joining at this member's address"
                                : "another node is running at this member's address";
}

void take_answer(MemberReport& member, const MemberReport& answer) {
  member.own = answer.own;
  member.state = answer.state;
  member.version = answer.version;
  member.is_ready = answer.is_ready;
  if (!answer.problem.empty()) member.problem = answer.problem;
  if (answer.copy_progress.empty() && answer.is_ready != true) return;

  member.copy_progress = answer.copy_progress;
  member.copy_obstacle = answer.copy_obstacle;
}

// True if `sender` leads, or knows the roles that `report` lacks because this node is behind.
bool has_better_view(const MemberReport& sender, const ClusterReport& report) {
  if (sender.state == ReportedState::kLeader) return true;

  const bool has_log = sender.role == ReportedRole::kVoter || sender.role == ReportedRole::kStandby;
  const auto has_role = [](const MemberReport& each) { return each.role != ReportedRole::kUnknown; };
  return has_log && sender.copy_progress.empty() && std::ranges::none_of(report.members, has_role);
}

// Takes the members, their roles and their lags from a member that knows them better. A spare's own list is stale.
void take_view(std::vector<MemberReport>& members, const std::vector<MemberReport>& view) {
  for (const MemberReport& listed : view) {
    const auto known = std::ranges::find(members, listed.id, &MemberReport::id);
    if (known == members.end()) {
      members.emplace_back(listed).is_self = false;
      continue;
    }

    known->role = listed.role;
    known->lag = listed.lag;
    // A member that is copying may be too busy to answer, but the leader knows its progress.
    if (known->copy_progress.empty() && known->is_ready != true) known->copy_progress = listed.copy_progress;
  }
  std::erase_if(members, [&view](const MemberReport& each) {
    return !each.is_self && !std::ranges::contains(view, each.id, &MemberReport::id);
  });
}

// `member` is in `report`, and is invalid afterwards.
void merge_view(ClusterReport& report, MemberReport& member, const Result<ClusterReport>& view) {
  if (!view) return note_failed_request(member, view.status());

  const MemberReport* answer = view->self();
  if (answer == nullptr) return note_missing_report(member);
  if (member.state == ReportedState::kRefused || answer->id != member.id)
    return note_other_node(member, *answer);

  take_answer(member, *answer);
  if (has_better_view(*answer, report)) take_view(report.members, view->members);
}

}  // namespace

void merge_members(ClusterReport& report, const AskMember& ask) {
  std::vector<std::optional<uint64_t>> asked;
  const auto is_next = [&asked](const MemberReport& each) { return !std::ranges::contains(asked, each.id); };
  for (;;) {
    const auto member = std::ranges::find_if(report.members, is_next);
    if (member == report.members.end()) return;

    asked.push_back(member->id);
    if (!member->is_self) merge_view(report, *member, ask(*member));
  }
}

}  // namespace dqlite::extension
