// Frames become a committed transaction: what is on the tip meanwhile, and what the committing thread is
// told.

#include "vfs/commit/committer.h"

#include <condition_variable>
#include <future>

#include "codec/base/clock.h"
#include "codec/command.h"
#include "tests/vfs/fixture.h"
#include "vfs/access/local_snapshot.h"
#include "vfs/commit/outcomes.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Keeps proposals and does nothing with them: the test does the applier's work.
class RecordingReplicator : public Replicator {
 public:
  NodeState node_state() override { return NodeState::kLeader; }
  Status bootstrap(Deadline) override { return Status::ok(); }
  void propose(ReplicatedProposal proposal) override {
    std::lock_guard lock(mutex_);
    proposals_.push_back(std::move(proposal));
    changed_.notify_all();
  }
  Status confirm_leadership(uint64_t, Deadline) override { return Status::ok(); }
  Status read_barrier(Deadline, const Cancel&) override { return Status::ok(); }
  uint64_t durable_index() override { return 0; }
  bool is_caught_up() override { return true; }
  Status wait_caught_up(Deadline) override { return Status::ok(); }
  Status wait_leader(Deadline) override { return Status::ok(); }
  Result<uint64_t> request_checkpoint(Deadline) override { return uint64_t{0}; }
  void checkpoint_done() override {}
  void report_corrupt_copy(const std::string&) override {}
  void fail(const Status&) override {}
  Result<Bytes> ask_others(const Bytes&, Deadline) override { return Status(Code::kNotFound, "nobody"); }
  std::string fault() override { return ""; }
  std::string leader_address() override { return ""; }

  ReplicatedProposal wait_for(size_t number) {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return proposals_.size() > number; });
    return proposals_[number];
  }
  size_t count() {
    std::lock_guard lock(mutex_);
    return proposals_.size();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<ReplicatedProposal> proposals_;
};

Deadline in(std::chrono::milliseconds time) {
  return std::chrono::steady_clock::now() + time;
}

}  // namespace

TEST_GROUP(Committer) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  RecordingReplicator replicator;
  std::atomic<uint64_t> write_term{7};
  std::unique_ptr<Committer> committer;
  LockOwner connection;

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    Sql sql(*node);
    sql.run("CREATE TABLE t(x); INSERT INTO t VALUES('old')");
    committer = std::make_unique<Committer>(replicator, write_term, node->access().checks());
  }
  void teardown() override {
    node.reset();
  }

  // Returns a commit that changes a byte of page 2 on the tip.
  DatabaseCommit part(uint8_t value, const std::string& name = "app.db") {
    Database& database = node->database(name);
    DatabaseCommit part;
    part.database = database.shared_from_this();
    part.holder = &connection;
    part.base = node->snapshot(database.name())->begin_write(in(std::chrono::seconds(60)));
    part.page_count = part.base.mark.page_count;
    Result<SharedPage> page = database.tip_page(2);
    if (!page) FAIL("no page 2");
    Bytes bytes = **page;
    bytes[100] = value;
    part.frames.push_back({2, std::make_shared<const Bytes>(std::move(bytes))});
    CHECK_TRUE(database.write_lock().acquire(&connection));
    return part;
  }
  std::future<Status> commit(uint8_t value, std::chrono::milliseconds time = std::chrono::seconds(60),
                             uint64_t term = 7, const std::string& name = "app.db") {
    std::vector<DatabaseCommit> parts;
    parts.push_back(part(value, name));
    return std::async(std::launch::async, [this, time, term, moved = std::move(parts)]() mutable {
      return committer->commit(std::move(moved), term, in(time)).status();
    });
  }
  // Returns the set to which a fragment or an abort belongs; 0 for other entries.
  uint64_t set_of(const ReplicatedProposal& proposal) {
    Result<codec::Command> command = codec::decode(*proposal.payload);
    if (!command) FAIL("no command");
    if (const auto* part = std::get_if<codec::TransactionFragment>(&*command)) return part->set;
    const auto* abort = std::get_if<codec::TransactionAbort>(&*command);
    return abort == nullptr ? 0 : abort->set;
  }
  uint8_t published() {
    Result<SharedPage> page = node->database().newest_page(2);
    return page ? (**page)[100] : uint8_t{0};
  }
  // Waits until the committing thread has released the write lock, right after its proposal.
  void wait_for_lock() {
    const LockOwner next;
    while (!node->database().write_lock().acquire(&next)) std::this_thread::yield();
    node->database().write_lock().release(&next);
  }
  uint8_t on_tip() {
    return (**node->database().tip_page(2))[100];
  }
};

