#include "tests/sim/sim_state_machine.h"

#include <algorithm>

namespace dqlite::raft::sim {

namespace {

Bytes encode_state(const AppliedState& state, size_t least_bytes) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u64(state.last.index);
  writer.u64(state.last.term);
  writer.u64(state.hash);
  writer.u64(state.content);
  writer.u64(state.updated_by);
  writer.u32(static_cast<uint32_t>(state.streams.size()));
  for (const auto& [stream, newest] : state.streams) {
    writer.u64(stream);
    writer.u64(newest.index);
    writer.u64(newest.term);
  }
  writer.u32(state.feature_level);
  writer.u32(static_cast<uint32_t>(state.ended.size()));
  for (const uint64_t stream : state.ended) writer.u64(stream);
  writer.u32(static_cast<uint32_t>(state.recreated.size()));
  for (const auto& [name, stream] : state.recreated) {
    writer.u64(name);
    writer.u64(stream);
  }
  if (bytes.size() < least_bytes) bytes.resize(least_bytes, static_cast<uint8_t>(state.last.index));
  return bytes;
}

AppliedState decode_state(ByteView bytes) {
  codec::Reader reader(bytes);
  AppliedState state;
  state.last.index = reader.u64();
  state.last.term = reader.u64();
  state.hash = reader.u64();
  state.content = reader.u64();
  state.updated_by = reader.u64();
  for (uint32_t left = reader.u32(); left > 0; left--) {
    EntryId& newest = state.streams[reader.u64()];
    newest.index = reader.u64();
    newest.term = reader.u64();
  }
  state.feature_level = reader.u32();
  for (uint32_t left = reader.u32(); left > 0; left--) state.ended.insert(reader.u64());
  for (uint32_t left = reader.u32(); left > 0; left--) {
    const uint64_t name = reader.u64();
    state.recreated[name] = reader.u64();
  }
  return state;
}

}  // namespace

class SimStateMachine::Source final : public SnapshotSource {
 public:
  Source(EntryId last, Bytes bytes) : last_(last), bytes_(std::move(bytes)) {}
  [[nodiscard]] EntryId last() const override { return last_; }
  [[nodiscard]] uint64_t size_bytes() const override { return bytes_.size(); }
  Result<Bytes> read(uint64_t offset, size_t size) override {
    const auto begin = bytes_.begin() + static_cast<ptrdiff_t>(std::min<size_t>(offset, bytes_.size()));
    const auto left = static_cast<size_t>(bytes_.end() - begin);
    return Bytes(begin, begin + static_cast<ptrdiff_t>(std::min(size, left)));
  }

 private:
  const EntryId last_;
  const Bytes bytes_;
};

class SimStateMachine::Sink final : public SnapshotSink {
 public:
  Sink(SimStateMachine& state_machine, EntryId last, uint64_t size)
      : state_machine_(state_machine), last_(last), size_(size) {}

  Status write(uint64_t offset, ByteView bytes) override {
    if (offset != stream_.size()) state_machine_.checker_.fail("a piece of a snapshot is out of order");
    stream_.insert(stream_.end(), bytes.begin(), bytes.end());
    return Status::ok();
  }

  // With faults, a fetch may last for several election timeouts, and may fail.
  Status begin_fetch(NodeId /*sender*/) override {
    constexpr uint64_t kMaxFetchTicks = 60;
    polls_left_ = last_.index % 3;
    if (state_machine_.full_installs_ == 0) return Status::ok();

    polls_left_ = state_machine_.random_.below(kMaxFetchTicks);
    if (state_machine_.random_.below(1000) < state_machine_.full_installs_)
      outcome_ = {Code::kTimeout, "the fetch has failed: injected fault"};
    return Status::ok();
  }
  [[nodiscard]] SnapshotFetchState fetch_state() const override {
    has_fetched_ = polls_left_ == 0 && outcome_.is_ok();
    if (polls_left_ == 0) return {.outcome = outcome_};

    polls_left_--;
    return {.outcome = std::nullopt};
  }

