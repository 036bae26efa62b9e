// The receiver of snapshots gets pieces from the test: what it answers, and what it installs. Everything runs
// on the test's own thread.
#include "raft/pipeline/snapshot_receiver.h"

#include "codec/checksum.h"
#include "raft/pipeline/snapshot_sender.h"
#include "raft/recovery/marker_files.h"
#include "tests/lib/fault_file_system.h"
#include "tests/raft/node/manual_event_loop.h"
#include "tests/raft/node/manual_executor.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

namespace {

constexpr NodeId kReceiver = 1;
constexpr NodeId kLeader = 2;
constexpr uint64_t kSnapshotStream = 7;

// Returns the state of a follower of term 1 with an empty log.
Recovered empty_follower() {
  Recovered recovered;
  recovered.hard_state.term = 1;
  recovered.start.configuration.members = {{kReceiver, 11, "here:1", MemberRole::kVoter, false},
                                           {kLeader, 22, "there:2", MemberRole::kVoter, false}};
  return recovered;
}

CoreOptions options_of_receiver() {
  CoreOptions options;
  options.self = kReceiver;
  return options;
}

LogOptions small_log() {
  LogOptions options;
  options.segment_bytes = 1 << 16;
  options.growth_steps = 0;
  options.spare_segments = 0;
  return options;
}

}  // namespace

TEST_GROUP(SnapshotReceiver) {
  const Checkpoint leaders{{10, 1}, {std::string(3 * kSnapshotPieceBytes - 1000, 'x')}};
  const Bytes bytes = encode(leaders);
  FaultDisk disk;
  Checkpoint file;
  FakeStateMachine state_machine{file};
  SharedNodeState shared;
  ManualExecutor* applier_executor = new ManualExecutor;
  ManualExecutor* reader_executor = new ManualExecutor;
  JobQueue reader{std::unique_ptr<SerialExecutor>(reader_executor)};
  Applier applier{std::unique_ptr<SerialExecutor>(applier_executor),
                  state_machine,
                  shared,
                  {[] {}, [](const Status&) {}, [](uint64_t, const Result<Index>&) {}}};
  ManualEventLoop loop;
  KeepingNetwork network;
  Core core{options_of_receiver(), empty_follower()};
  std::shared_ptr<Log> log;
  std::unique_ptr<SnapshotReceiver> receiver;
  std::optional<LogStart> installed;
  Status failure;
  uint32_t directory_level = kFirstFeatureLevel;

  void setup() override {
    WORKS(reader.start("reader", [](const Status&) {}));
    WORKS(applier.start());
    WORKS(disk.make_directory("node"));
    Result<std::unique_ptr<Log>> opened = Log::open(disk, "node/log", small_log());
    WORKS(opened.status());
    log = std::move(*opened);
    start_receiver();
  }
  void teardown() override {
    run_all();
    receiver.reset();
  }
  // Creates the receiver, as the node does when it starts.
  void start_receiver() {
    receiver.reset();
    const auto note = [this](const LogStart& start) {
      installed = start;
      core.snapshot_installed(start);
    };
    receiver = std::make_unique<SnapshotReceiver>(
        core, network, loop, reader, applier, state_machine, disk, log, "node",
        SnapshotReceiver::Events{note, [this](const Status& reason) { failure = reason; },
                                 [this](uint32_t level) {
                                   directory_level = level;
                                   return Status::ok();
                                 }});
  }
  void run_all() {
    while (reader_executor->run() || applier_executor->run() || loop.run()) {
    }
  }

  [[nodiscard]] SnapshotChunk piece(size_t number) const {
    SnapshotChunk chunk;
    chunk.stream = kSnapshotStream;
    chunk.last = leaders.last;
    chunk.configuration = encode(empty_follower().start.configuration);
    chunk.offset = number * kSnapshotPieceBytes;
    chunk.total = bytes.size();
    const ByteView view = ByteView(bytes).subspan(
        chunk.offset, std::min<size_t>(kSnapshotPieceBytes, bytes.size() - chunk.offset));
    chunk.data = std::make_shared<const Bytes>(view.begin(), view.end());
    chunk.data_checksum = codec::checksum(view);
    chunk.done = number == 2;
    if (chunk.done) chunk.total_checksum = whole_checksum();
    return chunk;
  }
  [[nodiscard]] uint64_t whole_checksum() const {
    uint64_t chain = 0;
    for (size_t at = 0; at < bytes.size(); at += kSnapshotPieceBytes) {
      const size_t size = std::min<size_t>(kSnapshotPieceBytes, bytes.size() - at);
      chain = extend_chain(chain, codec::checksum(ByteView(bytes).subspan(at, size)));
    }
    return chain;
  }
  // Returns the piece with one wrong bit.
  [[nodiscard]] SnapshotChunk flipped(size_t number) const {
    SnapshotChunk chunk = piece(number);
    Bytes other = *chunk.data;
    other[3] ^= 4;
    chunk.data = std::make_shared<const Bytes>(std::move(other));
    return chunk;
  }
  // Passes a piece through the core, as the node does.
  void comes(const SnapshotChunk& chunk) {
    core.step({kLeader, kReceiver, 1, chunk});
    for (const Message& message : core.take().snapshot_chunks) receiver->handle_chunk(message);
  }
  void arrives(const SnapshotChunk& chunk) {
    comes(chunk);
    run_all();
  }
  // Returns the next answer of the receiver.
  SnapshotAck answer() {
    CHECK_FALSE(network.sent.empty());
    const Message message = network.sent.front();
    network.sent.pop_front();
    LONGS_EQUAL(kLeader, message.to);
    return std::get<SnapshotAck>(message.body);
  }
  [[nodiscard]] SnapshotAck last_answer() const {
    return std::get<SnapshotAck>(network.sent.back().body);
  }
  void stored_up_to(uint64_t offset) {
    const SnapshotAck ack = answer();
    LONGS_EQUAL(kSnapshotStream, ack.stream);
    LONGS_EQUAL(offset, ack.next_offset);
    CHECK_FALSE(ack.failed || ack.installed);
  }
  void takes_entries() {
    core.step({kLeader, kReceiver, 1, AppendRequest{{}, 0, 0, {{1, 1, EntryKind::kNoop, nullptr}}}});
    LONGS_EQUAL(1, core.last().index);
  }
  void check_installed() {
    WORKS(failure);
    CHECK(installed.has_value());
    CHECK(state_machine.commands() == leaders.commands);
    LONGS_EQUAL(leaders.last.index, log->start().last.index);
    LONGS_EQUAL(leaders.last.index, core.last().index);
    CHECK_FALSE(read_install_marker(disk, "node")->has_value());
    CHECK_TRUE(last_answer().installed);
  }
};

