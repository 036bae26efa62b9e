#include "raft/net/wire.h"

namespace dqlite::raft::net {

namespace {

constexpr size_t kPeerRecordBytes = 8 * sizeof(uint64_t);

// The feature bits of a member's hello.
constexpr uint64_t kFeatureFormerEnd = 128;  // PeerRecord::knows_former_end
constexpr uint64_t kFeatureArchive = 512;
constexpr uint64_t kFeatureNoArchive = 1024;
// Parts of the protocol that every accepted member has. They are never read here, but 0.37.0 reads locally beside a member
// without the last bit, which stands for read leases.
constexpr uint64_t kCommonFeatures = 1 | 2 | 4 | 8 | 16 | 32 | 64 | 256 | 2048 | 4096 | 8192 | 16384;

void peer_record_fields(auto& m, auto& each) {
  each(m.term, m.last, m.committed.entry, m.committed.in, m.promised.term, m.promised.index);
}

Bytes hello_frame(FrameType type, const Hello& hello) {
  Bytes frame = begin_frame(kSmallBodyBytes);
  FieldWriter writer(frame);
  writer(hello);

  if (hello.peer_record) {
    uint64_t features = kCommonFeatures | (hello.has_archive ? kFeatureArchive : kFeatureNoArchive);
    if (hello.peer_record->knows_former_end) features |= kFeatureFormerEnd;

    peer_record_fields(*hello.peer_record, writer);
    writer(hello.ended_start.value_or(MemberStart()), features, hello.url, hello.release);
  }

  writer(hello.feature_level);
  if (hello.replica != ReplicaSettings()) writer(hello.replica);
  return seal_frame(type, std::move(frame));
}

// Bytes after the known fields are ignored, because a later version may add fields. Missing fields are read as zeros,
// so that the hello of an older version gets the refusal of raft/net/peer_version.h, which names the remedy.
Result<Hello> read_hello(ByteView body, const char* name) {
  FieldReader reader(body);
  Hello hello;
  reader(hello);
  if (reader.failed()) return malformed(name);

  if (reader.remaining() >= kPeerRecordBytes) {
    MemberStart ended;
    uint64_t features = 0;
    peer_record_fields(hello.peer_record.emplace(), reader);
    reader(ended, features, hello.url, hello.release);

    if (ended.counter != 0) hello.ended_start = ended;
    hello.has_archive = (features & kFeatureArchive) != 0;
    hello.peer_record->knows_former_end = (features & kFeatureFormerEnd) != 0;
  }

  ReplicaSettings replica;
  reader(hello.feature_level, replica);
  if (!reader.failed()) hello.replica = replica;
  return hello;
}

}  // namespace

Bytes encode(const Hello& hello) {
  return hello_frame(FrameType::kHello, hello);
}

Bytes encode(const HelloAck& ack) {
  return hello_frame(FrameType::kHelloAck, ack.hello);
}

Bytes encode_empty(FrameType type) {
  return seal_frame(type, begin_frame(0));
}

Result<Hello> decode_hello(ByteView body) {
  return read_hello(body, "handshake");
}

Result<HelloAck> decode_hello_ack(ByteView body) {
  DQLITE_TRY_VALUE(Hello hello, read_hello(body, "handshake response"));
  return HelloAck{std::move(hello)};
}

std::optional<LagReport> decode_lag_report(ByteView body) {
  FieldReader reader(body);
  LagReport report;
  reader(report);
  if (reader.failed()) return std::nullopt;

  if (reader.remaining() != 0) reader(report.troubled);
  if (reader.failed()) report.troubled.clear();
  return report;
}

// Bytes after the known fields are ignored, because a later version may add fields.
std::optional<LagReply> decode_lag_reply(ByteView body) {
  FieldReader reader(body);
  LagReply reply;
  reader(reply);
  return reader.failed() ? std::nullopt : std::optional(reply);
}

}  // namespace dqlite::raft::net