  Status install() override {
    if (!has_fetched_) state_machine_.checker_.fail("a snapshot was installed before it was fetched");
    if (state_machine_.random_.below(1000) < state_machine_.full_installs_)
      return {Code::kFull, "no space for a snapshot: injected fault"};
    const AppliedState state = decode_state(stream_);
    if (stream_.size() != size_ || state.last != last_)
      state_machine_.checker_.fail("a snapshot was installed that is not whole");
    if (state.hash != state_machine_.checker_.state_hash(last_.index))
      state_machine_.checker_.fail("state-machine equality: a snapshot at " + text(last_) +
                                   " holds another state");
    if (state.last.index < state_machine_.state_.last.index) {
      if (state_machine_.is_replayed_) return Status::ok();
      state_machine_.checker_.fail("a snapshot took the state machine back to " + text(state.last));
    }
    state_machine_.store(state);
    state_machine_.state_ = state;
    state_machine_.members_ = {};
    state_machine_.events_.installed();
    return Status::ok();
  }

 private:
  SimStateMachine& state_machine_;
  const EntryId last_;
  const uint64_t size_;
  Bytes stream_;
  Status outcome_;
  mutable uint64_t polls_left_ = 0;
  mutable bool has_fetched_ = false;
};

Status SimStateMachine::apply(const Entry& entry, std::optional<ProposalId> own) {
  // A damaged log is replayed from its start, whatever the state machine holds already [A5].
  if (entry.index <= state_.last.index && is_replayed_) return Status::ok();
  if (entry.index != state_.last.index + 1) checker_.fail("an entry was left out or applied twice");
  state_.last = entry.id();
  state_.hash = mix(mix(state_.hash, entry.term), hash_of(entry));
  const Write write = entry.kind == EntryKind::kCommand ? decode_write(entry.payload) : Write{};
  if (entry.kind == EntryKind::kConfiguration) {
    configure(entry);
  } else if (write.kind == Write::Kind::kCreate) {
    create(entry.id(), write.stream);
  } else if (write.kind == Write::Kind::kDrop) {
    drop(entry.id(), write.stream);
  } else if (write.stream == kLeasedStream) {
    update(entry.id(), write);
  } else if (write.stream != 0) {
    if (state_.ended.contains(write.stream))
      checker_.fail("entry " + text(entry.id()) + " follows the end of its stream");
    if (state_.streams[write.stream] != write.base)
      checker_.fail("compare and append [A1]: entry " + text(entry.id()) + " depends on " + text(write.base) +
                    ", the newest of its stream is " + text(state_.streams[write.stream]));
    state_.streams[write.stream] = entry.id();
  }
  events_.applied(entry, own.value_or(0));
  if (own) {
    if (*own != write.id) checker_.fail("a proposal was told another's outcome");
    events_.own(*own, entry.index);
  }
  return Status::ok();
}

void SimStateMachine::configure(const Entry& entry) {
  const Result<Configuration> configuration = decode_configuration(*entry.payload);
  if (!configuration) return checker_.fail(configuration.status().message());
  check_second_voter(entry.id(), *configuration);
  members_ = *configuration;

  if (configuration->feature_level < state_.feature_level)
    checker_.fail("entry " + text(entry.id()) + " lowers the feature level");
  state_.feature_level = configuration->feature_level;
  if (state_.feature_level == kFirstFeatureLevel) return;
  for (const Member& member : configuration->members) {
    if (checker_.highest_supported(member.instance) < state_.feature_level)
      checker_.fail(text(member) + " does not support the feature level of entry " + text(entry.id()));
  }
}

