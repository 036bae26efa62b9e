// Receives a snapshot from the leader, installs it, and starts the log after it.
//
// The reader thread stores the pieces in their order. The leader is told the stored offset every 256 KiB, and
// when no piece waits; after a loss it sends again from there. A restart or a change of leader may cut a
// stream off. The next stream then begins anew, but the state machine keeps what it has fetched, until the log makes a
// snapshot unnecessary.
//
// When all pieces are there and the checksums are right:
//   1. The core takes no appends and does not campaign until it is told of the outcome. The core hands out the
//      last piece only when no entry is on its way to the disk. The state machine then fetches what the stream
//      only describes; a new term cancels that.
//   2. The reader writes the install marker, with the log start that belongs to the snapshot
//      (raft/recovery/marker_files.h).
//   3. The applier installs the snapshot in the state machine, durably.
//   4. The reader resets the log after it and removes the marker.
//   5. The core is told, and then the leader.
// A crash between 3 and 4 leaves a state that is ahead of its log; the next start finds the marker and does
// step 4. Loop thread, except for the jobs that it posts.
#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "raft/loop/event_loop.h"
#include "raft/loop/job_queue.h"
#include "raft/net/network.h"
#include "raft/pipeline/applier.h"
#include "raft/pipeline/log_writer.h"
#include "raft/state_machine.h"

namespace dqlite::raft {

class SnapshotReceiver {
 public:
  struct Events {
    // Called after step 4.
    std::function<void(const LogStart&)> installed;
    // Called if the node cannot continue.
    std::function<void(const Status&)> failed;
    // Called on the reader thread, before the marker is written.
    RaiseDirectoryLevel raise_level{};
  };

  SnapshotReceiver(Core& core, net::Network& network, EventLoop& loop, JobQueue& reader, Applier& applier,
                   StateMachine& state_machine, Disk& disk, std::shared_ptr<Log> log, std::string directory,
                   Events events);

  SnapshotReceiver(const SnapshotReceiver&) = delete;
  SnapshotReceiver& operator=(const SnapshotReceiver&) = delete;

  void handle_chunk(const Message& message);
  void tick();
  [[nodiscard]] bool is_receiving() const { return stream_.has_value(); }

  // Stored bytes and size of the snapshot that is arriving; zeros if none is.
  [[nodiscard]] std::pair<uint64_t, uint64_t> progress() const;
  // Returns why the last snapshot failed, as long as the node still needs one. Otherwise the text is empty.
  [[nodiscard]] const std::string& trouble() const { return trouble_; }

 private:
  // Created and used by jobs on the reader thread, then handed to the applier.
  struct Incoming {
    std::shared_ptr<SnapshotSink> sink;
    Status failure;
  };
  struct Stream {
    uint64_t id = 0;
    NodeId from = 0;
    Term term = 0;
    LogStart start;
    uint64_t total = 0;
    uint64_t taken = 0;  // handed to the reader
    uint64_t stored = 0;
    uint64_t told = 0;  // how much of `stored` the leader knows
    uint64_t chain = 0;
    bool whole = false;  // the last piece was taken: the core waits for the outcome
    bool is_fetching = false;
    SnapshotFetchState fetch;
    int idle_ticks = 0;
    std::shared_ptr<Incoming> incoming;
  };

  // True if the chunk is the next piece of the stream, and was taken.
  bool accept(const Message& message, const SnapshotChunk& chunk);
  [[nodiscard]] bool is_sound(const SnapshotChunk& chunk) const;
  bool begin(const Message& message, const SnapshotChunk& chunk);
  bool take(const SnapshotChunk& chunk);
  void piece_stored(uint64_t id, uint64_t stored, const Status& status);
  void forget_stream();
  void give_up_stream();
  void acknowledge(NodeId to, const SnapshotAck& ack);
  void fail_stream(const Status& cause);
  void begin_fetch();
  void poll_fetch();
  void tick_without_stream();
  void begin_install();
  void state_installed(const LogStart& start, const Status& status);
  void finish(const LogStart& start);
  void finished(const LogStart& start, const Status& status);

  Core& core_;
  net::Network& network_;
  EventLoop& loop_;
  JobQueue& reader_;
  Applier& applier_;
  StateMachine& state_machine_;
  Disk& disk_;
  const std::shared_ptr<Log> log_;
  const std::string directory_;
  const Events events_;
  std::optional<Stream> stream_;
  std::optional<LogStart> unfinished_;  // of an installed state, while the log has no space
  bool may_have_leftover_ = true;       // true if an earlier stream or start may have left files
  // The commit index when the last stream began, or at the start. A higher one shows that the log continues.
  Index stalled_commit_ = core_.commit_index();
  std::string trouble_;
};

}  // namespace dqlite::raft
