// The thread of the archive, with a node that is catching up.
#include "extension/archive/archiver.h"

#include <atomic>

#include "tests/extension/archive/model_cluster.h"

namespace dqlite::extension::archive::model {
namespace {

// A member that has caught up after a number of waits.
class StartingMember final : public LogSource {
 public:
  StartingMember(Member& member, int waits) : waits_left(waits), member_(member) {}

  raft::Index newest_change() override { return member_.newest_change(); }
  Status wait_applied(raft::Index, Deadline) override {
    return --waits_left > 0 ? Status::unexplained(Code::kTimeout) : Status::ok();
  }
  LogFacts facts() override {
    LogFacts facts = member_.facts();
    if (waits_left > 0) facts.role = LogFacts::Role::kStarting;
    return facts;
  }
  Result<std::vector<raft::Entry>> read(raft::Index from, size_t max_bytes) override {
    return member_.read(from, max_bytes);
  }
  void hold_moved() override {}
  Result<std::unique_ptr<raft::SnapshotSource>> open_base() override { return member_.open_base(); }
  Result<raft::EntryId> append_choice_mark() override { return member_.append_choice_mark(); }
  Status end_duty() override { return member_.end_duty(); }

  std::atomic<int> waits_left;

 private:
  Member& member_;
};

}  // namespace

TEST_GROUP(Archiver) {
  World world;
  ModelCluster cluster{world, 1};
  TemporaryDirectory store{TemporaryDirectory::Place::kMemory};
};

TEST(Archiver, a_request_waits_for_the_node_to_catch_up_and_can_be_cancelled_meanwhile) {
  cluster.write();
  StartingMember member(cluster.leader(), 5);
  Archiver archiver(store.path(), member);
  archiver.begin();
  CHECK_IS("interrupted", archiver.archive_now([&] { return member.waits_left == 3; }).status().message());
  const Result<raft::Index> archived = archiver.archive_now([] { return false; });
  CHECK_SUCCEEDS(archived.status());
  CHECK_EQUAL(cluster.last(), *archived);
  CHECK_EQUAL(0, member.waits_left.load());
}

}  // namespace dqlite::extension::archive::model