void SimStateMachine::check_second_voter(EntryId entry, const Configuration& next) {
  if (members_.voter_count() != 2 || checker_.allows_one_voter()) return;

  for (const Member& member : next.members) {
    const bool is_demoted = members_.is_voter(member.id) && member.role != MemberRole::kVoter;
    if (is_demoted && !member.pinned && !members_.find(member.id)->promote)
      checker_.fail("entry " + text(entry) + " takes the vote from one of two voters");
  }
}

void SimStateMachine::create(EntryId entry, uint64_t name) {
  if (name == kTenantName && state_.feature_level < kFeatureLevelSubdirectories)
    checker_.fail("entry " + text(entry) + " names a subdirectory below the feature level for that");
  if (!state_.ended.contains(stream_of(name))) return;  // an earlier entry has created it
  state_.recreated[name] = entry.index;
  state_.streams[entry.index] = entry;
}

void SimStateMachine::drop(EntryId entry, uint64_t stream) {
  if (state_.feature_level < kFeatureLevelEndedStreams)
    checker_.fail("entry " + text(entry) + " ends a stream below the feature level for that");
  state_.ended.insert(stream);
  state_.streams.erase(stream);
}

uint64_t SimStateMachine::stream_of(uint64_t name) const {
  const auto found = state_.recreated.find(name);
  return found == state_.recreated.end() ? name : found->second;
}

void SimStateMachine::update(EntryId entry, const Write& write) {
  if (state_.updated_by != write.follows)
    checker_.fail("compare and append [A1]: entry " + text(entry) + " depends on write " +
                  std::to_string(write.follows) + ", the newest is " + std::to_string(state_.updated_by));
  if (state_.content != write.update.before)
    checker_.fail("entry " + text(entry) + " is applied to a content that its transaction did not read");
  state_.streams[kLeasedStream] = entry;
  state_.content = write.update.after;
  state_.updated_by = write.id;
}

void SimStateMachine::lead(Term term) {
  leads_ = term;
  events_.leadership_changed();
}

Result<std::unique_ptr<SnapshotSource>> SimStateMachine::open_snapshot(EntryId) {
  return std::unique_ptr<SnapshotSource>(
      std::make_unique<Source>(storage_.checkpoint.last, encode_state(storage_.checkpoint, snapshot_bytes_)));
}

Result<std::unique_ptr<SnapshotSink>> SimStateMachine::begin_install(EntryId last, uint64_t size_bytes) {
  return std::unique_ptr<SnapshotSink>(std::make_unique<Sink>(*this, last, size_bytes));
}

EntryId SimStateMachine::newest(uint64_t stream) const {
  const auto found = state_.streams.find(stream);
  return found == state_.streams.end() ? EntryId() : found->second;
}

EntryId SimStateMachine::shown(uint64_t stream) const {
  const auto file = storage_.newer_files.find(stream);
  if (file != storage_.newer_files.end() && file->second.index > state_.last.index) return file->second;
  return newest(stream);
}

EntryId SimStateMachine::newest_held() {
  EntryId held = storage_.checkpoint.last;
  for (const auto& [stream, entry] : storage_.newer_files) {
    if (entry.index > held.index) held = entry;
  }
  return held;
}

void SimStateMachine::update_file(uint64_t stream) {
  const EntryId entry = shown(stream);
  if (entry.index > storage_.checkpoint.last.index) storage_.newer_files[stream] = entry;
}

bool SimStateMachine::checkpoint(uint64_t blocked) {
  for (const auto& [stream, entry] : state_.streams) {
    if (stream != blocked) update_file(stream);
  }

  const bool is_held_back = newest(blocked).index > storage_.checkpoint.last.index;
  if (is_held_back || storage_.checkpoint.last == state_.last) return false;
  store(state_);
  return true;
}

void SimStateMachine::store(const AppliedState& state) {
  storage_.checkpoint = state;
  std::erase_if(storage_.newer_files,
                [&](const auto& file) { return file.second.index <= state.last.index; });
}

}  // namespace dqlite::raft::sim