TEST(Committer, a_proposal_is_the_tip_at_once_and_published_before_commit_returns) {
  const uint64_t before = node->database().committed().mark.index;
  std::future<Status> status = commit(5);
  ReplicatedProposal proposal = replicator.wait_for(0);
  CHECK_EQUAL(7U, proposal.term);
  CHECK_EQUAL(1U, proposal.bases.size());
  CHECK_EQUAL(before, proposal.bases[0].index);
  CHECK_EQUAL(0U, proposal.bases[0].proposal);
  wait_for_lock();
  CHECK_EQUAL(5, on_tip());
  CHECK_FALSE(published() == 5);
  Result<bool> is_published = committer->publish(proposal.id, 50, 7);
  CHECK_TRUE(is_published.is_ok() && *is_published);
  CHECK_TRUE(status.get().is_ok());
  CHECK_EQUAL(5, published());
  CHECK_EQUAL(50U, node->database().committed().mark.index);
}

TEST(Committer, A1_one_after_the_other_each_names_the_proposal_it_depends_on) {
  std::future<Status> first = commit(5);
  const uint64_t first_id = replicator.wait_for(0).id;
  wait_for_lock();
  std::future<Status> second = commit(6);
  const ReplicatedProposal on_it = replicator.wait_for(1);
  CHECK_EQUAL(first_id, on_it.bases[0].proposal);
  wait_for_lock();
  CHECK_EQUAL(6, on_tip());
  CHECK_TRUE(*committer->publish(first_id, 50, 7));
  CHECK_TRUE(first.get().is_ok());
  CHECK_EQUAL(5, published());
  CHECK_TRUE(*committer->publish(on_it.id, 51, 7));
  CHECK_TRUE(second.get().is_ok());
  CHECK_EQUAL(6, published());
}

TEST(Committer, A1_ii_what_depends_on_a_refused_proposal_goes_with_it_and_the_rest_stays) {
  std::future<Status> first = commit(5);
  const uint64_t first_id = replicator.wait_for(0).id;
  wait_for_lock();
  std::future<Status> second = commit(6);
  const uint64_t second_id = replicator.wait_for(1).id;
  wait_for_lock();
  std::vector<DatabaseCommit> late;
  late.push_back(part(8));  // based on the second transaction
  const Status refused(Code::kBusy, "leadership is being handed over");
  committer->drop(second_id, refused);
  CHECK_TRUE(second.get().code() == Code::kNotCommitted);
  CHECK_EQUAL(5, on_tip());
  CHECK_TRUE(committer->commit(std::move(late), 7, in(std::chrono::seconds(60))).status().code() ==
             Code::kNotCommitted);
  CHECK_EQUAL(2U, replicator.count());  // the late one was not proposed
  std::future<Status> third = commit(7);
  CHECK_EQUAL(first_id, replicator.wait_for(2).bases[0].proposal);
  CHECK_TRUE(*committer->publish(first_id, 50, 7));
  CHECK_TRUE(*committer->publish(replicator.wait_for(2).id, 51, 7));
  CHECK_TRUE(first.get().is_ok() && third.get().is_ok());
  CHECK_EQUAL(7, published());
}

