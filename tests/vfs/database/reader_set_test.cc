// Which frames are kept for readers, and which ones they may no longer read.
#include "vfs/database/reader_set.h"

#include "tests/vfs/database/wal_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// One reader in another process, which needs the frames after the first.
class OneRemoteReader final : public DatabaseObserver {
 public:
  bool changed(const MemoryWal&, const PinnedVersion&, bool) noexcept override { return true; }
  void file_changed(const std::vector<PageImage>&, const CommitMark&) noexcept override {}
  void frames_released(uint64_t) noexcept override {}
  void retire() noexcept override { is_retired = true; }
  void visit_readers(const std::function<void(ReadSnapshot&)>& visit) override {
    ReadSnapshot remote;
    remote.active = true;
    remote.backfill = 1;
    visit(remote);
  }
  std::string longest_reader(Deadline&) override { return "a guest"; }

  bool is_retired = false;
};

}  // namespace

TEST_GROUP_BASE(ReaderSet, WalFixture) {
  static constexpr size_t kLargePage = 6 << 20;  // the third one begins a search
};

TEST(ReaderSet, checkpointed_frames_stay_until_their_last_reader_leaves) {
  const CommitMark commit = append();
  begin_read();
  wal.checkpointed_at(commit);
  readers->release_frames();
  CHECK_TRUE(wal.holds(2) && readers->may_be_read());
  readers->remove(reader);
  CHECK_FALSE(wal.holds(2) || readers->may_be_read());
}

TEST(ReaderSet, readers_of_other_processes_count_until_the_observer_retires) {
  const auto observer = std::make_shared<OneRemoteReader>();
  readers->set_observer(observer);
  wal.checkpointed_at(append());
  readers->release_frames();
  CHECK_TRUE(wal.holds(2) && readers->may_be_read());
  Deadline since = Deadline::max();
  CHECK_TRUE(readers->longest_reader(since) == "a guest");
  readers->retire_observer();
  readers->release_frames();
  CHECK_TRUE(observer->is_retired && !wal.holds(2));
}

TEST(ReaderSet, only_a_snapshot_of_the_newest_commit_matches_the_read_state) {
  begin_read();
  CHECK_EQUAL(readers->read_state().state.load(), reader.state);
  append();
  CHECK_TRUE(readers->read_state().state != reader.state);
  readers->hold(reader, append(512, 7));
  CHECK_EQUAL(0U, reader.state);
}

TEST(ReaderSet, an_idle_reader_loses_its_file_version_when_the_state_changes) {
  begin_read();
  reader.idle_file = std::make_shared<FileVersion>(std::make_shared<std::atomic<uint64_t>>(0));
  reader.active = false;
  readers->release_frames();
  CHECK_TRUE(reader.idle_file != nullptr);
  append();
  readers->release_frames();
  CHECK_TRUE(reader.idle_file == nullptr);
}

TEST(ReaderSet, B11_discarded_and_replaced_frames_become_invalid) {
  append();
  append(512, 7);
  begin_read();
  CHECK_TRUE(wal.discard(7));
  readers->proposals_discarded();
  CHECK_EQUAL(2U, reader.valid);
  readers->copy_replaced();
  CHECK_EQUAL(1U, reader.valid);
}

TEST(ReaderSet, no_read_begins_below_the_target_of_a_running_checkpoint) {
  const CommitMark older = append();
  const CommitMark newer = append();
  CHECK_TRUE(readers->can_hold(older));
  readers->set_checkpoint_target(newer.sequence);
  CHECK_FALSE(readers->can_hold(older));
  CHECK_TRUE(readers->can_hold(newer));
}

TEST(ReaderSet, pruning_keeps_what_a_reader_or_a_checkpoint_sees) {
  append(kLargePage);
  begin_read();
  readers->set_checkpoint_target(append(kLargePage).sequence);
  append(kLargePage);
  append();
  readers->prune();
  CHECK_TRUE(wal.holds(2) && wal.holds(3) && wal.holds(5));
  CHECK_FALSE(wal.holds(4));
}
