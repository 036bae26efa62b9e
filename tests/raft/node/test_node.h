// Whole node in this process, on loopback, with a fake state machine. A test starts, stops and kills it as
// often as it likes; its directory and its checkpoint outlive each start.
#pragma once

// clang-format off
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "raft/node.h"
#include "tests/lib/temporary_directory.h"
#include "tests/raft/node/fake_state_machine.h"

#include <CppUTest/TestHarness.h>
// clang-format on

namespace dqlite::raft {

inline Deadline timeout() {
  return Clock::now() + kTimeout;
}

// Time for several elections, to see that none succeeds.
inline Deadline a_while() {
  return Clock::now() + std::chrono::seconds(2);
}

// Polls a condition that no condition variable tells of.
bool eventually(const std::function<bool()>& condition);

class TestNode {
 public:
  TestNode();
  ~TestNode() { kill(); }

  // Starts the node as it is on disk. Returns the failure if it does not start.
  Status try_start();
  void start();
  void stop();  // orderly
  void kill();  // without telling the others
  // Founds a cluster with this node.
  void found(bool adopted = false);
  void join(TestNode& other);
  // Proposes a command as the state machine would, and waits until it is applied. The node must stay the
  // leader.
  void write(const std::string& command);
  // Like `write`. False: the command was dropped.
  bool try_write(const std::string& command);
  // Proposes a command, whose outcome comes later.
  ProposalId propose(const std::string& command, Term term = 0);
  void checkpoint();

  [[nodiscard]] std::string address() const { return node->status().listening_on; }
  [[nodiscard]] bool leads() const { return node->node_state() == NodeState::kLeader; }
  [[nodiscard]] size_t voters() const;

  TemporaryDirectory directory;
  NodeOptions options;
  Checkpoint file;
  uint64_t hold_incoming_at = UINT64_MAX;  // FakeStateMachine::hold_incoming_at of the next start
  std::unique_ptr<FakeStateMachine> state_machine;
  std::unique_ptr<Node> node;

 private:
  static std::atomic<ProposalId> next_proposal_;
};

// Gives `member` a vote. The second of two members does not get one by itself.
void give_vote(TestNode& asked, const TestNode& member);

// `a` founds a cluster, the others join it, and all know that all three vote.
void found_three(TestNode& a, TestNode& b, TestNode& c);

// Waits for a leader, and returns it.
TestNode& leader_of(const std::vector<TestNode*>& nodes);

// Writes through whichever node leads, and tries again while leadership changes.
void write_somewhere(const std::vector<TestNode*>& nodes, const std::string& command);

// Checks that the call succeeds; the message is its message.
#define WORKS(expression)                                             \
  do {                                                                \
    dqlite::Status status_of_it = (expression);                       \
    CHECK_TEXT(status_of_it.is_ok(), status_of_it.message().c_str()); \
  } while (false)

// Checks that the call fails with this code, and that its message contains `words`.
#define FAILS_WITH(expected_code, words, expression)                                           \
  do {                                                                                         \
    dqlite::Status status_of_it = (expression);                                                \
    LONGS_EQUAL_TEXT(static_cast<long>(expected_code), static_cast<long>(status_of_it.code()), \
                     status_of_it.message().c_str());                                          \
    STRCMP_CONTAINS(words, status_of_it.message().c_str());                                    \
  } while (false)

}  // namespace dqlite::raft