TEST(Committer, A1_iii_nothing_gets_on_the_tip_in_another_term_than_it_was_computed_in) {
  std::vector<DatabaseCommit> parts;
  parts.push_back(part(5));
  write_term = 9;
  Status status = committer->commit(std::move(parts), 7, in(std::chrono::seconds(60))).status();
  CHECK_TRUE(status.code() == Code::kNotCommitted);
  CHECK_EQUAL(0U, replicator.count());
  CHECK_FALSE(node->database().has_proposed());
}

TEST(Committer, B14_the_proposal_names_what_each_database_depends_on_in_order) {
  Sql second(*node, "second.db");
  second.run("CREATE TABLE t(x)");
  Database& other = node->database("second.db");
  std::vector<DatabaseCommit> parts;
  parts.push_back(part(1));
  DatabaseCommit of_other;
  of_other.database = other.shared_from_this();
  of_other.holder = &connection;
  of_other.base = other.committed();
  of_other.page_count = of_other.base.mark.page_count;
  Bytes bytes = **other.newest_page(2);
  bytes[100] = 9;
  of_other.frames.push_back({2, std::make_shared<const Bytes>(std::move(bytes))});
  CHECK_TRUE(other.write_lock().acquire(&connection));
  parts.insert(parts.begin(), std::move(of_other));
  auto result = std::async(std::launch::async, [this, moved = std::move(parts)]() mutable {
    return committer->commit(std::move(moved), 7, in(std::chrono::seconds(60))).status();
  });
  ReplicatedProposal proposal = replicator.wait_for(0);
  CHECK_EQUAL(2U, proposal.bases.size());
  CHECK(proposal.bases[0].database < proposal.bases[1].database);
  Result<codec::Command> command = codec::decode(*proposal.payload);
  CHECK_TRUE(command.is_ok());
  CHECK_EQUAL(2U, std::get<codec::Transaction>(*command).changes.size());
  CHECK_TRUE(committer->publish(proposal.id, 60, 7).is_ok());
  CHECK_TRUE(result.get().is_ok());
  CHECK_EQUAL(60U, other.committed().mark.index);
  CHECK_EQUAL(60U, node->database().committed().mark.index);
}

TEST(Committer, B14_what_one_database_cannot_take_is_on_the_tip_of_none) {
  Sql second(*node, "second.db");
  second.run("CREATE TABLE t(x)");
  std::vector<DatabaseCommit> parts;
  parts.push_back(part(1));
  parts.push_back(part(1, "second.db"));
  parts.back().base.mark.proposal = 12345;  // a proposal that was discarded
  Status status = committer->commit(std::move(parts), 7, in(std::chrono::seconds(60))).status();
  CHECK_TRUE(status.code() == Code::kNotCommitted);
  CHECK_EQUAL(0U, replicator.count());
  CHECK_FALSE(node->database().has_proposed());
}

TEST(Committer, a_dropped_proposal_is_certainly_not_committed) {
  std::future<Status> status = commit(5);
  ReplicatedProposal proposal = replicator.wait_for(0);
  committer->drop(proposal.id, {Code::kNotLeader, "overwritten"});
  Status told = status.get();
  wait_for_lock();
  CHECK_FALSE(on_tip() == 5);
  CHECK_TRUE(told.code() == Code::kNotCommitted);
  STRCMP_CONTAINS("overwritten", told.message().c_str());
  CHECK_FALSE(*committer->publish(proposal.id, 50, 7));  // no thread waits for it any more
}

TEST(Committer, A7_a_proposal_whose_outcome_a_snapshot_hides_is_unknown_and_not_called_uncommitted) {
  std::future<Status> status = commit(5);
  ReplicatedProposal proposal = replicator.wait_for(0);
  committer->drop(proposal.id, {Code::kUnknown, "a snapshot replaced the state"});
  Status told = status.get();
  CHECK_TRUE(told.code() == Code::kUnknown);
  STRCMP_CONTAINS("a snapshot replaced the state", told.message().c_str());
  CHECK_FALSE(*committer->publish(proposal.id, 50, 7));  // no thread waits for it any more
}

