// The sender of snapshots sends to itself over loopback, so that the test sees the chunks.
#include "raft/pipeline/snapshot_sender.h"

#include "codec/base/net/socket_address.h"
#include "codec/checksum.h"
#include "raft/loop/completion.h"
#include "raft/loop/uv_loop.h"
#include "raft/net/transport.h"
#include "tests/raft/node/null_delegate.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

constexpr NodeId kSender = 1;
constexpr NodeId kPeer = 2;

class IdleDelegate final : public LoopDelegate {
 public:
  void on_tick() override {}
  void on_soon() override {}
  void on_iteration_end() override {}
  void on_iteration_sent() override {}
};

// Keeps the messages that arrive.
class Mirror final : public NullDelegate {
 public:
  net::Hello make_hello(NodeId) override {
    net::Hello hello;
    hello.node_id = kSender;
    return hello;
  }
  void handle_message(Message message) override { messages.push_back(std::move(message)); }

  std::vector<Message> messages;
};

// Returns the state of a sole voter whose log begins after the entries in the snapshot.
Recovered log_behind(EntryId last) {
  Recovered recovered;
  recovered.hard_state.term = last.term;
  recovered.start.last = last;
  recovered.start.configuration.members = {{kSender, 11, "here:1", MemberRole::kVoter, false},
                                           {kPeer, 22, "there:2", MemberRole::kStandby, false}};
  recovered.start.configuration_index = 1;
  recovered.last_index = recovered.commit = last.index;
  return recovered;
}

CoreOptions options_of_self() {
  CoreOptions options;
  options.self = kSender;
  return options;
}

}  // namespace

TEST_GROUP(SnapshotSender) {
  Checkpoint file{{10, 1}, {std::string(4 * kSnapshotPieceBytes - 1000, 'x')}};
  FakeStateMachine state_machine{file};
  IdleDelegate idle_delegate;
  Mirror mirror;
  UvLoop loop{idle_delegate};
  net::Transport transport{loop.context(), mirror};
  JobQueue reader{std::make_unique<ThreadExecutor>()};
  Core core{options_of_self(), log_behind(file.last)};
  SnapshotSender sender{core, transport, loop, reader, state_machine, 20, 1};

  void setup() override {
    WORKS(loop.open());
    WORKS(reader.start("reader", [](const Status&) {}));
    const base::Address any = *base::parse_address("127.0.0.1:0");
    base::Address bound;
    WORKS(transport.listen(any, base::resolve_blocking(any)->front(), bound));
    transport.set_peer(kPeer, bound);
    while (core.role() != Role::kLeader) {
      core.tick();
      for (const Persist& persist : core.take().persist) core.persisted(persist.token);
    }
  }
  void teardown() override {
    sender.cancel_all();
    settle_reader();
    reader.close();
    CHECK(reader.wait_ended(timeout()));
  }

  // Waits until the reader thread has done its work. Its answers then wait for the loop.
  void settle_reader() {
    auto done = std::make_shared<Completion<Status>>();
    reader.post([done] { done->complete(Status::ok()); });
    CHECK(done->wait(timeout()).has_value());
  }
  void iterate() {
    loop.context().flush_all();
    uv_run(loop.context().loop, UV_RUN_NOWAIT);
  }
  // Handles one more answer of the reader thread.
  void step() {
    settle_reader();
    iterate();
  }
  void be_deposed() {
    core.step({3, kSender, core.term() + 1, AppendRequest{}});
    CHECK(core.role() == Role::kFollower);
  }
  // Takes enough steps for all pieces: each one needs an answer of the reader thread.
  void run_on() {
    for (int i = 0; i < 20; i++) step();
  }
  void all_arrives() {
    run_on();
    CHECK(eventually([this] {
      iterate();
      return mirror.messages.size() == transport.messages_sent();
    }));
  }
  // Sends all pieces. The receiver has answered only the first one.
  void send_all() {
    sender.begin(kPeer);
    all_arrives();
    acknowledge(kSnapshotPieceBytes);
    all_arrives();
    CHECK(chunks().back().done);
  }
  void acknowledge(uint64_t next_offset) {
    sender.handle_ack({kPeer, kSender, core.term(), SnapshotAck{1, next_offset, false, false}});
  }
  [[nodiscard]] std::vector<SnapshotChunk> chunks() const {
    std::vector<SnapshotChunk> found;
    for (const Message& message : mirror.messages) found.push_back(std::get<SnapshotChunk>(message.body));
    return found;
  }
  void check_all_pieces_came_in_order() {
    CHECK(eventually([this] {
      step();
      return !mirror.messages.empty() && chunks().back().done;
    }));
    uint64_t offset = 0;
    uint64_t chain = 0;
    for (const SnapshotChunk& chunk : chunks()) {
      LONGS_EQUAL(offset, chunk.offset);
      offset += chunk.data->size();
      CHECK(codec::checksum(*chunk.data) == chunk.data_checksum);
      chain = extend_chain(chain, chunk.data_checksum);
    }
    LONGS_EQUAL(encode(file).size(), offset);
    CHECK(chain == chunks().back().total_checksum);
  }
};

