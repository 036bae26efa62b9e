// A frame is the envelope of everything that travels between two nodes. Integers are little-endian.
//
//   offset  size  field
//        0     4  magic, the bytes "dqrp"
//        4     2  protocol version that introduced the type
//        6     2  type (FrameType)
//        8     4  length of the body
//       12     4  checksum of bytes 0 to 11, so that a flipped length is found before anybody waits for it
//       16     8  checksum of the body, with the type as its seed
//       24        body
//
// Example: a ping, type 8 of version 1, without a body:
//
//   64 71 72 70  01 00  08 00  00 00 00 00   magic, version, type, length
//   f5 9b a2 56  f7 28 ee 84 c6 2b a8 f7     checksums of header and body
//
// The header has the same layout in every version; the bodies are in raft/net/wire.h. The first four bytes of
// a connection tell a node from other kinds of clients (`classify_first_word`). A FrameReader is used by one
// thread at a time.
//
// Hostile input: a length beyond the limit is refused before anything is allocated for it, and the buffer
// grows with the bytes that arrive, never with the length that was claimed.
#pragma once

#include <cstdint>
#include <optional>

#include "codec/fields.h"
#include "raft/core/types.h"

namespace dqlite::raft::net {

// Raising this would exclude the previous release, which stamps most frames with version 1.
constexpr uint16_t kMinProtocolVersion = 1;
constexpr uint16_t kMaxProtocolVersion = 3;
constexpr size_t kFrameHeaderSize = 24;
constexpr uint32_t kMaxFrameBody = 320u << 20;  // from a member: one entry of a bulk load, with some reserve
constexpr uint32_t kMaxUnauthenticatedBody = 64u << 10;  // from a connection that has not said yet who it is

enum class FrameType : uint16_t {
  kHello = 1,
  kHelloAck = 2,
  kRefusal = 3,
  kJoinRequest = 4,
  kJoinReply = 5,
  kForwardRequest = 6,
  kForwardReply = 7,
  kPing = 8,  // asks for a pong, to find dead connections
  kPong = 9,
  // Tells the sender of a long message that a part of it has arrived: counts as contact [B13].
  kReceiving = 10,
  kMemberRequest = 11,
  kMemberReply = 12,
  kBootReport = 13,
  kEndpointReport = 14,
  kCopyReport = 15,
  kRaft = 16,  // a raft::Message
  kInquiry = 17,
  kInquiryReply = 18,
  // These two are sent only in a cluster that has kFeatureLevelLocks.
  kLockCall = 19,
  kLockReply = 20,
  // Types of version 2.
  kFoundingRequest = 32,
  kFoundingReply = 33,
};

enum class FirstWord : uint8_t { kIncomplete, kNode, kUnknown };

// Tells which kind of client begins a connection with these bytes.
FirstWord classify_first_word(ByteView bytes);

// Returns a frame with room for its header. The caller appends a body of about the expected size.
Bytes begin_frame(size_t expected_body);
// Fills in the header of a frame from `begin_frame`, after which the body was appended.
Bytes seal_frame(FrameType type, Bytes frame);

constexpr size_t kSmallBodyBytes = 128;

inline Status malformed(const char* name) {
  return {Code::kCorrupt, std::string("malformed ") + name + " received"};
}

// Returns the complete frame of type `M::kType`. Trusts its caller.
template <typename M, FrameType kType = M::kType>
Bytes encode(const M& message) {
  Bytes frame = begin_frame(kSmallBodyBytes);
  FieldWriter writer(frame);
  writer(message);
  return seal_frame(kType, std::move(frame));
}

// Returns kCorrupt, with `M::kName` in the message, unless the body is well-formed.
template <typename M>
Result<M> decode(ByteView body) {
  FieldReader reader(body);
  M message;
  reader(message);
  if (!reader.is_well_formed()) return malformed(M::kName);
  return message;
}

struct Frame {
  FrameType type = FrameType::kPing;
  ByteView body;  // valid until the reader's next `append`
};

// Splits a stream of bytes into frames.
class FrameReader {
 public:
  explicit FrameReader(uint32_t max_body) : max_body_(max_body) {}

  void set_max_body(uint32_t max_body) { max_body_ = max_body; }
  // Skips the checksums of bodies from now on: the bytes come through a cipher that proves them.
  void trust_bodies() { trusts_bodies_ = true; }
  void append(ByteView bytes);
  // Returns the buffer, for a caller that appends by itself.
  Bytes& buffer_to_append();
  // Returns the next complete frame, or nothing yet. A failure is final: the position in the stream is lost.
  Result<std::optional<Frame>> next();
  // The type of a frame that has arrived in part; known once its header is complete.
  [[nodiscard]] std::optional<FrameType> unfinished() const;
  [[nodiscard]] size_t buffered_bytes() const { return buffer_.capacity(); }

 private:
  Status check_header();

  uint32_t max_body_;
  bool trusts_bodies_ = false;
  Bytes buffer_;
  size_t consumed_ = 0;
  // The frame at `consumed_`, once its header was checked.
  std::optional<FrameType> type_;
  uint32_t length_ = 0;
  uint64_t body_checksum_ = 0;
};

}  // namespace dqlite::raft::net
