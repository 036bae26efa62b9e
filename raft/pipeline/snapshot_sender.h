// Sends snapshots to members that lag behind this leader's log.
//
// A stream is cut into pieces of 64 KiB: small ones, since a COMMIT waits while the loop sends one. At most 2
// MiB are under way. The receiver reports how far it has stored, and after a loss the stream continues from
// there.
//
// The stream only describes the state. The receiver's state machine fetches the content while the stream stays open.
// Each piece carries its checksum, and the last piece also the chain over all of them:
//   chain(0) = 0
//   chain(n) = checksum(checksum of piece n, seed chain(n-1))
//
// While a stream makes progress, and for a while after it, the log after the snapshot is pinned, so that the
// receiver can continue from there. A receiver that is silent for ten election time-outs is given up, and with
// it the pin. Loop thread; the reader thread reads.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>

#include "raft/loop/event_loop.h"
#include "raft/loop/job_queue.h"
#include "raft/net/network.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

constexpr size_t kSnapshotPieceBytes = 64 << 10;

// Chain over the checksums of all pieces up to this one.
uint64_t extend_chain(uint64_t chain, uint64_t piece_checksum);

class SnapshotSender {
 public:
  SnapshotSender(Core& core, net::Network& network, EventLoop& loop, JobQueue& reader,
                 StateMachine& state_machine, int election_ticks, uint64_t first_stream);

  void begin(NodeId peer);
  void handle_ack(const Message& message);
  void tick();
  // Called when leadership is lost.
  void cancel_all();
  // Entry after which the log is still needed; nothing: no member needs it.
  [[nodiscard]] std::optional<Index> pinned() const;

 private:
  struct Stream {
    NodeId peer = 0;
    Term term = 0;                           // in which this node leads while it sends
    std::shared_ptr<SnapshotSource> source;  // null while it is being opened
    LogStart start;
    Bytes configuration;
    uint64_t total = 0;
    uint64_t acknowledged = 0;
    uint64_t next = 0;                  // offset of the next piece to send
    std::vector<uint64_t> chain = {};   // one value for each piece that was read
    std::deque<uint64_t> reading = {};  // offsets of the pieces that the reader thread was asked for
    int ticks_without_progress = 0;
    int ticks_without_word = 0;
  };
  struct Linger {
    Index index = 0;
    int ticks_left = 0;
  };
  using Streams = std::map<uint64_t, Stream>;

  [[nodiscard]] bool may_continue(const Stream& stream) const;
  [[nodiscard]] static bool may_have_stored(const Stream& stream, uint64_t offset);
  void opened(uint64_t id, std::shared_ptr<SnapshotSource> source, const Status& status);
  void pump(uint64_t id, Stream& stream);
  void read_piece(uint64_t id, Stream& stream, uint64_t offset);
  void piece_read(uint64_t id, uint64_t offset, Result<Bytes> piece, uint64_t checksum);
  void send_piece(uint64_t id, Stream& stream, uint64_t offset, Bytes piece, uint64_t checksum);
  void finish(Streams::iterator found, bool ok);

  Core& core_;
  net::Network& network_;
  EventLoop& loop_;
  JobQueue& reader_;
  StateMachine& state_machine_;
  const int election_ticks_;
  uint64_t next_stream_;
  Streams streams_;
  std::map<NodeId, Linger> lingering_;
};

}  // namespace dqlite::raft