TEST(SnapshotSender, the_pieces_go_out_in_order_with_the_checksum_of_all) {
  sender.begin(kPeer);
  check_all_pieces_came_in_order();
}

TEST(SnapshotSender, a_leader_deposed_while_the_snapshot_is_opened_sends_no_piece_in_the_next_term) {
  sender.begin(kPeer);
  settle_reader();
  be_deposed();
  run_on();
  LONGS_EQUAL(0, transport.messages_sent());
}

TEST(SnapshotSender, a_leader_deposed_while_a_piece_is_read_does_not_send_it_in_the_next_term) {
  sender.begin(kPeer);
  step();  // opens the snapshot
  LONGS_EQUAL(0, transport.messages_sent());
  be_deposed();
  run_on();
  LONGS_EQUAL(0, transport.messages_sent());
}

TEST(SnapshotSender, an_acknowledgement_of_pieces_that_were_never_read_is_ignored) {
  sender.begin(kPeer);
  step();  // opens the snapshot
  acknowledge(3 * kSnapshotPieceBytes);
  check_all_pieces_came_in_order();
}

TEST(SnapshotSender, an_acknowledgement_in_the_middle_of_a_piece_is_ignored) {
  sender.begin(kPeer);
  all_arrives();
  acknowledge(kSnapshotPieceBytes);
  acknowledge(100);
  all_arrives();
  check_all_pieces_came_in_order();
}

TEST(SnapshotSender, S2_a_piece_without_answer_is_sent_again_from_the_offset_acknowledged) {
  send_all();
  acknowledge(2 * kSnapshotPieceBytes);
  all_arrives();
  const size_t sent = chunks().size();  // all pieces are sent, and may still be on their way
  LONGS_EQUAL(4, sent);
  for (int i = 0; i < 20; i++) sender.tick();
  all_arrives();
  LONGS_EQUAL(sent + 2, chunks().size());
  LONGS_EQUAL(2 * kSnapshotPieceBytes, chunks().at(sent).offset);
  CHECK(chunks().back().done);
}

TEST(SnapshotSender, S2_the_last_piece_asks_again_whether_the_snapshot_is_installed) {
  send_all();
  acknowledge(encode(file).size());
  for (int i = 0; i < 20; i++) sender.tick();
  all_arrives();
  LONGS_EQUAL(5, chunks().size());
  CHECK(chunks().back().done);
}

TEST(SnapshotSender, S3_a_receiver_that_was_restarted_gets_the_stream_from_its_beginning) {
  send_all();
  acknowledge(2 * kSnapshotPieceBytes);
  all_arrives();
  acknowledge(0);
  all_arrives();
  LONGS_EQUAL(0, chunks().at(4).offset);
  LONGS_EQUAL(8, chunks().size());
  CHECK(chunks().back().done);
  CHECK(chunks().back().total_checksum == chunks().at(3).total_checksum);
}
