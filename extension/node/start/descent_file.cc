#include "extension/node/start/descent_file.h"

#include "extension/archive/settings/utc_time.h"
#include "raft/log/node_files.h"

namespace dqlite::extension {
namespace {

using raft::node_files::kDescent;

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
  DQLITE_TRY_VALUE(const auto stored,
                   raft::read_node_file<Record>(raft::posix_disk(), node_directory_, kDescent));
  if (!stored) return Status::ok();

  const Record& record = *stored;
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
  if (!descent.origin && descent.duty == archive::Descent::Duty::kNone) {
    DQLITE_TRY(raft::remove_node_file(raft::posix_disk(), node_directory_, kDescent));
  } else {
    DQLITE_TRY(raft::write_node_file(raft::posix_disk(), node_directory_, kDescent, write_fields(record)));
  }

  const MutexLock lock(mutex_);
  cluster_ = cluster;
  descent_ = descent;
  return Status::ok();
}

Status DescentFile::expect_new_cluster(const raft::ClusterId& former) {
  return store({.duty = archive::Descent::Duty::kClose, .time = archive::utc_now(), .former = {former}});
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
