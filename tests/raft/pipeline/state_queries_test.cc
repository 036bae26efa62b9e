// Questions are repeated while their answers travel. Everything runs on the test's own thread.
#include "raft/pipeline/state_queries.h"

#include <algorithm>

#include "tests/raft/node/manual_event_loop.h"
#include "tests/raft/node/test_node.h"

namespace dqlite::raft {

TEST_GROUP(StateQueries) {
  Checkpoint file;
  FakeStateMachine state_machine{file};
  ManualEventLoop loop;
  KeepingNetwork network;
  StateQueries queries{1, network, loop, state_machine, 1};

  void ask(net::ConnectionId connection, uint64_t id) {
    queries.handle_inquiry(connection, {id, Bytes(1, 'x')});
    while (loop.run()) {
    }
  }
  [[nodiscard]] long answers_sent() const {
    return std::ranges::count_if(network.inquiry_replies,
                                 [](const net::InquiryReply& reply) { return reply.status.is_ok(); });
  }
};

TEST(StateQueries, an_answer_is_sent_once_on_each_connection) {
  for (int i = 0; i < 5; i++) ask(7, 100);
  LONGS_EQUAL(1, answers_sent());

  ask(8, 100);
  LONGS_EQUAL(2, answers_sent());
}

TEST(StateQueries, a_window_of_repeated_questions_gets_each_answer_once) {
  constexpr uint64_t kWindow = 16;
  constexpr uint64_t kQuestions = 300;
  for (uint64_t newest = kWindow; newest <= kQuestions; newest++) {
    for (uint64_t id = newest - kWindow + 1; id <= newest; id++) ask(7, id);
  }
  LONGS_EQUAL(kQuestions, answers_sent());
}

}  // namespace dqlite::raft
