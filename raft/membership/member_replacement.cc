#include "raft/membership/member_replacement.h"

#include <algorithm>

namespace dqlite::raft {

namespace {

constexpr uint64_t kProbeLastsMs = 3000;

std::string in_seconds(uint64_t ms) {
  return std::to_string(ms / 1000) + " s";
}

}  // namespace

void MemberReplacement::note_alive(const net::BootReport& report) {
  for (const net::BootReport::Start& start : report.starts) {
    if (start.is_alive) alive_at_ms_[start.instance] = now_ms_;
  }
}

const Member* MemberReplacement::predecessor(const net::JoinRequest& request) const {
  const bool has_list = request.target.contains(',');
  if (!services_.identify || core_.configuration().find_instance(request.instance) != nullptr) return nullptr;

  // The member at this address may have moved to that of a lost member, which then is the one to replace.
  const std::vector<Member>& members = core_.configuration().members;
  std::string address = request.address;
  for (size_t moves = 0; moves < members.size(); moves++) {
    const auto member = std::ranges::find(members, address, &Member::address);
    if (member == members.end()) return nullptr;

    address = handshake_.address_of(*member);
    if (address != member->address) continue;

    const bool may_replace = request.replica.is_standby ? is_replica(*member, request.replica) : has_list;
    return may_replace && member->id != core_.self() ? &*member : nullptr;
  }
  return nullptr;
}

uint64_t MemberReplacement::silence(const Member& member) const {
  if (handshake_.is_heard(member)) return 0;
  const auto alive = alive_at_ms_.find(member.instance);
  const uint64_t reported = alive == alive_at_ms_.end() ? now_ms_ : now_ms_ - alive->second;
  return std::min(services_.silent_ms(member.id), reported);
}

Status MemberReplacement::make_room(const Member& predecessor, const net::JoinRequest& request) {
  const uint64_t silent_ms = silence(predecessor);
  if (silent_ms < services_.grace_ms) {
    return {Code::kBusy, formatted("{} has this address and was last heard from {} ago; a new node can "
                                   "replace it after it has been silent for {}",
                                   text(predecessor), in_seconds(silent_ms), in_seconds(services_.grace_ms))};
  }
  const bool was_probed = address_ == request.address && now_ms_ < probed_at_ms_ + kProbeLastsMs;
  if (!was_probed) probe(request.address);
  if (!was_probed || instance_ != request.instance) {
    return {Code::kBusy, text(predecessor) +
                             " has this address, and the leader cannot reach this node at that address yet"};
  }
  DQLITE_TRY(services_.may_go_without(predecessor.id));
  const std::string name = text(predecessor);  // `predecessor` is gone after the change
  const Result<Index> removed = core_.remove_member(predecessor.id);
  return removed ? Status(Code::kBusy, "removing " + name + " so that this node can replace it")
                 : removed.status();
}

void MemberReplacement::probe(const std::string& address) {
  const Result<base::Address> where = base::parse_address(address);
  if (!where) return;
  address_ = address;
  instance_ = 0;
  probed_at_ms_ = now_ms_;
  services_.identify(*where, [this, address](const Result<net::ProbeAnswer>& answer) {
    if (answer && answer->hello.node_id == 0 && address == address_) instance_ = answer->hello.instance;
  });
}

}  // namespace dqlite::raft
