#include "raft/net/wire.h"

namespace dqlite::raft::net {

namespace {

constexpr size_t kPeerRecordBytes = 8 * sizeof(uint64_t);
constexpr size_t kStartBytes = 2 * sizeof(uint64_t);
constexpr uint64_t kFeatureLeases = 1;
constexpr uint64_t kFeatureTakesEntriesBack = 2;
constexpr uint64_t kFeaturePartialSnapshots = 4;
constexpr uint64_t kFeatureReplicas = 8;
constexpr uint64_t kFeatureFetchesSnapshots = 16;
constexpr uint64_t kFeatureYieldedVotes = 32;
constexpr uint64_t kFeatureReadmits = 64;
constexpr uint64_t kFeatureFormerEnd = 128;
constexpr uint64_t kFeatureEndpoints = 256;
constexpr uint64_t kFeatureArchive = 512;
constexpr uint64_t kFeatureNoArchive = 1024;
constexpr uint64_t kFeatureCopyReports = 2048;
constexpr uint64_t kFeatureLeaving = 4096;
constexpr uint64_t kFeatureRunReports = 8192;

void peer_record_fields(auto& m, auto& each) {
  each(m.term, m.last, m.committed.entry, m.committed.in, m.promised.term, m.promised.index);
}

Bytes hello_frame(FrameType type, const Hello& hello) {
  Bytes frame = begin_frame(kSmallBodyBytes);
  FieldWriter writer(frame);
  writer(hello);
  const bool has_replica = hello.replica != ReplicaSettings();
  const bool has_level = hello.feature_level != kFirstFeatureLevel || has_replica;
  if (hello.peer_record) {
    peer_record_fields(*hello.peer_record, writer);
    writer(hello.ended_start.value_or(MemberStart()));
    writer.u64((hello.grants_leases ? kFeatureLeases : 0) | (hello.features.readmits ? kFeatureReadmits : 0) |
               (hello.features.takes_partial_snapshots ? kFeaturePartialSnapshots : 0) |
               (hello.features.knows_replicas ? kFeatureReplicas : 0) |
               (hello.features.fetches_snapshots ? kFeatureFetchesSnapshots : 0) |
               (hello.features.takes_yielded_votes ? kFeatureYieldedVotes : 0) |
               (hello.features.takes_endpoints ? kFeatureEndpoints : 0) |
               (hello.features.takes_copy_reports ? kFeatureCopyReports : 0) |
               (hello.features.knows_leaving ? kFeatureLeaving : 0) |
               (hello.features.takes_run_reports ? kFeatureRunReports : 0) |
               (hello.features.has_archive == true ? kFeatureArchive : 0) |
               (hello.features.has_archive == false ? kFeatureNoArchive : 0) |
               (hello.peer_record->knows_former_end ? kFeatureFormerEnd : 0) |
               (hello.peer_record->takes_entries_back ? kFeatureTakesEntriesBack : 0));
    const bool has_release = !hello.release.empty() || has_level;
    if (!hello.url.empty() || has_release) writer(hello.url);
    if (has_release) writer(hello.release);
  }
  if (has_level) writer(hello.feature_level);
  if (has_replica) writer(hello.replica);
  return seal_frame(type, std::move(frame));
}

// Bytes after the known fields are ignored, because a later version may add fields.
Result<Hello> read_hello(ByteView body, const char* name) {
  FieldReader reader(body);
  Hello hello;
  reader(hello);
  if (reader.failed()) return malformed(name);
  if (reader.remaining() >= kPeerRecordBytes) peer_record_fields(hello.peer_record.emplace(), reader);
  MemberStart ended;
  if (reader.remaining() >= kStartBytes) reader(ended);
  if (ended.counter != 0) hello.ended_start = ended;
  if (hello.peer_record && reader.remaining() >= sizeof(uint64_t)) {
    const uint64_t features = reader.u64();
    hello.grants_leases = (features & kFeatureLeases) != 0;
    hello.features.readmits = (features & kFeatureReadmits) != 0;
    hello.features.takes_partial_snapshots = (features & kFeaturePartialSnapshots) != 0;
    hello.features.knows_replicas = (features & kFeatureReplicas) != 0;
    hello.features.fetches_snapshots = (features & kFeatureFetchesSnapshots) != 0;
    hello.features.takes_yielded_votes = (features & kFeatureYieldedVotes) != 0;
    hello.features.takes_endpoints = (features & kFeatureEndpoints) != 0;
    hello.features.takes_copy_reports = (features & kFeatureCopyReports) != 0;
    hello.features.knows_leaving = (features & kFeatureLeaving) != 0;
    hello.features.takes_run_reports = (features & kFeatureRunReports) != 0;
    if ((features & (kFeatureArchive | kFeatureNoArchive)) != 0)
      hello.features.has_archive = (features & kFeatureArchive) != 0;
    hello.peer_record->takes_entries_back = (features & kFeatureTakesEntriesBack) != 0;
    hello.peer_record->knows_former_end = (features & kFeatureFormerEnd) != 0;
    reader(hello.url, hello.release);  // a text that is missing or incomplete stays empty
  }
  if (!reader.failed()) reader.appended(hello.feature_level, kFirstFeatureLevel);
  ReplicaSettings replica;
  reader(replica);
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
  const uint64_t bytes = reader.u64();
  if (reader.failed()) return std::nullopt;
  LagReport report{bytes, reader.u64(), reader.u8() != 0};
  if (reader.failed()) return LagReport{bytes};
  if (reader.remaining() >= sizeof(uint64_t)) report.sent_us = reader.u64();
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
