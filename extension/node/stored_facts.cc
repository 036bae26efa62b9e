#include "extension/node/stored_facts.h"

#include <cstdlib>
#include <string>

#include "codec/base/log/log_queue.h"

namespace dqlite::extension {
namespace {

constexpr const char* kArchivingMember = "archiving_member";
constexpr const char* kBroughtDataParameter = "brought_data";

}  // namespace

Status StoredFacts::load(RememberedParameters& remembered, bool is_archive_given) {
  if (is_archive_given) remembered.set(kArchivingMember, "");
  archiving_member_ = std::strtoull(remembered.value(kArchivingMember).c_str(), nullptr, 10);
  lock_history_.load(remembered);
  DQLITE_TRY(descent_.load());

  const std::string brought_data = remembered.value(kBroughtDataParameter);
  if (!brought_data.empty()) has_brought_data_.store(brought_data == "1");
  return Status::ok();
}

void StoredFacts::save_lock_history() {
  if (location_.is_original()) lock_history_.save(writer_);
}

void StoredFacts::save_archiving_member(raft::Node& consensus) {
  if (!location_.is_original()) return;

  const raft::NodeStatus status = consensus.recent_status();
  raft::NodeId id = archiving_member_;
  for (const raft::MemberStatus& each : status.members) {
    if (each.has_archive == true) id = each.member.id;
    if (each.has_archive == false && each.member.id == id) id = 0;
  }
  if (id == archiving_member_) return;

  if (writer_.store(kArchivingMember, id == 0 ? "" : std::to_string(id)).is_ok()) archiving_member_ = id;
}

void StoredFacts::save_brought_data(bool has_data) {
  const Status stored = writer_.store(kBroughtDataParameter, has_data ? "1" : "0");
  if (!stored.is_ok()) base::queue_log(stored.message());

  has_brought_data_.store(has_data);
}

}  // namespace dqlite::extension
