// Messages must have the same bytes as those of released versions: tests/released/messages.txt.
//
// DQLITE_ADD_MESSAGES=1 build/tests/test_raft -g ReleasedMessages adds messages that the list does not have
// yet.
#include <CppUTest/TestHarness.h>

#include <cstdlib>
#include <fstream>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "codec/sharing.h"
#include "raft/net/wire.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::net;

namespace {

std::string hexadecimal(ByteView bytes) {
  static constexpr char kDigits[] = "0123456789abcdef";
  std::string text;
  for (const uint8_t byte : bytes) {
    text += kDigits[byte >> 4];
    text += kDigits[byte & 15];
  }
  return text;
}

SharedBytes payload_of(std::string_view text) {
  return std::make_shared<const Bytes>(text.begin(), text.end());
}

// All fields differ, so that none can take another's place unnoticed.
Hello make_hello() {
  return {.min_version = 1,
          .max_version = 1,
          .cluster_id = {0x11, 0x12},
          .node_id = 0x13,
          .expected_id = 0x14,
          .instance = 0x15,
          .boot_counter = 0x16,
          .boot_nonce = 0x17,
          .address = "db1:9001",
          .failure_domain = "rack",
          .weight = 0x18};
}

std::map<std::string, Body> bodies() {
  const AppendRequest append{.previous = {0x21, 0x22},
                             .commit = 0x23,
                             .read_round = 0x24,
                             .entries = {{0x25, 0x26, EntryKind::kNoop, nullptr},
                                         {0x27, 0x28, EntryKind::kConfiguration, payload_of("who")},
                                         {0x29, 0x2a, EntryKind::kCommand, payload_of("what")}}};
  const SnapshotChunk chunk{.stream = 0x31,
                            .last = {0x32, 0x33},
                            .configuration = {0x34},
                            .configuration_index = 0x35,
                            .offset = 0x36,
                            .total = 0x37,
                            .data = payload_of("piece"),
                            .data_checksum = 0x38,
                            .total_checksum = 0x39,
                            .done = true};
  SnapshotChunk with_level = chunk;
  with_level.feature_level = 2;
  return {
      {"vote_request", VoteRequest{.pre_vote = true, .transfer = false, .last = {0x41, 0x42}}},
      {"vote_response", VoteResponse{.pre_vote = false, .granted = true}},
      {"append_request", append},
      {"append_response", AppendResponse{.rejected = true,
                                         .match = 0x43,
                                         .hint = {0x44, 0x45},
                                         .last = 0x46,
                                         .read_round = 0x47,
                                         .cannot_lead = false}},
      {"timeout_now", TimeoutNow{}},
      {"snapshot_chunk", chunk},
      {"snapshot_chunk_with_level", with_level},
      {"snapshot_ack", SnapshotAck{.stream = 0x51, .next_offset = 0x52, .installed = false, .failed = true}},
      {"read_request", ReadRequest{.number = 0x54}},
      {"read_response", ReadResponse{.number = 0x55, .index = 0x56}},
      {"vote_consent", VoteConsent{.pre_vote = true}},
      {"leader_stored", LeaderStored{.index = 0xc1}},
      {"read_lease_report", LeaseReport{0xc2, 0xc3, 0xc4, 0xc5, true, false, true}},
      {"read_lease_reply", LeaseReply{0xc6, 0xc7, LeaseVerdict::kGranted, 0xc8, 0xc9}},
      {"read_lease_reply_that_confirms", LeaseReply{0xc6, 0xc7, LeaseVerdict::kGranted, 0xc8, 0xc9, true}},
      {"returned_entries", ReturnedEntries{append.previous, append.entries}},
      {"promise_report", PromiseReport{{{0x57, 0x58}, 0x5c}, {{0x59, {0x5a, 0x5b}}}}}};
}

// Returns the frames by name. A hello may become longer: its reader takes the fields that it knows.
std::map<std::string, Bytes> present_frames() {
  const Status later(Code::kBusy, "later");
  std::map<std::string, Bytes> frames = {
      {"greeting", encode(make_hello())},
      {"greeting_answer", encode(HelloAck{make_hello()})},
      {"refusal", encode(Refusal{later})},
      {"join_request", encode(JoinRequest{0x61, "db2:9001", "db1:9001"})},
      {"join_reply",
       encode(JoinReply{JoinCode::kMember, "db3:9001", 0x62, {0x63, 0x64}, 0x65, 0x66, "welcome"})},
      {"forward_request", encode(ForwardRequest{0x67, {1, 2, 3}})},
      {"forward_reply", encode(ForwardReply{0x68, later, 0x69})},
      {"member_request",
       encode(MemberRequest{0x71, {MemberAction::kSetRole, 0x72, "db1:9001", MemberRole::kSpare}})},
      {"member_reply", encode(MemberReply{0x73, later, 0x74, 0x75, "db2:9001", 0x76})},
      {"boot_report", encode(BootReport{{{0x77, 0x78, 0x79, true, "db1:9001"}, {0x7a, 0x7b, 0, false}}})},
      {"inquiry", encode(Inquiry{0x81, {1, 2}})},
      {"inquiry_reply", encode(InquiryReply{0x82, later, {3, 4}})}};
  Hello of_member = make_hello();
  of_member.peer_record = PeerRecord{0x91, {0x92, 0x93}, {{0x94, 0x95}, 0x98}, {0x96, 0x97}};
  frames["greeting_of_member"] = encode(of_member);
  of_member.url = "https://db1";
  of_member.release = "1.2.3";
  frames["greeting_with_release"] = encode(of_member);
  of_member.feature_level = 2;
  frames["greeting_with_level"] = encode(of_member);
  of_member.peer_record.reset();
  frames["greeting_of_joiner_with_level"] = encode(of_member);
  frames["forward_request_with_end"] = encode(ForwardRequest{0x67, {1, 2, 3}, 0x6a});
  frames["member_request_with_level"] =
      encode(MemberRequest{0x71, {MemberAction::kRaiseFeatureLevel, 0, "", MemberRole::kVoter, 2}});
  frames["forward_request_with_fence"] = encode(ForwardRequest{0x67, {1, 2, 3}, 0, {0x6b, 0x6c}});
  frames["lock_call"] = encode(LockCall{0xb1,
                                        {codec::LockRequest::Action::kClaim,
                                         "app",
                                         {0xb2, 0xb3},
                                         0xb4,
                                         10000,
                                         0xb5,
                                         0xb6,
                                         ":3000",
                                         true,
                                         0xb7,
                                         0xb8}});
  const codec::LockView lock{"app",
                             {0xc2, 0xc3},
                             0xc4,
                             "db1:9001",
                             0xc5,
                             10000,
                             true,
                             ":3000",
                             false,
                             0xc6,
                             {{0xc7, "db2:9001", true}}};
  frames["lock_reply"] = encode(LockReply{0xc1, later, {lock}});
  for (const auto& [name, body] : bodies()) frames[name] = encode(Message{0x01, 0x02, 0x03, body});
  return frames;
}

// Adds the messages with which a tip travels. They use links with frames of their own, and may become longer.
std::map<std::string, Bytes> present_bodies() {
  namespace sharing = codec::sharing;
  std::map<std::string, Bytes> all = {
      {"lease_acquire", dqlite::write_fields(sharing::Acquire{"app.db", 0xa1, 1, 0, 1})},
      {"lease_grant",
       dqlite::write_fields(sharing::Grant{0xa2, 0xa3, 0xa4, 0xa5, 1, 0xa6, 0xa7, {{0xa8, {1, 2}}}})},
      {"lease_grant_with_promise",
       dqlite::write_fields(sharing::Grant{0xa2, 0xa3, 0xa4, 0xa5, 0, 0xa6, 0xa7, {}, 1, 0xad})},
      {"lease_proposal", dqlite::write_fields(sharing::Proposal{0xa9, 0xaa, {3, 4}})},
      {"lease_proposal_with_fence",
       dqlite::write_fields(sharing::Proposal{0xa9, 0xaa, {3, 4}, {{0xab, 0xac}}})}};
  for (const auto& [name, frame] : present_frames())
    all[name].assign(frame.begin() + kFrameHeaderSize, frame.end());
  return all;
}

std::map<std::string, std::string> stored_bodies() {
  std::ifstream file(DQLITE_RELEASED "/messages.txt");
  std::map<std::string, std::string> stored;
  std::string name;
  std::string body;
  while (file >> name >> body) stored[name] = body;
  return stored;
}

}  // namespace

TEST_GROUP(ReleasedMessages){};

TEST(ReleasedMessages, each_has_the_bytes_that_released_nodes_give_it) {
  std::map<std::string, std::string> stored = stored_bodies();
  for (const auto& [name, bytes] : present_bodies()) {
    const std::string body = hexadecimal(bytes);
    const auto found = stored.find(name);
    if (found == stored.end()) {
      if (std::getenv("DQLITE_ADD_MESSAGES") != nullptr) {
        std::ofstream(DQLITE_RELEASED "/messages.txt", std::ios::app) << name << " " << body << "\n";
      }
      continue;
    }
    const bool may_grow = name.starts_with("greeting") || name.starts_with("lease");
    STRCMP_EQUAL_TEXT(found->second.c_str(), (may_grow ? body.substr(0, found->second.size()) : body).c_str(),
                      name.c_str());
    stored.erase(found);
  }
  CHECK_TEXT(stored.empty(), stored.empty() ? "" : ("no longer sent: " + stored.begin()->first).c_str());
}
