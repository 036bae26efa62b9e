#include "codec/sharing.h"

#include <CppUTest/TestHarness.h>

#include <algorithm>

using namespace dqlite;
using namespace dqlite::codec;

namespace {

// Calls `visit` with one message of each kind, and with its kind and body in version 1. These bytes never change.
void each_sharing_message(const auto& visit) {
  visit(sharing::Hello{1, 2, "a", "b", 3}, "01 01000000 02000000 0100000061 0100000062 0300000000000000");
  visit(sharing::Failure{6, "a"}, "02 06000000 0100000061");
  visit(sharing::Done{1, {2}}, "03 0100000000000000 0100000002");
  visit(sharing::Acquire{"a", 2, 1, 0}, "04 0100000061 02000000 01000000 00000000");
  visit(sharing::Waiting{"a"}, "05 0100000061");
  visit(sharing::Grant{1, 2, 3, 4}, "06 0100000000000000 0200000000000000 0300000000000000 0400000000000000");
  visit(sharing::Heartbeat{1, 0}, "07 01000000 00000000");
  visit(sharing::Release{}, "08");
  visit(sharing::Pages{1, {2, 3}, {4, 5}}, "09 0100000000000000 02000000 02000000 03000000 020000000405");
  visit(sharing::Commit{{{1, 2, 3, 4}}, 5, 6, 7, 8, 9},
        "0a 01000000 0100000000000000 0200000000000000 03000000 04000000 05000000 0600000000000000 "
        "0700000000000000 0800000000000000 0900000000000000");
  visit(sharing::Outcome{{{1, 2, 3, 4, 5, 6}}},
        "0b 01000000 0100000000000000 0200000000000000 0300000000000000 04000000 0500000000000000 "
        "0600000000000000");
  visit(sharing::Map{"a"}, "0c 0100000061");
  visit(sharing::Read{1, sharing::Read::kFilePage, 2, 4, 5},
        "0d 0100000000000000 03000000 02000000 0400000000000000 0500000000000000");
  visit(sharing::Wait{sharing::Wait::kCheckpoint, 1, "a"}, "0e 04000000 01000000 0100000061");
  visit(sharing::Call{{1, 2}}, "0f 020000000102");
  // Appended fields and a new kind, which are used only between nodes that know them.
  visit(sharing::Acquire{"a", 2, 1, 0, 1}, "04 0100000061 02000000 01000000 00000000 01000000");
  visit(sharing::Grant{1, 2, 3, 4, 1, 5, 6, {{7, {8, 9}}, {0, {10}}}},
        "06 0100000000000000 0200000000000000 0300000000000000 0400000000000000 01000000 0500000000000000 "
        "06000000 02000000 0700000000000000 020000000809 0000000000000000 010000000a");
  visit(sharing::Grant{1, 2, 3, 4, 0, 5, 6, {}, 1, 7},
        "06 0100000000000000 0200000000000000 0300000000000000 0400000000000000 00000000 0500000000000000 "
        "06000000 00000000 01000000 0700000000000000");
  visit(
      sharing::Acquire{"a", 2, 1, 0, 1, 3, 4, 5},
      "04 0100000061 02000000 01000000 00000000 01000000 0300000000000000 0400000000000000 0500000000000000");
  visit(sharing::Hello{1, 2, "a", "b", 3, 1, "c"},
        "01 01000000 02000000 0100000061 0100000062 0300000000000000 01000000 0100000063");
  visit(sharing::Release{1}, "08 0100000000000000");
  visit(sharing::Map{"a", 1}, "0c 0100000061 0100000000000000");
  visit(sharing::Wait{0, 1, "a", 2, 3, 4},
        "0e 00000000 01000000 0100000061 0200000000000000 0300000000000000 0400000000000000");
  visit(sharing::Proposal{1, 2, {3, 4}}, "10 0100000000000000 0200000000000000 020000000304");
  // Version 0.37.0 ends these two after the first fence.
  visit(sharing::Proposal{1, 2, {3}, {{4, 5}}},
        "10 0100000000000000 0200000000000000 0100000003 0400000000000000 0500000000000000");
  visit(sharing::Commit{{}, 1, 2, 3, 4, 5, {{6, 7}}},
        "0a 00000000 01000000 0200000000000000 0300000000000000 0400000000000000 0500000000000000 "
        "0600000000000000 0700000000000000");
  visit(sharing::Proposal{1, 2, {3}, {{4, 5}, {{6, 7}}}},
        "10 0100000000000000 0200000000000000 0100000003 0400000000000000 0500000000000000 "
        "01000000 0600000000000000 0700000000000000");
  visit(
      sharing::Commit{{}, 1, 2, 3, 4, 5, {{6, 7}, {{8, 9}, {10, 11}}}},
      "0a 00000000 01000000 0200000000000000 0300000000000000 0400000000000000 0500000000000000 "
      "0600000000000000 0700000000000000 02000000 0800000000000000 0900000000000000 0a00000000000000 0b00000000000000");
}

Bytes from_spaced_hex(std::string text) {
  std::erase(text, ' ');
  Bytes bytes;
  for (size_t i = 0; i < text.size(); i += 2)
    bytes.push_back(static_cast<uint8_t>(std::stoi(text.substr(i, 2), nullptr, 16)));
  return bytes;
}

Bytes framed(const auto& message) {
  Bytes bytes;
  sharing::append_frame(bytes, message);
  return bytes;
}

template <typename Message>
Result<Message> from_kind_and_body(const std::string& hex) {
  const Bytes bytes = from_spaced_hex(hex);
  return sharing::decode<Message>({static_cast<sharing::Kind>(bytes[0]), ByteView(bytes).subspan(1)});
}

}  // namespace

