#include "extension/import/holder_notices.h"

#include <algorithm>

#include "codec/fields.h"
#include "extension/health/node_condition.h"

namespace dqlite::extension {
namespace {

constexpr uint16_t kHolderNoticeTag = 0x4e48;
constexpr std::chrono::seconds kHolderNoticeSilence{2};
constexpr std::chrono::seconds kHolderNoticeTimeout{20};
// A member of an older version refuses every notice, which may have megabytes.
constexpr std::chrono::seconds kMaxHolderNoticeRetry{16};
// The pause grows by this multiple of an attempt's time, during which the thread adopts no file.
constexpr int kHolderNoticePauseFactor = 5;

SharedBytes encode_notice(const raft::MachineData& holder) {
  return std::make_shared<const Bytes>(
      write_fields(kHolderNoticeTag, holder.instance, holder.address, holder.summary->bytes()));
}

}  // namespace

bool HolderNotices::add(const raft::MachineData& holder) {
  const MutexLock lock(mutex_);
  const auto known = notices_.find(holder.instance);
  if (known != notices_.end() && known->second->holder.summary->digest() == holder.summary->digest())
    return known->second->was_tried;

  auto notice = std::make_shared<Notice>();
  notice->holder = holder;
  notices_[holder.instance] = std::move(notice);
  return false;
}

void HolderNotices::send(raft::Node& node) {
  std::map<uint64_t, std::shared_ptr<Notice>> notices;
  {
    const MutexLock lock(mutex_);
    notices = notices_;
  }

  for (const auto& [instance, notice] : notices) {
    const Deadline began = Clock::now();
    if (began < notice->due_at) continue;

    const bool is_done = !reservations_.has_holder(instance) || deliver(node, *notice);
    const Clock::duration pause = notice->retry + (Clock::now() - began) * kHolderNoticePauseFactor;
    notice->due_at = is_done ? Deadline::max() : Clock::now() + pause;
    notice->retry = std::min(notice->retry * 2, kMaxHolderNoticeRetry);
    notice->was_tried = true;
  }
}

// Returns true if every member has the notice.
bool HolderNotices::deliver(raft::Node& node, Notice& notice) {
  const raft::MachineData& holder = notice.holder;
  const SharedBytes question = encode_notice(holder);
  const raft::NodeStatus status = node.status();

  bool is_complete = !status.members.empty();
  for (const raft::MemberStatus& each : status.members) {
    if (each.is_self || notice.informed.contains(each.member.id)) continue;

    const std::optional<Result<Bytes>> reply = node.inquire(each.member.id, question, kHolderNoticeSilence)
                                                   ->wait(Clock::now() + kHolderNoticeTimeout);
    if (reply && reply->is_ok()) {
      notice.informed.insert(each.member.id);
    } else {
      is_complete = false;
    }
  }

  if (is_complete && holder.instance == status.identity.instance) reservations_.add(holder);
  return is_complete;
}

void HolderNotices::send_once(raft::Node& node, const raft::MachineData& holder) {
  const SharedBytes question = encode_notice(holder);
  const raft::NodeStatus status = node.recent_status();
  std::vector<std::unique_ptr<raft::PendingAnswer>> of_voters;
  std::vector<std::unique_ptr<raft::PendingAnswer>>
      of_others;  // a distant replica would delay each file of an import
  for (const raft::MemberStatus& each : status.members) {
    if (each.is_self || is_silent(each) || each.member.role == raft::MemberRole::kSpare) continue;
    auto& answers = each.member.role == raft::MemberRole::kVoter ? of_voters : of_others;
    answers.push_back(node.inquire(each.member.id, question, kHolderNoticeSilence));
  }

  const Deadline deadline = Clock::now() + kHolderNoticeSilence;
  for (const auto& answer : of_voters) (void)answer->wait(deadline);
}

bool HolderNotices::is_notice(ByteView question) {
  return codec::Reader(question).u16() == kHolderNoticeTag;
}

Status HolderNotices::receive(ByteView question, Reservations& reservations) {
  uint16_t tag = 0;
  raft::MachineData holder;
  SharedBytes summary;
  if (read_fields(question, tag, holder.instance, holder.address, summary))
    holder.summary = raft::DataSummary::decode(summary);
  if (holder.summary == nullptr)
    return {Code::kInvalid, "malformed list of reserved database names received"};

  reservations.add(holder);
  return Status::ok();
}

}  // namespace dqlite::extension
