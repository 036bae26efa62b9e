// Which state a connection in the node's own process holds. The test puts proposals on the tip itself.
#include "vfs/access/local_snapshot.h"

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(LocalSnapshot) {
  TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  std::unique_ptr<TestNode> node;
  std::unique_ptr<LocalSnapshot> snapshot;

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    Sql(*node).run(kSchema);
    snapshot = node->snapshot();
  }
  void teardown() override {
    snapshot.reset();
    node.reset();
  }

  void insert() {
    Sql(*node).run("INSERT INTO t(x) VALUES(1)");
  }
  // Returns the sequence of the proposal's only frame.
  uint64_t propose(uint32_t page_number, bool changes_schema = false) {
    const DatabaseView base = node->database().tip();
    CommitMark mark = base.mark;
    mark.index = CommitMark::kProposed;
    mark.proposal = Committer::next_proposal_id();
    mark.changes_schema = changes_schema;
    const std::atomic<uint64_t> term{mark.term};
    const PageImage page(page_number, std::make_shared<const Bytes>(base.page_size));
    CHECK_TRUE(node->database().put_on_tip(base.mark, {page}, mark, term, {mark.proposal}));
    return base.mark.sequence + 1;
  }
};

TEST(LocalSnapshot, the_last_snapshot_is_reused_until_the_next_commit) {
  DatabaseView shown = snapshot->begin_read();
  snapshot->end_read(shown, false);
  CHECK_TRUE(snapshot->begin_same_read(shown) && shown.file != nullptr);
  snapshot->end_read(shown, false);
  insert();
  CHECK_FALSE(snapshot->begin_same_read(shown));
}

TEST(LocalSnapshot, an_older_state_can_be_held_again_until_a_checkpoint_passes_it) {
  DatabaseView shown = snapshot->begin_read();
  snapshot->end_read(shown, true);
  insert();
  std::optional<DatabaseView> again = snapshot->begin_read_again(shown);
  CHECK_TRUE(again && again->mark.index == shown.mark.index);
  node->checkpoint();
  CHECK_TRUE(snapshot->frame(shown.mark.sequence).number != 0);
  snapshot->end_read(*again, false);
  CHECK_EQUAL(0U, snapshot->frame(shown.mark.sequence).number);
  CHECK_FALSE(snapshot->begin_read_again(shown).has_value());
}

TEST(LocalSnapshot, only_a_writer_sees_a_proposal) {
  const uint64_t proposed = propose(2);
  CHECK_EQUAL(proposed - 1, snapshot->begin_read().mark.sequence);
  CHECK_TRUE(snapshot->wait_committed({}));
  CHECK_EQUAL(proposed, snapshot->begin_write({}).mark.sequence);
  CHECK_FALSE(snapshot->wait_committed({}));
  CHECK_EQUAL(proposed - 1, snapshot->fall_back());
}

TEST(LocalSnapshot, B11_nobody_sees_a_proposed_schema) {
  const uint64_t proposed = propose(1, true);
  CHECK_EQUAL(proposed - 1, snapshot->begin_write({}).mark.sequence);
  CHECK_FALSE(snapshot->begin_read_ahead({}).has_value());
}

TEST(LocalSnapshot, B11_a_discarded_frame_stays_lost_when_its_sequence_is_used_again) {
  const uint64_t proposed = propose(2);
  const DatabaseView shown = snapshot->begin_write({});
  node->database().discard_all();
  CHECK_EQUAL(proposed, propose(2));
  std::vector<uint32_t> numbers;
  CHECK_FALSE(snapshot->page_numbers(proposed - 1, proposed, numbers));
  CHECK_EQUAL(0U, snapshot->frame(proposed).number);
  CHECK_FALSE(snapshot->newest_frame(2, proposed).has_value());
  CHECK_FALSE(snapshot->is_tip(shown.mark) || snapshot->move_to_tip(shown).has_value());
  node->database().discard_all();
  insert();
  bool is_lost = false;
  CHECK_EQUAL(proposed - 1, snapshot->wait_frame(proposed, {}, is_lost));
  CHECK_TRUE(is_lost);
  CHECK_FALSE(snapshot->wait_committed({}));
}
