// Every message is the same after encoding and decoding, and no input can crash a decoder.
#include "raft/net/wire.h"

#include <CppUTest/TestHarness.h>

#include <algorithm>
#include <functional>

#include "codec/checksum.h"
#include "raft/net/peer_version.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;

namespace {

SharedBytes shared(const char* text) {
  const std::string copy = text;
  return std::make_shared<const Bytes>(copy.begin(), copy.end());
}

Message message(Body body) {
  return {3, 4, 17, std::move(body)};
}

std::vector<Message> all_messages() {
  AppendRequest append;
  append.previous = {10, 2};
  append.commit = 9;
  append.read_round = 5;
  append.entries = {{11, 3, EntryKind::kNoop, nullptr},
                    {12, 3, EntryKind::kConfiguration, shared("who")},
                    {13, 3, EntryKind::kCommand, shared("what")}};
  SnapshotChunk chunk;
  chunk.stream = 77;
  chunk.last = {20, 3};
  chunk.configuration = {1, 2, 3};
  chunk.configuration_index = 4;
  chunk.offset = 5;
  chunk.total = 12;
  chunk.data = shared("snapshot");
  chunk.data_checksum = 6;
  chunk.total_checksum = 7;
  chunk.done = true;
  return {message(VoteRequest{true, false, {8, 2}}),
          message(VoteResponse{false, true}),
          message(append),
          message(AppendRequest{}),
          message(AppendResponse{true, 5, {4, 1}, 6, 2, true}),
          message(TimeoutNow{}),
          message(chunk),
          message(SnapshotAck{77, 8, false, true}),
          message(ReadRequest{9}),
          message(ReadResponse{9, 10}),
          message(VoteConsent{true}),
          message(LeaderStored{11}),
          message(LeaseReport{1, 2, 3, 4, true, false, true}),
          message(LeaseReply{1, 2, LeaseVerdict::kTooSlow, 3, 4}),
          message(ReturnedEntries{{5, 2}, {{6, 2, EntryKind::kNoop, nullptr}}}),
          message(PromiseReport{{{5, 2}, 4}, {{1, {2, 5}}, {3, {1, 4}}}})};
}

Bytes body_of(const Bytes& frame) {
  return {frame.begin() + kFrameHeaderSize, frame.end()};
}

LockCall claim_call() {
  return {5, {codec::LockRequest::Action::kClaim, "app", {6, 7}, 8, 10000, 9, 10, ":3000", true, 11, 12}};
}

// A frame's body, and the decoder for it.
struct Sample {
  Bytes body;
  std::function<Status(ByteView)> decode;
  bool may_grow = false;  // a hello of a later version may say more
  Bytes appended{};       // an optional last field that `body` lacks
};

std::vector<Sample> all_samples() {
  std::vector<Sample> samples;
  Hello hello;
  hello.cluster_id = {1, 2};
  hello.node_id = 3;
  hello.address = "127.0.0.1:9001";
  samples.push_back({body_of(encode(hello)), [](ByteView b) { return decode_hello(b).status(); }, true});
  samples.push_back(
      {body_of(encode(HelloAck{hello})), [](ByteView b) { return decode_hello_ack(b).status(); }, true});
  samples.push_back({body_of(encode(Refusal{{Code::kRefused, "no"}})),
                     [](ByteView b) { return decode<Refusal>(b).status(); }});
  samples.push_back({body_of(encode(JoinRequest{5, "a:1", "b:2"})),
                     [](ByteView b) { return decode<JoinRequest>(b).status(); }});
  samples.push_back({body_of(encode(JoinReply{JoinCode::kMember, "", 5, {1, 2}, 1, 9, "welcome"})),
                     [](ByteView b) { return decode<JoinReply>(b).status(); }});
  samples.push_back({body_of(encode(ForwardRequest{5, {1, 2, 3}})),
                     [](ByteView b) { return decode<ForwardRequest>(b).status(); }});
  samples.push_back({body_of(encode(ForwardReply{5, {Code::kBusy, "later"}, 0})),
                     [](ByteView b) { return decode<ForwardReply>(b).status(); }});
  samples.push_back(
      {body_of(encode(MemberRequest{5, {MemberAction::kSetRole, 7, "a:1", MemberRole::kSpare}})),
       [](ByteView b) { return decode<MemberRequest>(b).status(); }});
  samples.push_back({body_of(encode(MemberReply{5, {Code::kBusy, "later"}, 8, 9, "b:2", 3})),
                     [](ByteView b) { return decode<MemberReply>(b).status(); }});
  samples.push_back({body_of(encode(BootReport{{{5, 6, 7, true, "a:1"}, {8, 9, 0, false}}})),
                     [](ByteView b) { return decode<BootReport>(b).status(); }});
  samples.push_back({body_of(encode(CopyReport{{true, 6, 39, "disk full"}})),
                     [](ByteView b) { return decode<CopyReport>(b).status(); }});
  samples.push_back({body_of(encode(EndpointReport{{{5, "10.0.0.1"}, {8, "::1"}}})),
                     [](ByteView b) { return decode<EndpointReport>(b).status(); }});
  samples.push_back(
      {body_of(encode(Inquiry{5, {1, 2, 3}})), [](ByteView b) { return decode<Inquiry>(b).status(); }});
  samples.push_back({body_of(encode(InquiryReply{5, {Code::kBusy, "later"}, {1, 2}})),
                     [](ByteView b) { return decode<InquiryReply>(b).status(); }});
  samples.push_back({body_of(encode(claim_call())), [](ByteView b) { return decode<LockCall>(b).status(); }});
  const codec::LockView lock{.name = "app", .fence = {6, 7}, .waiters = {{8, "a:1", true}}};
  samples.push_back({body_of(encode(LockReply{5, {Code::kBusy, "later"}, {lock}})),
                     [](ByteView b) { return decode<LockReply>(b).status(); }});
  for (const Message& each : all_messages()) {
    samples.push_back({body_of(encode(each)), [](ByteView b) { return decode_message(b).status(); }});
    if (std::holds_alternative<LeaseReply>(each.body)) samples.back().appended = {1};
  }
  return samples;
}

}  // namespace

