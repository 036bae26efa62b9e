#include "tests/raft/node/test_node.h"

#include <filesystem>
#include <thread>
#include <utility>

#include "codec/base/clock.h"

namespace dqlite::raft {

std::atomic<ProposalId> TestNode::next_proposal_{1};

bool eventually(const std::function<bool()>& condition) {
  const Deadline deadline = timeout();
  while (!condition()) {
    if (Clock::now() >= deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return true;
}

// The directory is in memory: with ticks this short, one slow sync of a busy disk would depose a leader.
TestNode::TestNode() : directory(TemporaryDirectory::Place::kMemory) {
  options.directory = directory.path() + "/dqlite-node";
  options.listen = "127.0.0.1:0";
  options.tick_ms = 20;
  options.skipped_terms_below = 1;  // each election raises the term by one
  options.segment_bytes = 1 << 20;
}

Status TestNode::try_start() {
  Result<std::unique_ptr<IdentityFile>> identity = IdentityFile::open(posix_disk(), options.directory);
  if (!identity) return identity.status();
  state_machine = std::make_unique<FakeStateMachine>(file);
  state_machine->hold_incoming_at(std::exchange(hold_incoming_at, UINT64_MAX));
  Result<std::unique_ptr<Node>> opened = Node::open(options, std::move(*identity), *state_machine);
  if (!opened) return opened.status();
  node = std::move(*opened);
  return Status::ok();
}

void TestNode::start() {
  WORKS(try_start());
  // The next start listens at the same address, as a node with a fixed one does.
  if (!options.listen.empty()) options.listen = node->status().listening_on;
}

void TestNode::stop() {
  if (node) {
    (void)node->prepare_stop(LeaveStep::kHandOver, timeout());
    node->stop(timeout());
  }
  node.reset();
}

void TestNode::kill() {
  if (state_machine) state_machine->open_gate();
  node.reset();
}

void TestNode::found(bool adopted) {
  WORKS(node->bootstrap(adopted, timeout()));
  CHECK(leads());
}

void TestNode::join(TestNode& other) {
  WORKS(node->join(other.address(), timeout()));
}

ProposalId TestNode::propose(const std::string& command, Term term) {
  Proposal proposal;
  proposal.id = next_proposal_++;
  proposal.term = term;
  proposal.payload = std::make_shared<const Bytes>(command.begin(), command.end());
  const ProposalId id = proposal.id;
  node->propose(std::move(proposal));
  return id;
}

void TestNode::write(const std::string& command) {
  CHECK(try_write(command));
}

bool TestNode::try_write(const std::string& command) {
  const std::string id = std::to_string(propose(command));
  CHECK(state_machine->wait_one_of({"own " + id, "dropped " + id}));
  return state_machine->has_event("own " + id);
}

void TestNode::checkpoint() {
  state_machine->checkpoint();
  node->durable_point_moved();
}

size_t TestNode::voters() const {
  size_t count = 0;
  for (const MemberStatus& member : node->status().members) {
    if (member.member.role == MemberRole::kVoter) count++;
  }
  return count;
}

void write_somewhere(const std::vector<TestNode*>& nodes, const std::string& command) {
  while (!leader_of(nodes).try_write(command)) {
  }
}

void give_vote(TestNode& asked, const TestNode& member) {
  MemberChange change;
  change.action = MemberAction::kSetRole;
  change.id = member.node->status().identity.node_id;
  change.role = MemberRole::kVoter;
  WORKS(asked.node->change_members(change, timeout()).status());
}

void found_three(TestNode& a, TestNode& b, TestNode& c) {
  a.start();
  a.found();
  b.start();
  b.join(a);
  c.start();
  c.join(a);
  CHECK(eventually([&] { return a.voters() == 3 && b.voters() == 3 && c.voters() == 3; }));
}

TestNode& leader_of(const std::vector<TestNode*>& nodes) {
  TestNode* leader = nullptr;
  const bool found = eventually([&] {
    for (TestNode* each : nodes) {
      if (each->node && each->leads() &&
          each->state_machine->count_events("gained") > each->state_machine->count_events("lost")) {
        leader = each;
      }
    }
    return leader != nullptr;
  });
  CHECK_TEXT(found, "no leader was elected");
  return *leader;
}

}  // namespace dqlite::raft