TEST(Committer, a_time_out_is_unknown_and_the_next_one_depends_on_it_all_the_same) {
  std::future<Status> status = commit(5, std::chrono::milliseconds(1));
  CHECK_TRUE(status.get().code() == Code::kUnknown);
  CHECK_EQUAL(5, on_tip());
  CHECK_FALSE(published() == 5);
  CHECK_TRUE(*committer->publish(replicator.wait_for(0).id, 50, 7));
  CHECK_EQUAL(5, published());
}

TEST(Committer, A7_a_waiter_continues_waiting_until_its_entry_is_overwritten_or_committed) {
  std::future<Status> status = commit(5);
  ReplicatedProposal proposal = replicator.wait_for(0);
  node->cluster().lose_leadership(true);
  CHECK_TRUE(status.wait_for(std::chrono::milliseconds(0)) == std::future_status::timeout);
  CHECK_TRUE(*committer->publish(proposal.id, 50, 7));
  CHECK_TRUE(status.get().is_ok());
}

TEST(Committer, a_node_that_stops_leaves_outcomes_unknown) {
  std::future<Status> status = commit(5);
  replicator.wait_for(0);
  committer->drop_all({Code::kPoisoned, "the disk failed"});
  Status told = status.get();
  CHECK_TRUE(told.code() == Code::kUnknown);
  STRCMP_CONTAINS("the disk failed", told.message().c_str());
}

TEST(Committer, A1_frames_are_not_published_over_another_entry_than_they_depend_on) {
  std::future<Status> status = commit(5);
  ReplicatedProposal proposal = replicator.wait_for(0);
  node->database().discard_all();  // happens when leadership is lost
  CommitMark foreign = node->database().committed().mark;
  foreign.index += 1;
  foreign.proposal = 0;
  node->database().publish({}, foreign);
  Result<bool> is_published = committer->publish(proposal.id, 50, 7);
  CHECK_FALSE(is_published.is_ok());
  CHECK_TRUE(is_published.status().code() == Code::kCorrupt);
  CHECK_FALSE(published() == 5);
  committer->drop_all(is_published.status());
  CHECK_TRUE(status.get().code() == Code::kUnknown);
}

TEST(Committer, A1_a_database_of_another_page_size_is_refused_before_the_proposal) {
  DatabaseCommit wrong = part(5);
  wrong.frames[0] = {2, std::make_shared<const Bytes>(Bytes(512))};
  std::vector<DatabaseCommit> parts;
  parts.push_back(std::move(wrong));
  Status status = committer->commit(std::move(parts), 7, in(std::chrono::seconds(60))).status();
  CHECK_TRUE(status.code() == Code::kNotCommitted);
  wait_for_lock();
}

TEST(Committer, an_unknown_proposal_is_somebody_elses) {
  CHECK_FALSE(*committer->publish(Committer::next_proposal_id(), 50, 7));
  committer->drop(Committer::next_proposal_id(), {Code::kNotLeader, ""});
  committer->applied_elsewhere(Committer::next_proposal_id());
}

TEST(Committer, A3_a_set_of_an_older_term_that_is_given_up_late_takes_no_newer_one_with_it) {
  Sql second(*node, "second.db");
  second.run("CREATE TABLE t(x)");
  committer = std::make_unique<Committer>(replicator, write_term, node->access().checks(),
                                          TransactionLimits{.fragment_bytes = 1, .fragments_in_flight = 1});
  const Status refused(Code::kBusy, "a test");
  std::future<Status> older = commit(1, std::chrono::seconds(60), 5);
  const ReplicatedProposal older_part = replicator.wait_for(0);
  std::future<Status> newer = commit(2, std::chrono::seconds(60), 7, "second.db");
  const ReplicatedProposal newer_part = replicator.wait_for(1);
  committer->drop(newer_part.id, refused);
  CHECK_FALSE(newer.get().is_ok());
  CHECK_EQUAL(set_of(newer_part), set_of(replicator.wait_for(2)));
  committer->drop(replicator.wait_for(2).id, refused);
  committer->drop(older_part.id, refused);
  CHECK_FALSE(older.get().is_ok());
  for (size_t i = 3; i < replicator.count(); i++) committer->drop(replicator.wait_for(i).id, refused);
  const size_t before = replicator.count();
  committer->retry_aborts(7);
  CHECK_EQUAL(before + 1, replicator.count());
  CHECK_EQUAL(set_of(newer_part), set_of(replicator.wait_for(before)));
}