TEST(SnapshotReceiver, S1_a_piece_that_comes_alone_is_acknowledged_at_once_and_the_whole_is_installed) {
  for (size_t number = 0; number < 3; number++) arrives(piece(number));
  stored_up_to(kSnapshotPieceBytes);
  stored_up_to(2 * kSnapshotPieceBytes);
  stored_up_to(bytes.size());
  check_installed();
}

TEST(SnapshotReceiver, D12_a_log_without_space_for_its_new_beginning_gets_it_when_there_is_some) {
  arrives(piece(0));
  arrives(piece(1));
  disk.set_space(disk.used() + (32 << 10));  // enough for the marker, and not for a segment
  arrives(piece(2));
  CHECK_FALSE(installed.has_value());
  WORKS(failure);
  disk.set_space(UINT64_MAX);
  for (int i = 0; i < 100; i++) receiver->tick();
  run_all();
  CHECK(installed.has_value());
  CHECK(installed->last == leaders.last);
  CHECK(log->start().last == leaders.last);
}

TEST(SnapshotReceiver, pieces_that_come_together_have_one_answer) {
  for (size_t number = 0; number < 3; number++) comes(piece(number));
  run_all();
  stored_up_to(bytes.size());
  check_installed();
}

TEST(SnapshotReceiver, of_many_pieces_that_come_together_the_leader_hears_before_the_last_is_stored) {
  for (size_t number = 0; number < 6; number++) {
    SnapshotChunk chunk = piece(0);
    chunk.offset = number * kSnapshotPieceBytes;
    chunk.total = 10 * kSnapshotPieceBytes;
    comes(chunk);
  }
  run_all();
  stored_up_to(4 * kSnapshotPieceBytes);
  stored_up_to(6 * kSnapshotPieceBytes);
}

TEST(SnapshotReceiver, S2_a_lost_piece_is_asked_for_by_the_offset_stored) {
  arrives(piece(0));
  stored_up_to(kSnapshotPieceBytes);
  arrives(piece(2));  // the piece before this one was lost
  stored_up_to(kSnapshotPieceBytes);
  arrives(piece(0));  // an old piece comes again
  stored_up_to(kSnapshotPieceBytes);
  CHECK(state_machine.commands().empty());
  arrives(piece(1));
  arrives(piece(2));
  check_installed();
}

