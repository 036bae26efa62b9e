#include "extension/server/sharing/resignation.h"

#include <algorithm>

#include "codec/base/fork.h"
#include "codec/base/net/socket_address.h"

namespace dqlite::extension {
namespace {

bool is_free_address(const std::string& listen) {
  const Result<base::Address> parsed = base::parse_address(listen);
  if (!parsed) return false;
  const Result<base::SocketAddresses> found = base::resolve_blocking(*parsed);
  if (!found) return false;

  const base::NoFork no_fork;
  return base::can_bind(found->front());
}

}  // namespace

ResignationCause resignation_cause(const raft::NodeStatus& status, bool refuses_guests) {
  using raft::NodeState;
  using raft::net::Reachability;
  if (refuses_guests) return ResignationCause::kCannotServe;
  // A node that leads, or that belongs to no cluster, works without being called.
  const bool needs_others = status.node_state == NodeState::kJoining ||
                            (status.node_state == NodeState::kLeaderless && status.members.size() != 1);
  if (!needs_others) return ResignationCause::kNone;
  if (status.reachability == Reachability::kUnreachable) return ResignationCause::kUnreachable;
  if (status.reachability == Reachability::kNeverCalled) return ResignationCause::kNeverCalled;
  return ResignationCause::kNone;
}

const char* describe(ResignationCause cause) {
  switch (cause) {
    case ResignationCause::kNeverCalled:
      return "no other node has connected to it";
    case ResignationCause::kUnreachable:
      return "the other members cannot connect to it";
    case ResignationCause::kCannotServe:
      return "it cannot serve other processes";
    case ResignationCause::kNone:
      break;
  }
  return "";
}

bool might_do_better(ResignationCause cause, const std::string& listen) {
  if (cause == ResignationCause::kNone) return false;
  return cause == ResignationCause::kCannotServe || is_free_address(listen);
}

void ResignationBackoff::note_resignation(ResignationCause cause, Deadline now) {
  constexpr auto kLongestPause = kFirstPause * (1 << kMostDoublings);
  Pause& pause = pauses_[static_cast<size_t>(cause)];
  if (now > pause.end + kLongestPause) pause.doublings = 0;  // the last resignation was for an earlier fault
  pause.end = now + kFirstPause * (1 << pause.doublings);
  pause.doublings = std::min(pause.doublings + 1, kMostDoublings);
}

bool ResignationBackoff::allows(ResignationCause cause, Deadline now) const {
  return now >= pauses_[static_cast<size_t>(cause)].end;
}

bool ResignationBackoff::is_pausing(Deadline now) const {
  return std::ranges::any_of(pauses_, [now](const Pause& pause) { return now < pause.end; });
}

}  // namespace dqlite::extension