TEST_GROUP(SharingCodec){};

TEST(SharingCodec, a_frame_has_its_length_its_checksum_and_its_kind_in_front) {
  Bytes frame = from_spaced_hex("00000000 00000000 00 0100000061");
  sharing::seal_frame(frame, 0, sharing::Kind::kMap);
  CHECK_TRUE(frame == from_spaced_hex("05000000 6bee30b2 0c 0100000061"));
}

TEST(SharingCodec, the_bytes_of_version_1_are_written_and_read) {
  each_sharing_message([]<typename Message>(const Message& message, const char* hex) {
    const Bytes frame = framed(message);
    const Bytes expected = from_spaced_hex(hex);
    CHECK(frame.size() >= 8 + expected.size());
    MEMCMP_EQUAL(expected.data(), frame.data() + 8, expected.size());
    CHECK_TRUE_TEXT(framed(*from_kind_and_body<Message>(hex)) == frame, hex);
  });
}

TEST(SharingCodec, fields_of_a_later_version_are_skipped) {
  each_sharing_message([]<typename Message>(const Message& message, const char* hex) {
    Bytes frame = framed(message);
    frame.insert(frame.end(), 5, 0xff);
    sharing::seal_frame(frame, 0, Message::kKind);
    CHECK_EQUAL(frame.size(), *sharing::frame_size(frame));
    CHECK_TRUE_TEXT(framed(*sharing::decode<Message>(*sharing::open_frame(frame))) == framed(message), hex);
  });
}

TEST(SharingCodec, fields_that_an_earlier_version_lacks_are_zero) {
  CHECK_TRUE(framed(*from_kind_and_body<sharing::Grant>("06 0100000000000000")) == framed(sharing::Grant{1}));
}

TEST(SharingCodec, a_message_may_not_end_within_a_field_or_a_list) {
  for (const char* hex :
       {"0a 0100", "0a 01000000", "0a 01000000 0100000000000000", "0a ffffffff", "0a 00000000 05"})
    CHECK_TRUE_TEXT(from_kind_and_body<sharing::Commit>(hex).status().code() == Code::kCorrupt, hex);
}

TEST(SharingCodec, a_lone_fence_takes_the_field_that_every_version_checks) {
  Fences fences;
  for (const Fence& fence : {Fence{}, Fence{1, 2}, Fence{}, Fence{1, 2}}) fences.add(fence);
  CHECK(fences.first == Fence(1, 2) && fences.further.empty());

  fences.add({3, 4});
  CHECK(fences.first == Fence(1, 2) && fences.further.size() == 1);
}

TEST(SharingCodec, the_refusal_of_a_fence_has_the_text_of_version_0_37) {
  STRCMP_EQUAL(
      "this program has lost its --single lock (epoch 7), so another instance may be running; the program must exit",
      fenced_off({7, 8}).message().c_str());
}

TEST(SharingCodec, a_grant_may_not_end_within_its_proposals) {
  const Bytes body = dqlite::write_fields(sharing::Grant{1, 2, 3, 4, 1, 5, 6, {{7, {8, 9}}, {0, {10}}}});
  constexpr size_t kListBegin = 52;  // behind the count
  constexpr size_t kListEnd = kListBegin + 14 + 13;
  CHECK_TRUE(sharing::decode_fields<sharing::Grant>(ByteView(body).first(kListEnd)).is_ok());
  for (size_t size = kListBegin; size < kListEnd; size++)
    CHECK_FALSE(sharing::decode_fields<sharing::Grant>(ByteView(body).first(size)).is_ok());
}

TEST(SharingCodec, each_flipped_bit_is_noticed) {
  const Bytes frame = framed(sharing::Acquire{"app.db", 5000});
  for (size_t bit = 0; bit < 8 * frame.size(); bit++) {
    Bytes wrong = frame;
    wrong[bit / 8] ^= 1 << bit % 8;
    const Result<size_t> size = sharing::frame_size(wrong);
    CHECK_TRUE(!size || *size > wrong.size() || !sharing::open_frame(ByteView(wrong).first(*size)));
  }
}

TEST(SharingCodec, a_length_beyond_the_limit_is_refused_before_the_body_arrives) {
  CHECK_TRUE(sharing::frame_size(from_spaced_hex("00000004 00000000 09")).is_ok());
  CHECK_FALSE(sharing::frame_size(from_spaced_hex("01000004 00000000 09")).is_ok());
}

TEST(SharingCodec, a_failure_keeps_its_code_and_never_passes_for_success) {
  const Status busy = from_kind_and_body<sharing::Grant>("02 06000000 0100000061").status();
  CHECK_TRUE(busy.code() == Code::kBusy);
  STRCMP_EQUAL("a", busy.message().c_str());
  for (const char* hex : {"02", "02 00000000 00000000", "02 00010000 00000000", "03", "ff"})
    CHECK_TRUE_TEXT(from_kind_and_body<sharing::Grant>(hex).status().code() == Code::kUnsupported, hex);
}