TEST_GROUP(Wire){// The message that comes out is the message that went in, if its bytes are the same.
                 void survives(const Message& original){const Bytes frame = encode(original);
Result<Message> decoded = decode_message(ByteView(frame).subspan(kFrameHeaderSize));
CHECK_TEXT(decoded.is_ok(), decoded.status().message().c_str());
CHECK(encode(*decoded) == frame);
LONGS_EQUAL(original.body.index(), decoded->body.index());
}
}
;

TEST(Wire, every_raft_message_survives) {
  for (const Message& each : all_messages()) survives(each);
}

TEST(Wire, an_append_keeps_each_field) {
  const Message original = all_messages()[2];
  const Result<Message> decoded = decode_message(body_of(encode(original)));
  LONGS_EQUAL(3, decoded->from);
  LONGS_EQUAL(4, decoded->to);
  LONGS_EQUAL(17, decoded->term);
  const auto& append = std::get<AppendRequest>(decoded->body);
  LONGS_EQUAL(10, append.previous.index);
  LONGS_EQUAL(2, append.previous.term);
  LONGS_EQUAL(9, append.commit);
  LONGS_EQUAL(5, append.read_round);
  LONGS_EQUAL(3, append.entries.size());
  LONGS_EQUAL(13, append.entries[2].index);
  CHECK(append.entries[2].kind == EntryKind::kCommand);
  CHECK(*append.entries[2].payload == *shared("what"));
  CHECK(append.entries[0].payload == nullptr);
}

TEST(Wire, A13_a_hello_keeps_the_peer_record_and_one_of_a_new_node_has_none) {
  Hello hello;
  CHECK_FALSE(decode_hello(body_of(encode(hello)))->peer_record.has_value());
  hello.peer_record = PeerRecord{9, {8, 7}, {{6, 5}, 2}, {4, 3}};
  CHECK(decode_hello(body_of(encode(hello)))->peer_record == hello.peer_record);
  CHECK_FALSE(decode_hello(body_of(encode(hello)))->ended_start.has_value());
  hello.ended_start = MemberStart{2, 1};
  CHECK(decode_hello(body_of(encode(hello)))->ended_start == hello.ended_start);
}

