#include "tests/raft/node/fake_state_machine.h"

#include <algorithm>
#include <new>

#include "codec/base/threads/mutex.h"

namespace dqlite::raft {

namespace {

class FakeSource final : public SnapshotSource {
 public:
  FakeSource(EntryId last, Bytes bytes) : last_(last), bytes_(std::move(bytes)) {}
  [[nodiscard]] EntryId last() const override { return last_; }
  [[nodiscard]] uint64_t size_bytes() const override { return bytes_.size(); }
  Result<Bytes> read(uint64_t offset, size_t size) override {
    const size_t begin = std::min<size_t>(offset, bytes_.size());
    const size_t end = std::min(begin + size, bytes_.size());
    return Bytes(bytes_.begin() + static_cast<ptrdiff_t>(begin),
                 bytes_.begin() + static_cast<ptrdiff_t>(end));
  }

 private:
  EntryId last_;
  Bytes bytes_;
};

class FakeSink final : public SnapshotSink {
 public:
  explicit FakeSink(FakeStateMachine& state_machine) : state_machine_(state_machine) {}
  Status write(uint64_t offset, ByteView bytes) override {
    state_machine_.write_incoming(offset, bytes);
    return Status::ok();
  }
  [[nodiscard]] SnapshotFetchState fetch_state() const override { return state_machine_.fetch; }
  Status install() override {
    state_machine_.install();
    return Status::ok();
  }

 private:
  FakeStateMachine& state_machine_;
};

std::string text_of(const Entry& entry) {
  return entry.payload ? std::string(entry.payload->begin(), entry.payload->end()) : std::string();
}

}  // namespace

Bytes encode(const Checkpoint& checkpoint) {
  Bytes bytes;
  codec::Writer writer(bytes);
  writer.u64(checkpoint.last.index);
  writer.u64(checkpoint.last.term);
  writer.u32(static_cast<uint32_t>(checkpoint.commands.size()));
  for (const std::string& command : checkpoint.commands) writer.text(command);
  return bytes;
}

Checkpoint decode_checkpoint(ByteView bytes) {
  codec::Reader reader(bytes);
  Checkpoint checkpoint;
  checkpoint.last.index = reader.u64();
  checkpoint.last.term = reader.u64();
  checkpoint.commands.resize(reader.u32());
  for (std::string& command : checkpoint.commands) command = reader.text();
  return checkpoint;
}

Status FakeStateMachine::apply(const Entry& entry, std::optional<ProposalId> own) {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return !gate_closed_; });
  if (!failure_) return failure_;
  if (throws_) throw std::bad_alloc();
  if (entry.index <= held_.index) return Status::ok();
  if (entry.index != applied_.index + 1) return {Code::kCorrupt, "an entry was left out or came twice"};
  applied_ = entry.id();
  if (entry.kind == EntryKind::kCommand) {
    commands_.push_back(text_of(entry));
    note("applied " + text_of(entry));
    if (own) note("own " + std::to_string(*own));
  }
  changed_.notify_all();
  return Status::ok();
}

void FakeStateMachine::leadership_gained(Term term) {
  std::lock_guard lock(mutex_);
  note("gained " + std::to_string(term));
}

void FakeStateMachine::leadership_lost() {
  std::lock_guard lock(mutex_);
  note("lost");
}

void FakeStateMachine::proposal_dropped(ProposalId id, const Status& reason) {
  std::lock_guard lock(mutex_);
  dropped_.emplace_back(id, reason);
  note("dropped " + std::to_string(id));
}

void FakeStateMachine::poisoned(const Status&) {
  std::lock_guard lock(mutex_);
  note("poisoned");
}

EntryId FakeStateMachine::durable_point() {
  std::lock_guard lock(mutex_);
  return file_.last;
}

Result<std::unique_ptr<SnapshotSource>> FakeStateMachine::open_snapshot(EntryId) {
  std::lock_guard lock(mutex_);
  return std::unique_ptr<SnapshotSource>(std::make_unique<FakeSource>(file_.last, encode(file_)));
}

Result<std::unique_ptr<SnapshotSink>> FakeStateMachine::begin_install(EntryId, uint64_t) {
  return std::unique_ptr<SnapshotSink>(std::make_unique<FakeSink>(*this));
}

void FakeStateMachine::checkpoint() {
  std::lock_guard lock(mutex_);
  file_.last = applied_;
  file_.commands = commands_;
}

