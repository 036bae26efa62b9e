#include "extension/node/import/reservation_sync.h"

#include <algorithm>

#include "codec/fields.h"
#include "extension/node/health/node_condition.h"
#include "raft/log/node_files.h"

namespace dqlite::extension {
namespace {

constexpr uint16_t kReservationExchangeTag = 0x4c52;
constexpr std::chrono::seconds kReservationExchangeTimeout{20};
// A voter that is down delays the answer of the next voter by this much.
constexpr std::chrono::milliseconds kWaitForOneVoter{2};

SharedBytes exchange_question(uint64_t digest, const Bytes& lists) {
  return std::make_shared<const Bytes>(write_fields(kReservationExchangeTag, digest, lists));
}

}  // namespace

Status ReservationSync::load() {
  const auto is_valid = [](ByteView body) { return Reservations().merge(body).is_ok(); };
  DQLITE_TRY_VALUE(const std::vector<raft::CheckedContent> copies,
                   raft::read_node_file_copies(raft::posix_disk(), node_directory_,
                                               raft::node_files::kReserved, is_valid));
  if (copies.empty()) return Status::ok();

  const MutexLock saving(saving_);
  DQLITE_TRY(reservations_.replace(std::make_shared<const Bytes>(copies.front().body)));
  has_file_ = true;
  if (!reservations_.is_empty()) saved_version_ = reservations_.version();
  return Status::ok();
}

Status ReservationSync::save() {
  const MutexLock saving(saving_);
  const uint64_t current = reservations_.version();
  if (current == saved_version_) return Status::ok();

  if (const SharedBytes body = reservations_.encode()) {
    has_file_ = true;
    DQLITE_TRY(
        raft::write_node_file(raft::posix_disk(), node_directory_, raft::node_files::kReserved, *body));
  } else if (has_file_) {
    DQLITE_TRY(raft::remove_node_file(raft::posix_disk(), node_directory_, raft::node_files::kReserved));
    has_file_ = false;
  }

  saved_version_ = current;
  return Status::ok();
}

void ReservationSync::spread(raft::Node& node, bool only_voters) {
  std::vector<raft::MemberStatus> peers = reservations_.uninformed(node.recent_status());
  std::erase_if(peers, [&](const auto& each) {
    return is_silent(each) || (only_voters && each.member.role != raft::MemberRole::kVoter);
  });
  if (peers.empty()) return;

  const uint64_t round = reservations_.round();
  const SharedBytes question = exchange_question(reservations_.digest(), reservations_.offer());
  std::vector<std::unique_ptr<raft::PendingAnswer>> answers(peers.size());
  for (size_t i = 0; i < peers.size(); i++) answers[i] = node.inquire(peers[i].member.id, question, kSilence);

  const Deadline deadline = Clock::now() + (only_voters ? kSilence : kReservationExchangeTimeout);
  for (size_t i = 0; i < peers.size(); i++) {
    const std::optional<Result<Bytes>> reply = answers[i]->wait(deadline);
    if (!reply || !reply->is_ok()) continue;

    if (reservations_.merge(**reply).is_ok()) reservations_.note_informed(peers[i], round);
  }
}

Status ReservationSync::learn(raft::Node& node, Deadline deadline) {
  const SharedBytes question = exchange_question(reservations_.digest(), Bytes());
  const bool was_leader = node.node_state() == raft::NodeState::kLeader;
  std::map<raft::NodeId, std::unique_ptr<raft::PendingAnswer>> pending;
  std::set<raft::NodeId> answered;

  for (size_t turn = 0;; turn++) {
    const raft::NodeStatus status = node.recent_status();
    if (Reservations::has_majority(status, answered)) return Status::ok();

    std::vector<raft::NodeId> awaited;
    for (const raft::MemberStatus& each : status.members) {
      const raft::NodeId id = each.member.id;
      if (each.is_self || each.member.role != raft::MemberRole::kVoter || answered.contains(id)) continue;
      if (status.leader == 0 && is_silent(each)) continue;
      if (!pending.contains(id)) pending[id] = node.inquire(id, question, kSilence);
      awaited.push_back(id);
    }

    const raft::NodeState state = node.node_state();
    const bool has_ended =
        state >= raft::NodeState::kRemoved || (was_leader && state != raft::NodeState::kLeader);
    if (awaited.empty() || has_ended || Clock::now() >= deadline)
      return {Code::kNoQuorum, "no majority of the voters has confirmed that the name is unused; try again"};

    const raft::NodeId id = awaited[turn % awaited.size()];
    const std::optional<Result<Bytes>> reply = pending[id]->wait(Clock::now() + kWaitForOneVoter);
    if (reply) pending.erase(id);
    if (!reply || !reply->is_ok()) continue;

    DQLITE_TRY(reservations_.merge(**reply));
    answered.insert(id);
  }
}

bool ReservationSync::is_question(ByteView question) {
  return codec::Reader(question).u16() == kReservationExchangeTag;
}

Result<Bytes> ReservationSync::answer(ByteView question) {
  uint16_t tag = 0;
  uint64_t digest = 0;
  Bytes lists;
  if (!read_fields(question, tag, digest, lists))
    return Status(Code::kInvalid, "malformed list of reserved database names received");

  DQLITE_TRY(reservations_.merge(lists));
  return reservations_.offer(digest);
}

}  // namespace dqlite::extension