TEST(Committer, a_name_is_closed_only_when_its_transaction_is_not_under_way) {
  const uint64_t name = codec::transaction_name_of(5);
  std::vector<DatabaseCommit> parts;
  parts.push_back(part(5));
  CHECK_TRUE(committer->commit(std::move(parts), 7, Clock::now(), {}, name).status().code() ==
             Code::kUnknown);
  committer->close_name(name);
  CHECK_EQUAL(1U, replicator.count());
  committer->drop(replicator.wait_for(0).id, {Code::kNotLeader, "replaced"});
  committer->close_name(name);
  const auto record = codec::decode_short<codec::AbortRecord>(*replicator.wait_for(1).payload);
  CHECK_TRUE(record && record->name == name);
}

TEST(Committer, a_transaction_that_is_not_admitted_leaves_the_tip_as_it_was) {
  const uint8_t before = on_tip();
  std::vector<DatabaseCommit> parts;
  parts.push_back(part(5));
  const auto refuse = [] { return Status(Code::kNotCommitted, "barred"); };
  const Status status = committer
                            ->commit(std::move(parts), 7, in(std::chrono::seconds(60)), {},
                                     codec::transaction_name_of(5), refuse)
                            .status();
  CHECK_TRUE(status.code() == Code::kNotCommitted);
  CHECK_EQUAL(0U, replicator.count());
  CHECK_EQUAL(before, on_tip());
}

TEST(Committer, a_proposal_takes_the_place_of_a_dropped_one) {
  CHECK_TRUE(commit(5, std::chrono::milliseconds(1)).get().code() == Code::kUnknown);
  committer->drop(replicator.wait_for(0).id, {Code::kNotLeader, "replaced"});
  CHECK_TRUE(commit(6, std::chrono::milliseconds(1)).get().code() == Code::kUnknown);
  CHECK_EQUAL(6, on_tip());
}

TEST(Committer, nothing_gets_on_the_tip_in_term_0) {
  write_term = 0;
  CHECK_TRUE(commit(5, std::chrono::seconds(60), 0).get().code() == Code::kNotCommitted);
  CHECK_EQUAL(0U, replicator.count());
}

TEST(Committer, after_a_failed_check_nothing_is_proposed_checkpointed_or_applied) {
  Database& database = node->database();
  const uint64_t newest = database.committed().mark.index;
  const uint64_t in_file = database.committed().file->record().index;
  CHECK_TRUE(in_file < newest);
  DQLITE_CHECK(database.checks(), newest == 0);
  CHECK_TRUE(Checks::take_process_failure() != nullptr);

  CHECK_TRUE(commit(5).get().code() == Code::kPoisoned);
  CHECK_EQUAL(0U, replicator.count());
  CHECK_FALSE(database.has_proposed());

  CHECK_TRUE(database.checkpoint(newest, in(std::chrono::seconds(60))).status().code() == Code::kPoisoned);
  CHECK_EQUAL(in_file, database.committed().file->record().index);

  node->cluster().wait_idle();
  const Bytes entry = codec::encode(codec::ChoiceMark{});
  const Status applied = node->storage().applier().apply(newest + 1, node->cluster().term(), entry, {});
  CHECK_TRUE(applied.code() == Code::kPoisoned);
}