void FakeStateMachine::install() {
  std::lock_guard lock(mutex_);
  Checkpoint state = decode_checkpoint(file_.incoming);
  if (state.last.index <= held_.index) return note("kept newer");
  file_ = std::move(state);
  commands_ = file_.commands;
  applied_ = file_.last;
  note("installed");
}

void FakeStateMachine::inquire(Bytes question, std::function<void(Result<Bytes>)> answer) {
  const std::string text(question.begin(), question.end());
  if (text == "throw") throw std::bad_alloc();
  const auto give = [text, answer = std::move(answer)] {
    if (text == "refuse") return answer(Status(Code::kRefused, "no answer to that"));
    const std::string answered = "answer to " + text;
    answer(Bytes(answered.begin(), answered.end()));
  };
  {
    std::lock_guard lock(mutex_);
    if (holds_inquiries_) return held_inquiries_.push_back(give);
  }
  give();
}

void FakeStateMachine::hold_inquiries() {
  std::lock_guard lock(mutex_);
  holds_inquiries_ = true;
}

void FakeStateMachine::answer_inquiries() {
  std::vector<std::function<void()>> held;
  {
    std::lock_guard lock(mutex_);
    holds_inquiries_ = false;
    held.swap(held_inquiries_);
  }
  for (const auto& give : held) give();
}

size_t FakeStateMachine::held_inquiries() const {
  std::lock_guard lock(mutex_);
  return held_inquiries_.size();
}

void FakeStateMachine::discard_kept_install() {
  std::lock_guard lock(mutex_);
  file_.incoming.clear();
}

void FakeStateMachine::write_incoming(uint64_t offset, ByteView bytes) {
  std::unique_lock lock(mutex_);
  if (offset >= hold_incoming_at_) {
    incoming_held_ = true;
    changed_.notify_all();
    changed_.wait(lock, [&] { return offset < hold_incoming_at_; });
  }
  file_.incoming.resize(offset + bytes.size());
  std::copy(bytes.begin(), bytes.end(), file_.incoming.begin() + static_cast<ptrdiff_t>(offset));
}

Bytes FakeStateMachine::incoming() const {
  std::lock_guard lock(mutex_);
  return file_.incoming;
}

void FakeStateMachine::hold_incoming_at(uint64_t bytes) {
  std::lock_guard lock(mutex_);
  hold_incoming_at_ = bytes;
}

bool FakeStateMachine::wait_incoming_held() const {
  return wait_for([this] { return incoming_held_; });
}

void FakeStateMachine::fail_with(const Status& status) {
  std::lock_guard lock(mutex_);
  failure_ = status;
}

void FakeStateMachine::fail_by_exception() {
  std::lock_guard lock(mutex_);
  throws_ = true;
}

void FakeStateMachine::close_gate() {
  std::lock_guard lock(mutex_);
  gate_closed_ = true;
}

void FakeStateMachine::open_gate() {
  std::lock_guard lock(mutex_);
  gate_closed_ = false;
  hold_incoming_at_ = UINT64_MAX;
  changed_.notify_all();
}

void FakeStateMachine::note(const std::string& event) {
  events_.push_back(event);
  changed_.notify_all();
}

std::vector<std::string> FakeStateMachine::commands() const {
  std::lock_guard lock(mutex_);
  return commands_;
}

std::vector<std::string> FakeStateMachine::events() const {
  std::lock_guard lock(mutex_);
  return events_;
}

bool FakeStateMachine::has_event(const std::string& event) const {
  return count_events(event) > 0;
}

size_t FakeStateMachine::count_events(const std::string& beginning) const {
  std::lock_guard lock(mutex_);
  return static_cast<size_t>(std::count_if(events_.begin(), events_.end(), [&](const std::string& event) {
    return event.starts_with(beginning);
  }));
}

Status FakeStateMachine::drop_reason(ProposalId id) const {
  std::lock_guard lock(mutex_);
  for (const auto& [dropped, reason] : dropped_) {
    if (dropped == id) return reason;
  }
  return Status::ok();
}

template <typename Condition>
bool FakeStateMachine::wait_for(Condition condition) const {
  std::unique_lock lock(mutex_);
  return changed_.wait_until(lock, std::chrono::steady_clock::now() + kTimeout, condition);
}

bool FakeStateMachine::wait_one_of(const std::vector<std::string>& wanted) const {
  return wait_for([&] {
    return std::any_of(wanted.begin(), wanted.end(), [this](const std::string& event) {
      return std::find(events_.begin(), events_.end(), event) != events_.end();
    });
  });
}

bool FakeStateMachine::wait_commands(size_t count) const {
  return wait_for([&] { return commands_.size() >= count; });
}

}  // namespace dqlite::raft