TEST(Wire, a_hello_of_a_member_keeps_what_follows_the_peer_record) {
  for (const bool has_archive : {false, true}) {
    Hello hello;
    hello.peer_record = PeerRecord();
    hello.has_archive = has_archive;
    hello.url = "https://db1.example";
    hello.release = "12.3.4";
    hello.feature_level = 6;

    const Result<Hello> decoded = decode_hello(body_of(encode(hello)));
    CHECK(decoded->has_archive == has_archive && decoded->feature_level == 6);
    CHECK(decoded->url == hello.url && decoded->release == hello.release);
  }
}

TEST(Wire, the_messages_of_the_read_leases_keep_each_field) {
  const auto decoded = [](const Body& body) { return decode_message(body_of(encode(message(body)))); };
  LONGS_EQUAL(11, std::get<LeaderStored>(decoded(LeaderStored{11})->body).index);

  for (const int flag : {0, 1, 2}) {
    const auto report =
        std::get<LeaseReport>(decoded(LeaseReport{1, 2, 3, 4, flag == 0, flag == 1, flag == 2})->body);
    CHECK(report.boot == 1 && report.sequence == 2 && report.applied == 3 && report.older_silence_us == 4);
    CHECK(report.holds == (flag == 0) && report.awaits_releases == (flag == 1) &&
          report.needs_reply == (flag == 2));
  }

  const auto reply = std::get<LeaseReply>(decoded(LeaseReply{1, 2, LeaseVerdict::kGranted, 3, 4})->body);
  CHECK(reply.boot == 1 && reply.sequence == 2 && reply.verdict == LeaseVerdict::kGranted);
  CHECK(reply.index == 3 && reply.released == 4);
  for (const int unknown : {0, 5})
    CHECK_FALSE(decoded(LeaseReply{.verdict = static_cast<LeaseVerdict>(unknown)}).is_ok());
}

// Version 0.37.0 refuses a reply that has another byte.
TEST(Wire, only_a_lease_that_confirms_writes_has_a_byte_for_that) {
  constexpr size_t kSizeInVersion37 = 58;
  for (const bool confirms : {false, true}) {
    const Bytes body = body_of(encode(message(LeaseReply{1, 2, LeaseVerdict::kGranted, 3, 4, confirms})));
    LONGS_EQUAL(kSizeInVersion37 + (confirms ? 1 : 0), body.size());
    CHECK(std::get<LeaseReply>(decode_message(body)->body).confirms_writes == confirms);
  }
}

TEST(Wire, a_hello_that_ends_before_the_release_and_the_level_is_read_and_counts_as_too_old) {
  Hello hello;
  const size_t shortest = body_of(encode(hello)).size() - sizeof(uint32_t);
  hello.peer_record = PeerRecord();
  hello.feature_level = kSupportedFeatureLevel;
  const Bytes body = body_of(encode(hello));

  for (size_t size = shortest; size < body.size(); size++) {
    const Result<Hello> older = decode_hello(ByteView(body).first(size));
    CHECK(older.is_ok());
    CHECK(!check_peer_version("n", older->release, older->feature_level).is_ok());
  }
}

TEST(Wire, A13_a_report_of_promises_keeps_each_field) {
  const Result<Message> decoded = decode_message(
      body_of(encode(Message{1, 2, 3, PromiseReport{{{5, 2}, 4}, {{1, {2, 5}}, {3, {1, 4}}}}})));
  const auto& report = std::get<PromiseReport>(decoded->body);
  CHECK(report.committed == (HeardCommit{{5, 2}, 4}));
  CHECK(report.promises == (std::vector<std::pair<NodeId, Promise>>{{1, {2, 5}}, {3, {1, 4}}}));
}

