#include "raft/pipeline/snapshot_sender.h"

#include <algorithm>

#include "codec/checksum.h"

namespace dqlite::raft {

namespace {

constexpr uint64_t kWindowBytes = 32 * kSnapshotPieceBytes;
// With one read at a time, the reader thread and the loop would each sleep for every piece.
constexpr size_t kReadsAhead = 4;

size_t piece_of(uint64_t offset) {
  return static_cast<size_t>(offset / kSnapshotPieceBytes);
}

uint64_t begin_of_last_piece(uint64_t total) {
  return total == 0 ? 0 : (total - 1) / kSnapshotPieceBytes * kSnapshotPieceBytes;
}

}  // namespace

uint64_t extend_chain(uint64_t chain, uint64_t piece_checksum) {
  Bytes bytes;
  codec::Writer(bytes).u64(piece_checksum);
  return codec::checksum(bytes, chain);
}

SnapshotSender::SnapshotSender(Core& core, net::Network& network, EventLoop& loop, JobQueue& reader,
                               StateMachine& state_machine, int election_ticks, uint64_t first_stream)
    : core_(core),
      network_(network),
      loop_(loop),
      reader_(reader),
      state_machine_(state_machine),
      election_ticks_(election_ticks),
      next_stream_(first_stream) {}

void SnapshotSender::begin(NodeId peer) {
  for (const auto& [id, stream] : streams_) {
    if (stream.peer == peer) return;
  }
  const uint64_t id = next_stream_++;
  streams_[id].peer = peer;
  streams_[id].term = core_.term();
  reader_.post([this, id, log_start = core_.log_start()] {
    Result<std::unique_ptr<SnapshotSource>> source = state_machine_.open_snapshot(log_start);
    const std::shared_ptr<SnapshotSource> shared = source ? std::move(*source) : nullptr;
    loop_.post([this, id, shared, status = source.status()] { opened(id, shared, status); });
  });
}

// False if this node no longer leads the stream's term. The core may have been told of a newer term in this
// very iteration, whose end brings `cancel_all`. Until then a chunk would claim that this node leads the newer
// term, and its receiver would know of two leaders.
bool SnapshotSender::may_continue(const Stream& stream) const {
  return core_.role() == Role::kLeader && core_.term() == stream.term;
}

void SnapshotSender::opened(uint64_t id, std::shared_ptr<SnapshotSource> source, const Status& status) {
  const auto found = streams_.find(id);
  if (found == streams_.end()) return;
  if (!status || core_.was_removed(found->second.peer)) return finish(found, false);
  Stream& stream = found->second;
  stream.source = std::move(source);
  if (!may_continue(stream)) return;
  Result<LogStart> start = core_.log_start_at(stream.source->last().index);
  if (!start) return finish(found, false);
  stream.start = std::move(*start);
  stream.configuration = encode(stream.start.configuration);
  stream.total = stream.source->size_bytes();
  pump(id, stream);
}

// Reads the next pieces as far as the window has space for them. Reads for an offset that the receiver has left
// end first.
void SnapshotSender::pump(uint64_t id, Stream& stream) {
  if (!stream.source || (!stream.reading.empty() && stream.reading.front() != stream.next)) return;
  const uint64_t end = std::min(std::max<uint64_t>(stream.total, 1), stream.acknowledged + kWindowBytes);
  while (stream.reading.size() < kReadsAhead) {
    const uint64_t offset = stream.next + stream.reading.size() * kSnapshotPieceBytes;
    if (offset >= end) return;
    read_piece(id, stream, offset);
  }
}

void SnapshotSender::read_piece(uint64_t id, Stream& stream, uint64_t offset) {
  stream.reading.push_back(offset);
  const size_t size = static_cast<size_t>(std::min<uint64_t>(kSnapshotPieceBytes, stream.total - offset));
  reader_.post([this, id, offset, size, source = stream.source] {
    auto piece = std::make_shared<Result<Bytes>>(source->read(offset, size));
    if (*piece && (*piece)->size() != size)
      *piece = Status(Code::kIo, "the snapshot is shorter than its declared size");
    const uint64_t checksum = *piece ? codec::checksum(**piece) : 0;
    loop_.post([this, id, offset, piece, checksum] { piece_read(id, offset, std::move(*piece), checksum); });
  });
}

void SnapshotSender::piece_read(uint64_t id, uint64_t offset, Result<Bytes> piece, uint64_t checksum) {
  const auto found = streams_.find(id);
  if (found == streams_.end()) return;
  Stream& stream = found->second;
  stream.reading.pop_front();
  if (!may_continue(stream)) return;
  if (!piece) return finish(found, false);
  if (offset != stream.next) return pump(id, stream);  // the receiver asked for another one
  // An empty stream has one piece, after which `next` is 1.
  stream.next = stream.total == 0 ? 1 : offset + piece->size();
  pump(id, stream);
  send_piece(id, stream, offset, std::move(*piece), checksum);
}

void SnapshotSender::send_piece(uint64_t id, Stream& stream, uint64_t offset, Bytes piece,
                                uint64_t checksum) {
  const size_t number = piece_of(offset);
  if (number == stream.chain.size()) {
    stream.chain.push_back(extend_chain(number == 0 ? 0 : stream.chain.back(), checksum));
  }
  SnapshotChunk chunk;
  chunk.stream = id;
  chunk.last = stream.start.last;
  chunk.configuration = stream.configuration;
  chunk.configuration_index = stream.start.configuration_index;
  chunk.feature_level = core_.committed_configuration().feature_level;
  chunk.offset = offset;
  chunk.total = stream.total;
  chunk.data_checksum = checksum;
  chunk.done = offset + piece.size() == stream.total;
  if (chunk.done) chunk.total_checksum = stream.chain[number];
  chunk.data = std::make_shared<const Bytes>(std::move(piece));
  network_.send(Message{core_.self(), stream.peer, core_.term(), std::move(chunk)});
}

// False for an offset at which a receiver cannot stand: it stores whole pieces that were sent. Behind any
// other offset it would get pieces that are not the chain's, or miss some that the chain needs.
bool SnapshotSender::may_have_stored(const Stream& stream, uint64_t offset) {
  if (offset > stream.total || offset > stream.chain.size() * kSnapshotPieceBytes) return false;
  return offset == stream.total || offset % kSnapshotPieceBytes == 0;
}

void SnapshotSender::handle_ack(const Message& message) {
  const auto& ack = std::get<SnapshotAck>(message.body);
  const auto found = streams_.find(ack.stream);
  if (found == streams_.end() || found->second.peer != message.from) return;
  Stream& stream = found->second;
  stream.ticks_without_word = 0;
  if (ack.installed || ack.failed) return finish(found, ack.installed);
  if (!may_have_stored(stream, ack.next_offset)) return pump(ack.stream, stream);
  if (ack.next_offset > stream.acknowledged) {
    stream.acknowledged = ack.next_offset;
    stream.next = std::max(stream.next, stream.acknowledged);
    stream.ticks_without_progress = 0;
  } else if (ack.next_offset < stream.acknowledged) {
    // The receiver was restarted, and has less than it reported before.
    stream.acknowledged = ack.next_offset;
    stream.next = ack.next_offset;
  }
  pump(ack.stream, stream);
}

void SnapshotSender::tick() {
  for (auto each = streams_.begin(); each != streams_.end();) {
    const auto current = each++;
    Stream& stream = current->second;
    if (!stream.source) continue;
    if (++stream.ticks_without_word > 10 * election_ticks_) {
      finish(current, false);
      continue;
    }
    if (++stream.ticks_without_progress < election_ticks_) continue;
    stream.ticks_without_progress = 0;
    // The last piece is sent again if everything is stored and the receiver is silent: it asks whether the
    // snapshot is installed.
    stream.next =
        stream.acknowledged < stream.total ? stream.acknowledged : begin_of_last_piece(stream.total);
    pump(current->first, stream);
  }
  for (auto& [peer, linger] : lingering_) linger.ticks_left--;
  std::erase_if(lingering_, [](const auto& item) { return item.second.ticks_left <= 0; });
}

void SnapshotSender::finish(Streams::iterator found, bool ok) {
  const NodeId peer = found->second.peer;
  const EntryId last = found->second.start.last;
  reader_.post([source = std::move(found->second.source)]() mutable { source.reset(); });
  streams_.erase(found);
  if (ok) lingering_[peer] = {last.index, 10 * election_ticks_};
  core_.snapshot_sent(peer, last, ok);
}

void SnapshotSender::cancel_all() {
  for (auto& [id, stream] : streams_) {
    reader_.post([source = std::move(stream.source)]() mutable { source.reset(); });
  }
  streams_.clear();
  lingering_.clear();
}

std::optional<Index> SnapshotSender::pinned() const {
  std::optional<Index> lowest;
  const auto pin = [&](Index index) { lowest = std::min(lowest.value_or(index), index); };
  for (const auto& [id, stream] : streams_) pin(stream.start.last.index);  // 0 while it is being opened
  for (const auto& [peer, linger] : lingering_) pin(linger.index);
  return lowest;
}

}  // namespace dqlite::raft
