// The field lists of raft::Message. They stand here because raft/core knows nothing about the network.
#include "raft/net/wire.h"

namespace dqlite::raft {

// The field lists are not in an anonymous namespace, because FieldWriter and FieldReader find them by
// argument-dependent lookup.
void fields(Is<Entry> auto& m, auto& each) {
  each(m.index, m.term, m.kind, m.payload);
}
void fields(Is<std::pair<NodeId, Promise>> auto& m, auto& each) {
  each(m.first, m.second.term, m.second.index);
}

void fields(Is<VoteRequest> auto& m, auto& each) {
  each(m.pre_vote, m.transfer, m.last);
}
void fields(Is<VoteResponse> auto& m, auto& each) {
  each(m.pre_vote, m.granted);
}
void fields(Is<AppendRequest> auto& m, auto& each) {
  each(m.previous, m.commit, m.read_round);  // the entries follow
}
void fields(Is<AppendResponse> auto& m, auto& each) {
  each(m.rejected, m.match, m.hint, m.last, m.read_round, m.cannot_lead);
}
void fields(Is<TimeoutNow> auto& /*m*/, auto& /*each*/) {}
void fields(Is<SnapshotChunk> auto& m, auto& each) {
  // No version sets this flag any more, but the previous release expects its byte.
  bool is_held = false;
  each(m.stream, m.last, m.configuration, m.configuration_index, m.offset, m.total, is_held, m.data,
       m.data_checksum, m.total_checksum, m.done);
  each.appended(m.feature_level, kFirstFeatureLevel);
  each.require(!is_held);
}
void fields(Is<SnapshotAck> auto& m, auto& each) {
  std::vector<uint64_t> held_pieces;  // always empty; the previous release expects the list
  each(m.stream, m.next_offset, m.installed, m.failed, held_pieces);
}
void fields(Is<ReadRequest> auto& m, auto& each) {
  each(m.number);
}
void fields(Is<ReadResponse> auto& m, auto& each) {
  each(m.number, m.index);
}
void fields(Is<VoteConsent> auto& m, auto& each) {
  each(m.pre_vote);
}
void fields(Is<PromiseReport> auto& m, auto& each) {
  each(m.committed.entry, m.committed.in, m.promises);
}
void fields(Is<ReturnedEntries> auto& m, auto& each) {
  each(m.previous);  // the entries follow
}
void fields(Is<LeaderStored> auto& m, auto& each) {
  each(m.index);
}
void fields(Is<LeaseReport> auto& m, auto& each) {
  each(m.boot, m.sequence, m.applied, m.older_silence_us, m.holds, m.awaits_releases, m.needs_reply);
}
void fields(Is<LeaseReply> auto& m, auto& each) {
  each(m.boot, m.sequence, m.verdict, m.index, m.released);
  each.appended(m.confirms_writes, false);
  each.require(m.verdict >= LeaseVerdict::kNoted && m.verdict <= LeaseVerdict::kTooSlow);
}

}  // namespace dqlite::raft

namespace dqlite::raft::net {

namespace {

constexpr size_t kEntryOverhead = 8 + 8 + 1 + 4;

// A body that ends with a list of entries. Their reader has errors of its own.
template <typename M>
concept HasEntries = Is<M, AppendRequest> || Is<M, ReturnedEntries>;

// An entry of an unknown kind is neither skipped nor stored: a node that cannot apply an entry must not
// acknowledge it [B16].
Status read_entries(FieldReader& reader, std::vector<Entry>& entries) {
  const uint32_t count = reader.u32();
  if (reader.failed() || count > reader.remaining() / kEntryOverhead) {
    return {Code::kCorrupt, "malformed append message: the entry count exceeds the message size"};
  }
  entries.resize(count);
  for (Entry& entry : entries) {
    reader(entry);
    if (reader.failed()) return {Code::kCorrupt, "malformed append message: an entry is truncated"};
    if (entry.kind < EntryKind::kNoop || entry.kind > EntryKind::kCommand) {
      return {Code::kUnsupported, formatted("entry {} has unknown kind {}: this node runs an older version "
                                            "than its cluster; upgrade this node",
                                            entry.index, static_cast<int>(entry.kind))};
    }
  }
  return Status::ok();
}

// Reads the alternative of `Body` that has the number `kind`, counted from 1.
template <size_t kIndex = 0>
Status read_body(uint8_t kind, FieldReader& reader, Body& body) {
  if constexpr (kIndex == std::variant_size_v<Body>) {
    return {Code::kUnsupported, "unknown Raft message kind " + std::to_string(kind)};
  } else {
    if (kind != kIndex + 1) return read_body<kIndex + 1>(kind, reader, body);
    using M = std::variant_alternative_t<kIndex, Body>;
    M& fields = body.emplace<M>();
    reader(fields);
    if constexpr (HasEntries<M>) return read_entries(reader, fields.entries);
    return Status::ok();
  }
}

size_t estimated_size(const Message& message) {
  size_t size = kSmallBodyBytes;
  if (const auto* append = std::get_if<AppendRequest>(&message.body)) {
    for (const Entry& entry : append->entries) size += kEntryOverhead + entry.size_bytes();
  } else if (const auto* chunk = std::get_if<SnapshotChunk>(&message.body)) {
    size += chunk->configuration.size() + (chunk->data ? chunk->data->size() : 0);
  }
  return size;
}

}  // namespace

Bytes encode(const Message& message) {
  Bytes frame = begin_frame(estimated_size(message));
  FieldWriter writer(frame);
  writer(message.from, message.to, message.term);
  writer.u8(static_cast<uint8_t>(message.body.index() + 1));
  const auto write_body = [&writer]<typename M>(const M& body) {
    writer(body);
    if constexpr (HasEntries<M>) writer(body.entries);
  };
  std::visit(write_body, message.body);
  return seal_frame(FrameType::kRaft, std::move(frame));
}

Result<Message> decode_message(ByteView bytes) {
  FieldReader reader(bytes);
  Message message;
  reader(message.from, message.to, message.term);
  const uint8_t kind = reader.u8();
  if (reader.failed()) return Status(Code::kCorrupt, "malformed Raft message: the header is truncated");
  DQLITE_TRY(read_body(kind, reader, message.body));
  if (!reader.is_well_formed()) {
    return Status(Code::kCorrupt, "malformed Raft message of kind " + std::to_string(kind));
  }
  // An empty piece is read as null, but the receiver expects data.
  auto* chunk = std::get_if<SnapshotChunk>(&message.body);
  if (chunk != nullptr && !chunk->data) chunk->data = std::make_shared<const Bytes>();
  return message;
}

}  // namespace dqlite::raft::net