TEST(Wire, hellos_and_answers_keep_each_field) {
  Hello hello;
  hello.cluster_id = {1, 2};
  hello.node_id = 3;
  hello.expected_id = 4;
  hello.instance = 5;
  hello.boot_counter = 6;
  hello.boot_nonce = 7;
  hello.address = "here:1";
  const Result<HelloAck> ack = decode_hello_ack(body_of(encode(HelloAck{hello})));
  CHECK(ack->hello.cluster_id == hello.cluster_id);
  LONGS_EQUAL(3, ack->hello.node_id);
  LONGS_EQUAL(4, ack->hello.expected_id);
  LONGS_EQUAL(5, ack->hello.instance);
  LONGS_EQUAL(6, ack->hello.boot_counter);
  LONGS_EQUAL(7, ack->hello.boot_nonce);
  STRCMP_EQUAL("here:1", ack->hello.address.c_str());
  const Result<ForwardReply> reply =
      decode<ForwardReply>(body_of(encode(ForwardReply{5, {Code::kBusy, "later"}, 8})));
  CHECK(reply->status.code() == Code::kBusy);
  STRCMP_EQUAL("later", reply->status.message().c_str());
  LONGS_EQUAL(8, reply->index);
}

TEST(Wire, a_request_to_change_the_members_and_its_answer_keep_each_field) {
  const Result<MemberRequest> request = decode<MemberRequest>(
      body_of(encode(MemberRequest{5, {MemberAction::kSetRole, 7, "a:1", MemberRole::kSpare}})));
  LONGS_EQUAL(5, request->request_id);
  CHECK(request->change.action == MemberAction::kSetRole);
  LONGS_EQUAL(7, request->change.id);
  STRCMP_EQUAL("a:1", request->change.address.c_str());
  CHECK(request->change.role == MemberRole::kSpare);
  const Result<MemberReply> reply =
      decode<MemberReply>(body_of(encode(MemberReply{5, {Code::kNotLeader, "ask"}, 8, 9, "b:2", 3})));
  LONGS_EQUAL(5, reply->request_id);
  CHECK(reply->status.code() == Code::kNotLeader);
  STRCMP_EQUAL("ask", reply->status.message().c_str());
  LONGS_EQUAL(8, reply->index);
  LONGS_EQUAL(9, reply->leader);
  STRCMP_EQUAL("b:2", reply->leader_address.c_str());
  LONGS_EQUAL(3, reply->member_count);
}

TEST(Wire, an_inquiry_and_its_answer_keep_each_field) {
  const Result<Inquiry> inquiry = decode<Inquiry>(body_of(encode(Inquiry{5, {1, 2, 3}})));
  LONGS_EQUAL(5, inquiry->id);
  CHECK(inquiry->question == Bytes({1, 2, 3}));
  const Result<InquiryReply> reply =
      decode<InquiryReply>(body_of(encode(InquiryReply{6, {Code::kRefused, "no"}, {4, 5}})));
  LONGS_EQUAL(6, reply->id);
  CHECK(reply->status.code() == Code::kRefused);
  STRCMP_EQUAL("no", reply->status.message().c_str());
  CHECK(reply->answer == Bytes({4, 5}));
}

TEST(Wire, forwarded_command_keeps_its_fence_and_its_ended_stream) {
  for (const uint64_t ended_stream : {0, 9}) {
    for (const codec::Fence fence : {codec::Fence{}, codec::Fence{6, 7}}) {
      const Result<ForwardRequest> request =
          decode<ForwardRequest>(body_of(encode(ForwardRequest{5, {1, 2, 3}, ended_stream, fence})));
      LONGS_EQUAL(ended_stream, request->ended_stream);
      CHECK(request->fence == fence);
    }
  }
}

TEST(Wire, lock_messages_keep_their_evidence) {
  LockCall call = claim_call();
  call.request.details = {.obstacle = "missing", .unreached = {3}};
  const Result<LockCall> decoded_call = decode<LockCall>(body_of(encode(call)));
  CHECK(decoded_call->request.details.unreached == std::vector<uint64_t>{3});

  const LockReply reply{5, {}, {{.name = "app", .waiters = {{1, "n1", true, "missing"}}, .down_ms = 7}}};
  const codec::LockView lock = decode<LockReply>(body_of(encode(reply)))->locks.at(0);
  CHECK(lock.down_ms == 7 && lock.waiters.at(0).obstacle == "missing");
}

