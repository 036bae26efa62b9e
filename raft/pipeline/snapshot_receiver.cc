#include "raft/pipeline/snapshot_receiver.h"

#include <algorithm>
#include <utility>

#include "codec/checksum.h"
#include "raft/pipeline/snapshot_sender.h"
#include "raft/recovery/marker_files.h"

namespace dqlite::raft {

namespace {

constexpr int kMaxIdleTicks = 1200;  // a minute at the usual tick: the leader has forgotten this stream
constexpr int kAliveTicks = 20;
// Bytes after which the leader is told what is stored. It sends much more than that ahead, so it need not
// hear of every piece.
constexpr uint64_t kToldBytes = 4 * kSnapshotPieceBytes;

// True for a temporary failure, such as a full disk: it left the state as it was.
bool is_untouched(const Status& status) {
  return failure_class(status.code()) == FailureClass::kTemporary;
}

}  // namespace

SnapshotReceiver::SnapshotReceiver(Core& core, net::Network& network, EventLoop& loop, JobQueue& reader,
                                   Applier& applier, StateMachine& state_machine, Disk& disk,
                                   std::shared_ptr<Log> log, std::string directory, Events events)
    : core_(core),
      network_(network),
      loop_(loop),
      reader_(reader),
      applier_(applier),
      state_machine_(state_machine),
      disk_(disk),
      log_(std::move(log)),
      directory_(std::move(directory)),
      events_(std::move(events)) {}

void SnapshotReceiver::handle_chunk(const Message& message) {
  const auto& chunk = std::get<SnapshotChunk>(message.body);
  if (accept(message, chunk)) return;
  // The core waits for the outcome of every last piece.
  if (chunk.done) core_.snapshot_failed();
}

bool SnapshotReceiver::accept(const Message& message, const SnapshotChunk& chunk) {
  if (!stream_ || stream_->id != chunk.stream) {
    if (chunk.offset != 0) {
      acknowledge(message.from, {.stream = chunk.stream});  // asks for the beginning
      return false;
    }
    if (!begin(message, chunk)) {
      acknowledge(message.from, {.stream = chunk.stream, .failed = true});
      return false;
    }
  }
  stream_->idle_ticks = 0;
  const bool is_next = chunk.offset == stream_->taken && !stream_->whole;
  if (is_next && is_sound(chunk)) return take(chunk);

  acknowledge(message.from, {.stream = stream_->id, .next_offset = stream_->stored});
  return false;
}

bool SnapshotReceiver::is_sound(const SnapshotChunk& chunk) const {
  return chunk.data && codec::checksum(*chunk.data) == chunk.data_checksum &&
         chunk.data->size() <= stream_->total - stream_->taken;
}

bool SnapshotReceiver::begin(const Message& message, const SnapshotChunk& chunk) {
  forget_stream();
  Result<Configuration> configuration = decode_configuration(chunk.configuration);
  if (!configuration) return false;
  Stream stream;
  stream.id = chunk.stream;
  stream.from = message.from;
  stream.term = message.term;
  stream.start = {chunk.last, std::move(*configuration), chunk.configuration_index};
  stream.total = chunk.total;
  stream.incoming = std::make_shared<Incoming>();
  stream_ = std::move(stream);
  may_have_leftover_ = true;
  stalled_commit_ = core_.commit_index();
  reader_.post([this, incoming = stream_->incoming, last = chunk.last, total = chunk.total] {
    Result<std::unique_ptr<SnapshotSink>> sink = state_machine_.begin_install(last, total);
    incoming->failure = sink.status();
    if (sink) incoming->sink = std::move(*sink);
  });
  return true;
}

bool SnapshotReceiver::take(const SnapshotChunk& chunk) {
  Stream& stream = *stream_;
  const uint64_t size = chunk.data->size();
  stream.taken += size;
  stream.chain = extend_chain(stream.chain, chunk.data_checksum);
  const bool is_wrong = chunk.done && (stream.taken != stream.total || stream.chain != chunk.total_checksum);
  if (is_wrong) {
    give_up_stream();
    return false;
  }
  stream.whole = chunk.done;
  reader_.post([this, id = stream.id, incoming = stream.incoming, offset = chunk.offset, size,
                data = chunk.data, level = chunk.feature_level] {
    Status& status = incoming->failure;
    if (status && level != kFirstFeatureLevel) status = events_.raise_level(level);
    if (status) status = incoming->sink->write(offset, *data);
    loop_.post([this, id, stored = offset + size, status] { piece_stored(id, stored, status); });
  });
  return true;
}

void SnapshotReceiver::piece_stored(uint64_t id, uint64_t stored, const Status& status) {
  if (!stream_ || stream_->id != id) return;
  if (!status) return fail_stream(status);
  stream_->stored = stored;
  if (stored == stream_->taken || stored >= stream_->told + kToldBytes) {
    stream_->told = stored;
    acknowledge(stream_->from, {.stream = id, .next_offset = stored});
  }
  if (stream_->whole && stored == stream_->total) begin_fetch();
}

void SnapshotReceiver::fail_stream(const Status& cause) {
  trouble_ =
      "cannot receive a snapshot from member " + std::to_string(stream_->from) + ": " + cause.message();
  if (stream_->whole) core_.snapshot_failed();
  give_up_stream();
}

void SnapshotReceiver::begin_fetch() {
  reader_.post([this, id = stream_->id, from = stream_->from, incoming = stream_->incoming] {
    loop_.post([this, id, begun = incoming->sink->begin_fetch(from)] {
      if (!stream_ || stream_->id != id) return;
      if (!begun.is_ok()) return fail_stream(begun);

      stream_->is_fetching = true;
      poll_fetch();
    });
  });
}

void SnapshotReceiver::poll_fetch() {
  stream_->fetch = stream_->incoming->sink->fetch_state();
  const std::optional<Status> outcome = stream_->fetch.outcome;
  if (outcome && outcome->is_ok()) {
    stream_->is_fetching = false;
    return begin_install();
  }

  // The former leader has closed its snapshot, and this node must listen to the next one.
  if (core_.term() != stream_->term) {
    core_.snapshot_failed();
    return give_up_stream();
  }
  if (outcome) return fail_stream(*outcome);
  if (stream_->fetch.held_bytes != 0) trouble_.clear();
}

std::pair<uint64_t, uint64_t> SnapshotReceiver::progress() const {
  if (!stream_) return {};
  return {stream_->stored + stream_->fetch.held_bytes, stream_->total + stream_->fetch.total_bytes};
}

void SnapshotReceiver::give_up_stream() {
  acknowledge(stream_->from, {.stream = stream_->id, .failed = true});
  forget_stream();
}

// Drops the stream. The reader thread destroys the sink, since closing its files may block.
void SnapshotReceiver::forget_stream() {
  if (!stream_) return;
  reader_.post([incoming = std::move(stream_->incoming)] { incoming->sink.reset(); });
  stream_.reset();
}

void SnapshotReceiver::acknowledge(NodeId to, const SnapshotAck& ack) {
  network_.send(Message{core_.self(), to, core_.term(), ack});
}

void SnapshotReceiver::begin_install() {
  reader_.post([this, incoming = stream_->incoming, start = stream_->start] {
    const Status noted = write_install_marker(disk_, directory_, start);
    if (!noted) {
      loop_.post([this, start, noted] { finished(start, noted); });
      return;
    }
    applier_.install(std::move(incoming->sink), start.last,
                     [this, start](const Status& status) { state_installed(start, status); });
  });
}

// Called by the applier. The marker stays until state and log agree again, even if that takes a restart.
void SnapshotReceiver::state_installed(const LogStart& start, const Status& status) {
  reader_.post([this, start, status] {
    if (status) return finish(start);
    Status done = status;
    if (is_untouched(status)) {
      Status removed = remove_install_marker(disk_, directory_);
      if (!removed) done = removed;
    }
    loop_.post([this, start, done] { finished(start, done); });
  });
}

// Starts the log after the installed state, on the reader thread. There is no way back, since the state has
// changed: while the log finds no space for its new beginning, this is tried again and again.
void SnapshotReceiver::finish(const LogStart& start) {
  const Status done = finish_install(disk_, directory_, *log_, start);
  if (done.code() == Code::kFull) {
    loop_.post([this, start] { unfinished_ = start; });
    return;
  }
  const Status outcome = done ? done : Status(Code::kPoisoned, done.message());
  loop_.post([this, start, outcome] { finished(start, outcome); });
}

void SnapshotReceiver::finished(const LogStart& start, const Status& status) {
  if (is_untouched(status)) return fail_stream(status);
  trouble_.clear();
  const Stream stream = std::move(*stream_);
  stream_.reset();
  if (!status) return events_.failed(status.in("installing a snapshot"));
  events_.installed(start);
  acknowledge(stream.from, {.stream = stream.id, .next_offset = stream.total, .installed = true});
}

void SnapshotReceiver::tick_without_stream() {
  if (!may_have_leftover_ || core_.commit_index() <= stalled_commit_) return;

  may_have_leftover_ = false;
  trouble_.clear();
  reader_.post([this] { state_machine_.discard_kept_install(); });
}

void SnapshotReceiver::tick() {
  if (stream_ && stream_->is_fetching) poll_fetch();
  if (!stream_) return tick_without_stream();

  stream_->idle_ticks++;
  if (!stream_->whole) {
    if (stream_->idle_ticks > kMaxIdleTicks) forget_stream();
    return;
  }
  // The core hands out no chunks while it waits for the outcome, so the leader is told from time to time that
  // this node is at work.
  if (stream_->idle_ticks % kAliveTicks != 0) return;
  if (const std::optional<LogStart> start = std::exchange(unfinished_, std::nullopt)) {
    reader_.post([this, start = *start] { finish(start); });
  }
  acknowledge(stream_->from, {.stream = stream_->id, .next_offset = stream_->stored});
}

}  // namespace dqlite::raft
