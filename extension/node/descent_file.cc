#include "extension/node/descent_file.h"

#include "codec/base/log_queue.h"
#include "raft/log/checked_file.h"

namespace dqlite::extension {
namespace {

constexpr const char* kDescentFile = "descent";
constexpr uint32_t kDescentMagic = 0x73445144;  // "DQDs"
constexpr raft::NodeId kFounder = 1;

}  // namespace

struct DescentFile::Record {
  raft::ClusterId cluster{};
  std::string origin{};  // the name of that object; empty if there is none
  archive::Descent::Duty duty = archive::Descent::Duty::kNone;
  int64_t time_ms = 0;
  archive::Position former{};
  uint32_t has_expired_objects = 0;
  static void fields(auto& m, auto& each) {
    each(m.cluster, m.origin, m.duty, m.time_ms, m.former.cluster, m.former.entry, m.has_expired_objects);
    each.require(m.duty <= archive::Descent::Duty::kCloseFormer);
  }
};

Status DescentFile::load() {
  const std::string path = node_directory_ + "/" + kDescentFile;
  const auto content = raft::read_checked_if_exists(raft::posix_disk(), kDescentMagic, path);
  if (!raft::is_file_damage(content.status())) DQLITE_TRY(content);
  if (content && !*content) return Status::ok();
  Record record;
  FieldReader reader(content ? ByteView((*content)->body) : ByteView());
  reader(record);
  if (!reader.is_valid()) {
    base::queue_log(
        path + " is corrupt, and is ignored; run 'dqlite-ctl archive' to check that the archive has no fork");
    return Status::ok();
  }
  const std::optional<archive::ListedObject> origin = archive::parse_name(record.origin);
  const MutexLock lock(mutex_);
  cluster_ = record.cluster;
  descent_ = {origin ? std::optional(origin->object) : std::nullopt, record.duty,
              archive::UtcTime(std::chrono::milliseconds(record.time_ms)), record.former,
              record.has_expired_objects != 0};
  return Status::ok();
}

Status DescentFile::store(const archive::Descent& descent, const raft::ClusterId& cluster) {
  const MutexLock storing(storing_);
  const Record record{cluster,        descent.origin ? archive::name_of(cluster, *descent.origin) : "",
                      descent.duty,   descent.time.time_since_epoch().count(),
                      descent.former, descent.has_expired_objects ? 1U : 0U};
  DQLITE_TRY(!descent.origin && descent.duty == archive::Descent::Duty::kNone
                 ? raft::remove_file(raft::posix_disk(), node_directory_, kDescentFile)
                 : base::replace_file(raft::posix_disk(), node_directory_, kDescentFile,
                                      raft::encode_checked(kDescentMagic, 1, write_fields(record))));
  const MutexLock lock(mutex_);
  cluster_ = cluster;
  descent_ = descent;
  return Status::ok();
}

Status DescentFile::end_duty() {
  archive::Descent descent;
  raft::ClusterId cluster;
  {
    const MutexLock lock(mutex_);
    descent = descent_;
    cluster = cluster_;
  }
  descent.duty = archive::Descent::Duty::kNone;
  return store(descent, cluster);
}

archive::Descent DescentFile::of(const raft::Identity& identity) {
  const MutexLock lock(mutex_);
  const bool is_next = descent_.former.cluster.is_set() ? identity.cluster_id != descent_.former.cluster
                                                        : identity.node_id == kFounder;
  return (cluster_.is_set() ? cluster_ == identity.cluster_id : is_next) ? descent_ : archive::Descent();
}

}  // namespace dqlite::extension