TEST(Wire, invalid_lock_request_is_refused) {
  CHECK(encode(*decode<LockCall>(body_of(encode(claim_call())))) == encode(claim_call()));

  std::vector<LockCall> calls(5, claim_call());
  calls[0].request.action = static_cast<codec::LockRequest::Action>(9);
  calls[1].request.name = "a/b";
  calls[2].request.name = std::string(65, 'a');
  calls[3].request.takeover_ms = codec::kMinTakeoverMs - 1;
  calls[4].request.takeover_ms = codec::kMaxTakeoverMs + 1;
  for (const LockCall& call : calls) CHECK_FALSE(decode<LockCall>(body_of(encode(call))).is_ok());
}

TEST(Wire, B7_a_report_of_starts_keeps_each_field) {
  const Result<BootReport> report =
      decode<BootReport>(body_of(encode(BootReport{{{5, 6, 7, true}, {8, 9, 0, false, "a:1"}}})));
  LONGS_EQUAL(2, report->starts.size());
  LONGS_EQUAL(5, report->starts[0].instance);
  LONGS_EQUAL(6, report->starts[0].counter);
  LONGS_EQUAL(7, report->starts[0].nonce);
  CHECK(report->starts[0].is_alive && !report->starts[1].is_alive);
  LONGS_EQUAL(8, report->starts[1].instance);
  STRCMP_EQUAL("", report->starts[0].address.c_str());
  STRCMP_EQUAL("a:1", report->starts[1].address.c_str());
}

TEST(Wire, an_unknown_action_or_role_is_refused) {
  for (const MemberChange& change :
       {MemberChange{static_cast<MemberAction>(9), 7, "", MemberRole::kVoter},
        MemberChange{MemberAction::kSetRole, 7, "", static_cast<MemberRole>(9)}}) {
    CHECK(!decode<MemberRequest>(body_of(encode(MemberRequest{5, change}))));
  }
}

TEST(Wire, N5_a_cut_body_is_refused_at_every_length) {
  for (const Sample& sample : all_samples()) {
    CHECK(sample.decode(sample.body).is_ok());

    // A hello without its feature level is read, so that its sender is told to upgrade.
    const size_t shortest = sample.body.size() - (sample.may_grow ? sizeof(uint32_t) : 0);
    for (size_t length = 0; length < shortest; length++)
      CHECK(!sample.decode(ByteView(sample.body).first(length)));
  }
}

TEST(Wire, bytes_left_over_are_refused) {
  for (const Sample& sample : all_samples()) {
    Bytes longer = sample.body;
    longer.insert(longer.end(), sample.appended.begin(), sample.appended.end());
    CHECK(sample.decode(longer).is_ok());

    longer.push_back(0);
    CHECK(sample.decode(longer).is_ok() == sample.may_grow);
  }
}

TEST(Wire, no_flipped_byte_breaks_a_decoder) {
  // The result may be wrong, which the frame's checksum finds. But no decoder may read or allocate beyond the
  // frame.
  for (const Sample& sample : all_samples()) {
    for (size_t at = 0; at < sample.body.size(); at++) {
      for (int bit = 0; bit < 8; bit++) {
        Bytes damaged = sample.body;
        damaged[at] = static_cast<uint8_t>(damaged[at] ^ (1 << bit));
        (void)sample.decode(damaged);
      }
    }
  }
}

TEST(Wire, a_count_of_entries_beyond_the_bytes_is_refused_before_it_is_believed) {
  Bytes body = body_of(encode(message(AppendRequest{})));
  for (size_t i = 0; i < 4; i++) body[body.size() - 4 + i] = 0xff;
  CHECK(!decode_message(body));
}

TEST(Wire, B16_an_entry_of_an_unknown_kind_is_refused_and_not_skipped) {
  AppendRequest append;
  append.entries = {{1, 1, static_cast<EntryKind>(9), shared("?")}};
  const Result<Message> decoded = decode_message(body_of(encode(message(append))));
  CHECK(decoded.status().code() == Code::kUnsupported);
  STRCMP_CONTAINS("unknown kind 9", decoded.status().message().c_str());
}

