#include "extension/node/leader_dialer.h"

#include <thread>

#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

namespace {

struct EmptyStateMachine : raft::StateMachine {
  Status apply(const raft::Entry&, std::optional<raft::ProposalId>) override { return Status::ok(); }
  void leadership_gained(raft::Term) override {}
  void leadership_lost() override {}
  void proposal_dropped(raft::ProposalId, const Status&) override {}
  void poisoned(const Status&) override {}
  raft::EntryId durable_point() override { return {}; }
  raft::EntryId newest_held() override { return {}; }
  Result<std::unique_ptr<raft::SnapshotSource>> open_snapshot(raft::EntryId) override {
    return Status::unexplained(Code::kRefused);
  }
  Result<std::unique_ptr<raft::SnapshotSink>> begin_install(raft::EntryId, uint64_t) override {
    return Status::unexplained(Code::kRefused);
  }
  void inquire(Bytes, std::function<void(Result<Bytes>)>) override {}
  void discard_kept_install() override {}
};

}  // namespace

TEST_GROUP(LeaderDialer){};

// Without ticks, the age of the status begins anew only if somebody asks the loop.
TEST(LeaderDialer, a_writer_does_not_ask_the_raft_loop) {
  const TemporaryDirectory directory{TemporaryDirectory::Place::kMemory};
  EmptyStateMachine state_machine;
  auto identity = raft::IdentityFile::open(raft::posix_disk(), directory.path());
  CHECK_SUCCEEDS(identity);
  const auto node = raft::Node::open({.directory = directory.path(), .listen = "", .tick_ms = 3600000},
                                     std::move(*identity), state_machine);
  CHECK_SUCCEEDS(node);
  // The loop has done all earlier work when it refuses this.
  CHECK((*node)->read_index(test_deadline()).status().code() == Code::kNoQuorum);
  constexpr uint64_t kAgeMs = 20;
  while ((*node)->recent_status().age_ms < kAgeMs) std::this_thread::yield();
  LeaderDialer dialer(**node, {});
  CHECK(dialer.dial(Clock::now()).status().code() == Code::kNoQuorum);
  CHECK((*node)->recent_status().age_ms >= kAgeMs);
}