TEST(SnapshotReceiver, S3_one_that_was_restarted_asks_for_the_beginning) {
  arrives(piece(0));
  arrives(piece(1));
  network.sent.clear();
  start_receiver();
  arrives(piece(2));
  stored_up_to(0);
  for (size_t number = 0; number < 3; number++) arrives(piece(number));
  check_installed();
}

TEST(SnapshotReceiver, S3_the_last_piece_alone_after_a_restart_lets_entries_in_again) {
  arrives(piece(2));
  stored_up_to(0);
  takes_entries();
}

TEST(SnapshotReceiver, S4_a_snapshot_of_another_stream_replaces_the_first) {
  arrives(piece(0));
  for (size_t number = 0; number < 3; number++) {
    SnapshotChunk chunk = piece(number);
    chunk.stream = kSnapshotStream + 1;
    arrives(chunk);
  }
  check_installed();
  LONGS_EQUAL(kSnapshotStream + 1, last_answer().stream);
}

TEST(SnapshotReceiver, S10_a_corrupt_piece_is_not_stored_and_asked_for_again) {
  arrives(piece(0));
  stored_up_to(kSnapshotPieceBytes);
  arrives(flipped(1));
  stored_up_to(kSnapshotPieceBytes);
  arrives(piece(1));
  arrives(piece(2));
  check_installed();
}

TEST(SnapshotReceiver, S10_pieces_that_are_right_but_not_of_one_snapshot_are_given_up) {
  arrives(piece(0));
  SnapshotChunk other = flipped(1);
  other.data_checksum = codec::checksum(*other.data);
  arrives(other);
  arrives(piece(2));
  CHECK_TRUE(last_answer().failed);
  CHECK(state_machine.commands().empty());
  LONGS_EQUAL(0, log->start().last.index);
  // The receiver accepts the next snapshot, and entries.
  takes_entries();
}

TEST(SnapshotReceiver, the_directory_is_marked_with_the_first_piece_of_a_higher_feature_level) {
  SnapshotChunk first = piece(0);
  first.feature_level = kFeatureLevelEndedStreams;
  receiver->handle_chunk({kLeader, kReceiver, 1, first});
  run_all();
  LONGS_EQUAL(kFeatureLevelEndedStreams, directory_level);
}

TEST(SnapshotReceiver, the_installation_waits_for_the_fetch_and_the_leader_hears_from_it) {
  state_machine.fetch = {30, 100, std::nullopt};
  for (size_t number = 0; number < 3; number++) arrives(piece(number));
  network.sent.clear();
  for (int i = 0; i < 5000; i++) receiver->tick();
  run_all();
  CHECK_FALSE(installed.has_value());
  CHECK(receiver->progress() == std::pair(bytes.size() + 30, bytes.size() + 100));
  stored_up_to(bytes.size());

  state_machine.fetch.outcome = Status::ok();
  receiver->tick();
  run_all();
  check_installed();
}

TEST(SnapshotReceiver, a_failed_fetch_is_reported_until_the_log_continues) {
  state_machine.fetch.outcome = Status(Code::kFull, "no space");
  for (size_t number = 0; number < 3; number++) arrives(piece(number));
  CHECK_TRUE(last_answer().failed);
  receiver->tick();
  STRCMP_EQUAL("cannot receive a snapshot from member 2: no space", receiver->trouble().c_str());

  core.step({kLeader, kReceiver, 1, AppendRequest{{}, 1, 0, {{1, 1, EntryKind::kNoop, nullptr}}}});
  receiver->tick();
  STRCMP_EQUAL("", receiver->trouble().c_str());
}

TEST(SnapshotReceiver, a_new_term_cancels_the_fetch) {
  state_machine.fetch.outcome.reset();
  for (size_t number = 0; number < 3; number++) arrives(piece(number));
  core.step({kLeader, kReceiver, 2, AppendRequest{}});
  receiver->tick();
  CHECK_FALSE(core.is_installing() || receiver->is_receiving());
  STRCMP_EQUAL("", receiver->trouble().c_str());
}

TEST(SnapshotReceiver, files_are_kept_through_any_pause_until_the_log_continues) {
  arrives(piece(0));
  for (int i = 0; i < 5000; i++) receiver->tick();
  run_all();
  LONGS_EQUAL(kSnapshotPieceBytes, state_machine.incoming().size());

  core.step({kLeader, kReceiver, 1, AppendRequest{{}, 1, 0, {{1, 1, EntryKind::kNoop, nullptr}}}});
  receiver->tick();
  run_all();
  CHECK(state_machine.incoming().empty());
}