TEST_GROUP(Frame) {
  Bytes pong = encode_empty(FrameType::kPong);
  Bytes long_one = encode(ForwardRequest{1, Bytes(5000, 7)});

  Status feed(const Bytes& bytes, uint32_t limit = kMaxFrameBody) {
    FrameReader reader(limit);
    reader.append(bytes);
    return reader.next().status();
  }
};

// Nodes of version 1 accept no other version, whatever a hello offers them.
TEST(Frame, each_type_carries_the_version_that_brought_it) {
  const std::vector<std::pair<Bytes, int>> frames{{pong, 1},
                                                  {long_one, 1},
                                                  {encode(Hello{}), 1},
                                                  {encode(FoundingRequest{}), 2},
                                                  {encode(FoundingReply{}), 2}};
  for (const auto& [frame, version] : frames) LONGS_EQUAL(version, frame[4]);
}

TEST(Frame, the_header_is_as_documented) {
  const Bytes ping = encode_empty(FrameType::kPing);
  const uint8_t expected[] = {0x64, 0x71, 0x72, 0x70, 1, 0, 8, 0, 0, 0, 0, 0};
  LONGS_EQUAL(kFrameHeaderSize, ping.size());
  MEMCMP_EQUAL(expected, ping.data(), sizeof(expected));
}

TEST(Frame, frames_are_cut_out_of_a_stream_in_pieces_of_any_size) {
  Bytes stream;
  for (const Bytes* frame : {&pong, &long_one, &pong})
    stream.insert(stream.end(), frame->begin(), frame->end());
  for (size_t piece : {1, 7, 24, 1000, 100000}) {
    FrameReader reader(kMaxFrameBody);
    std::vector<size_t> sizes;
    for (size_t at = 0; at < stream.size(); at += piece) {
      reader.append(ByteView(stream).subspan(at, std::min(piece, stream.size() - at)));
      for (auto next = reader.next(); *next; next = reader.next()) sizes.push_back((*next)->body.size());
    }
    CHECK(sizes == (std::vector<size_t>{0, long_one.size() - kFrameHeaderSize, 0}));
    CHECK(!reader.unfinished());
  }
}

TEST(Frame, a_part_of_a_frame_names_its_type) {
  FrameReader reader(kMaxFrameBody);
  reader.append(ByteView(long_one).first(100));
  CHECK(!*reader.next());
  CHECK(reader.unfinished() == FrameType::kForwardRequest);
}

TEST(Frame, N5_every_flipped_bit_is_found) {
  for (size_t at = 0; at < long_one.size(); at += at < 32 ? 1 : 97) {
    Bytes damaged = long_one;
    damaged[at] ^= 0x10;
    // A damaged length cannot make the reader wait for more, since the header has a checksum of its own.
    CHECK(!feed(damaged));
  }
}

TEST(Frame, N6_a_length_beyond_the_limit_is_refused_with_its_header) {
  const Status status = feed(long_one, 100);
  CHECK(status.code() == Code::kCorrupt);
  STRCMP_CONTAINS("but the maximum is 100", status.message().c_str());
}

TEST(Frame, N6_a_claimed_length_is_not_allocated) {
  // Until more arrives, a header that announces a large body takes only its own 24 bytes.
  Bytes large = seal_frame(FrameType::kRaft, Bytes(kFrameHeaderSize + 1000));
  FrameReader reader(kMaxFrameBody);
  reader.append(ByteView(large).first(kFrameHeaderSize));
  CHECK(!*reader.next());
  CHECK(reader.buffered_bytes() < 1000);
}

TEST(Frame, N8_an_unknown_version_is_refused_with_a_message) {
  Bytes newer = pong;
  newer[4] = 9;
  const uint32_t checksum = codec::checksum32(ByteView(newer).first(12));
  for (int i = 0; i < 4; i++) newer[12 + static_cast<size_t>(i)] = static_cast<uint8_t>(checksum >> (8 * i));
  const Status status = feed(newer);
  CHECK(status.code() == Code::kUnsupported);
  STRCMP_CONTAINS("protocol version 9: this node supports versions 1 to 3", status.message().c_str());
}

TEST(Frame, the_first_word_tells_nodes_from_others) {
  CHECK(classify_first_word(ByteView(pong).first(2)) == FirstWord::kIncomplete);
  CHECK(classify_first_word(pong) == FirstWord::kNode);
  const Bytes dqlite_client = {1, 0, 0, 0, 0, 0, 0, 0};
  CHECK(classify_first_word(dqlite_client) == FirstWord::kUnknown);
  const Bytes http = {'G', 'E', 'T', ' '};
  CHECK(classify_first_word(http) == FirstWord::kUnknown);
}

TEST(Wire, a_hello_carries_the_settings_of_a_replica_before_and_after_its_join) {
  Hello hello;
  hello.replica = {true, 3600000};
  CHECK(decode_hello(body_of(encode(hello)))->replica == hello.replica);
  hello.peer_record.emplace();
  CHECK(decode_hello(body_of(encode(hello)))->replica == hello.replica);
}

TEST(Wire, a_join_request_carries_a_former_id) {
  JoinRequest request{7, "a:1", "b:1"};
  CHECK_EQUAL(0, decode<JoinRequest>(body_of(encode(request)))->former_id);
  request.former_id = 5;
  CHECK_EQUAL(5, decode<JoinRequest>(body_of(encode(request)))->former_id);
}

TEST_GROUP(FoundingMessage){};

TEST(FoundingMessage, both_survive_the_way_and_nothing_shorter_or_unknown_is_read) {
  const Bytes request =
      body_of(encode(FoundingRequest{FoundingWish::kForce, 7, "db1:9001", "db1:9001,db2:9001"}));
  const Bytes reply =
      body_of(encode(FoundingReply{FoundingCode::kBound, true, true, "db2:9001", "db1:9001"}));
  const Result<FoundingRequest> asked = decode<FoundingRequest>(request);
  CHECK(asked && asked->wish == FoundingWish::kForce && asked->instance == 7);
  STRCMP_EQUAL("db1:9001 db1:9001,db2:9001", (asked->address + " " + asked->list).c_str());
  const Result<FoundingReply> said = decode<FoundingReply>(reply);
  CHECK(said && said->code == FoundingCode::kBound && said->seeks && said->is_forced);
  STRCMP_EQUAL("db2:9001 db1:9001", (said->address + " " + said->list).c_str());
  for (size_t size = 0; size < request.size(); size++)
    CHECK(!decode<FoundingRequest>(ByteView(request).first(size)));
  for (size_t size = 0; size < reply.size(); size++)
    CHECK(!decode<FoundingReply>(ByteView(reply).first(size)));
  for (uint8_t unknown : {0, 9}) {
    Bytes changed = request;
    changed[0] = unknown;
    CHECK(!decode<FoundingRequest>(changed));
    changed = reply;
    changed[0] = unknown;
    CHECK(!decode<FoundingReply>(changed));
  }
}

TEST(Wire, a_lag_report_is_told_from_a_plain_ping) {
  const Bytes body = body_of(encode(LagReport{4096, 77, true}));
  const LagReport whole = decode_lag_report(body).value_or(LagReport{});
  CHECK(whole.bytes == 4096 && whole.commit == 77 && whole.is_leader_unfit);
  CHECK(!decode_lag_report({}));
}

TEST(Wire, the_trouble_of_followers_is_appended_to_lag_reports_and_replies) {
  const Bytes body = body_of(encode(LagReport{4096, 77, true, 5, {2, 3}}));
  CHECK(decode_lag_report(body).value_or(LagReport{}).troubled == std::vector<NodeId>({2, 3}));
  CHECK(decode_lag_report(ByteView(body).first(25)).value_or(LagReport{.troubled = {1}}).troubled.empty());
  CHECK(decode_lag_reply(body_of(encode(LagReply{5, 0, false, true}))).value_or(LagReply{}).has_trouble);
}

TEST(Wire, a_lag_reply_may_have_further_fields) {
  Bytes body = body_of(encode(LagReply{5, 9, true}));
  body.push_back(1);
  const LagReply reply = decode_lag_reply(body).value_or(LagReply{});
  CHECK(reply.sent_us == 5 && reply.weight == 9 && reply.is_ready_to_lead);
  CHECK(!decode_lag_reply({}));
}
