#include "tests/vfs/fake_replicator.h"

#include <future>

#include "codec/base/clock.h"
#include "codec/command.h"
#include "tests/vfs/failing_new.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/responder.h"

namespace dqlite::vfs::test {

bool LogEntry::is_checkpoint() const {
  if (payload == nullptr) return false;
  const Result<codec::Command> command = codec::decode(*payload);
  return command && std::holds_alternative<codec::Checkpoint>(*command);
}

FakeReplicator::FakeReplicator(NodeStorage& storage, std::vector<LogEntry> log, uint64_t dropped)
    : storage_(storage), log_(std::move(log)) {
  storage_.attach(*this);
  uint64_t checkpoint = 0;
  for (size_t i = 0; i < log_.size(); i++) {
    {
      // The checkpoint thread runs already, since a replayed entry may request a checkpoint.
      std::lock_guard lock(mutex_);
      term_ = log_[i].term;
      committed_ = i + 1;
      applied_ = i + 1;
      note_newest(log_[i], i + 1, 0);
    }
    if (i < dropped) continue;
    if (log_[i].payload != nullptr) {
      Status status = storage_.applier().apply(i + 1, log_[i].term, *log_[i].payload, std::nullopt);
      if (!status) queue_.push_back({0, 0, [status, this] { storage_.failed(status); }});
    }
    storage_.applier().applied(i + 1, log_[i].term);
    if (log_[i].is_checkpoint()) checkpoint = i + 1;
  }
  // The requested checkpoint ends here. Later it would also move to the files what the test writes next.
  if (checkpoint != 0) storage_.checkpointer().try_all(checkpoint, Deadline::max());
  thread_ = std::thread([this] { run(); });
  if (!log_.empty()) gain_leadership();
}

FakeReplicator::~FakeReplicator() {
  stop();
}

void FakeReplicator::stop() {
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
  storage_.checkpointer().stop();
}

// --- the applier thread ---

void FakeReplicator::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [&] {
      return stopping_ || (!queue_.empty() && (!paused_ || allowed_ > 0 || queue_.front().action));
    });
    if (stopping_) return;
    Step step = std::move(queue_.front());
    queue_.pop_front();
    busy_ = true;
    if (!step.action) {
      // Set under the same lock as the check of the queue: the entry can no longer be overwritten.
      committed_ = step.index;
      if (paused_) allowed_--;
    }
    lock.unlock();
    if (step.action) {
      step.action();
    } else {
      commit(step);
    }
    lock.lock();
    busy_ = false;
    changed_.notify_all();
  }
}

void FakeReplicator::commit(const Step& step) {
  LogEntry entry;
  Listener listener;
  {
    std::lock_guard lock(mutex_);
    entry = log_[step.index - 1];
    listener = at_commit_;
  }
  if (listener && !step.is_held) listener(step.index, entry);
  if (entry.payload != nullptr) {
    std::optional<uint64_t> own = step.own != 0 ? std::optional<uint64_t>(step.own) : std::nullopt;
    Status status = storage_.applier().apply(step.index, entry.term, *entry.payload, own);
    if (!status) storage_.failed(status);
  }
  storage_.applier().applied(step.index, entry.term);
  if (listener && step.is_held) listener(step.index, entry);
  std::lock_guard lock(mutex_);
  applied_ = step.index;
  changed_.notify_all();
}

// --- the log ---

void FakeReplicator::note_newest(const LogEntry& entry, uint64_t index, uint64_t proposal) {
  if (entry.payload == nullptr) return;
  Result<codec::Command> command = codec::decode(*entry.payload);
  if (!command) return;
  if (std::holds_alternative<codec::CreateDatabase>(*command)) newest_[index] = {index, entry.term, proposal};
  if (const auto* drop = std::get_if<codec::DropDatabase>(&*command))
    newest_[drop->database] = {index, entry.term, 0};
  if (const auto* transaction = std::get_if<codec::Transaction>(&*command)) {
    for (const codec::DatabaseChange& change : transaction->changes) {
      newest_[change.database] = {index, entry.term, proposal};
    }
  }
}

uint64_t FakeReplicator::append(const LogEntry& entry, uint64_t own) {
  log_.push_back(entry);
  note_newest(entry, log_.size(), own);
  queue_.push_back({log_.size(), own, nullptr});
  changed_.notify_all();
  return log_.size();
}

// Appends a proposal if it depends on the newest entry of each database [A1].
uint64_t FakeReplicator::append_proposal(const ReplicatedProposal& proposal) {
  proposals_++;
  Status status;
  if (node_state_ != NodeState::kLeader || (proposal.term != 0 && proposal.term != term_)) {
    status = {Code::kNotLeader, "not the leader of that term"};
  }
  if (log_full_ && proposal.term != 0) status = {Code::kFull, "no space is left for the log"};
  if (until_refused_ > 0) {
    until_refused_--;
  } else if (refused_ > 0) {
    refused_--;
    status = {Code::kBusy, "leadership is being handed over"};
  }
  for (const ProposalBase& base : proposal.bases) {
    const Newest& newest = newest_[base.database];
    // An adopted database depends on an entry that is in no log.
    if (newest.index == 0 && base.index <= 1) continue;
    const bool is_it = base.proposal != 0 ? newest.proposal == base.proposal
                                          : newest.index == base.index && newest.term == base.term;
    if (!is_it) {
      status = {Code::kNotCommitted, "it stands on an older entry"};
    }
  }
  if (status && proposal.preface != nullptr) append({term_, proposal.preface}, 0);
  if (status) {
    const uint64_t index = append({term_, proposal.payload}, proposal.id);
    queue_.back().is_held = proposal.is_held;
    if (proposal.is_held) held_entries_++;
    return index;
  }
  queue_.push_back({0, 0, [this, id = proposal.id, status] { storage_.proposal_dropped(id, status); }});
  changed_.notify_all();
  return 0;
}

void FakeReplicator::truncate_to_applied() {
  std::deque<Step> waiting;
  waiting.swap(queue_);
  for (Step& step : waiting) {
    if (step.action) {
      queue_.push_back(std::move(step));
    } else if (step.own != 0) {
      queue_.push_back({0, 0, [this, id = step.own] {
                          storage_.proposal_dropped(id, {Code::kNotCommitted, "overwritten by a new leader"});
                        }});
    }
  }
  log_.resize(committed_);
  truncations_++;
  newest_.clear();
  for (size_t i = 0; i < log_.size(); i++) note_newest(log_[i], i + 1, 0);
}

// --- Replicator ---

NodeState FakeReplicator::node_state() {
  std::lock_guard lock(mutex_);
  if (calls_in_election_ == 0 || calls_before_election_-- > 0) return node_state_;
  calls_in_election_--;
  return NodeState::kLeaderless;
}

Status FakeReplicator::found(bool adopted) {
  if (adopted) {
    std::lock_guard lock(mutex_);
    log_.push_back({1, nullptr});  // entry (1, 1), which is in no real log
    committed_ = 1;
    applied_ = 1;
    term_ = 1;
  }
  gain_leadership();
  return Status::ok();
}

void FakeReplicator::propose(ReplicatedProposal proposal) {
  auto probe = std::make_unique<int>(0);  // memory runs out here, before anything is proposed, or not at all
  UncountedNew uncounted;
  std::function<void()> action;
  {
    std::lock_guard lock(mutex_);
    append_proposal(proposal);
    action.swap(after_proposal_);
  }
  if (action) action();
}

void FakeReplicator::after_proposal(std::function<void()> action) {
  std::lock_guard lock(mutex_);
  after_proposal_ = std::move(action);
}

void FakeReplicator::expect_entry(uint64_t) {
  if (expecting_fails.exchange(false)) throw std::bad_alloc();
}

Status FakeReplicator::confirm_leadership(uint64_t term, Deadline) {
  confirmations_++;
  std::lock_guard lock(mutex_);
  if (refuse_confirmation_ || node_state_ != NodeState::kLeader || term != term_) {
    return {Code::kNotLeader, "a newer term has begun"};
  }
  return Status::ok();
}

Status FakeReplicator::read_barrier(Deadline, const Cancel&) {
  barriers_++;
  std::function<Status()> action;
  {
    std::lock_guard lock(mutex_);
    action.swap(at_barrier_);
  }
  if (action) return action();
  return barriers_time_out ? Status(Code::kTimeout, "no majority answers") : Status::ok();
}

void FakeReplicator::at_barrier(std::function<Status()> action) {
  std::lock_guard lock(mutex_);
  at_barrier_ = std::move(action);
}

void FakeReplicator::at_commit(Listener listener) {
  std::lock_guard lock(mutex_);
  at_commit_ = std::move(listener);
}

uint64_t FakeReplicator::durable_index() {
  std::lock_guard lock(mutex_);
  return held_durable_ != 0 ? std::min(held_durable_, committed_) : committed_;
}

bool FakeReplicator::is_caught_up() {
  std::lock_guard lock(mutex_);
  return caught_up_;
}

Status FakeReplicator::wait_caught_up(Deadline deadline) {
  waits_++;
  std::unique_lock lock(mutex_);
  if (changed_.wait_until(lock, deadline, [&] { return caught_up_; })) return Status::ok();
  return {Code::kTimeout, "no leader was heard since the start"};
}

Status FakeReplicator::wait_leader(Deadline deadline) {
  std::unique_lock lock(mutex_);
  calls_in_election_ = 0;
  if (changed_.wait_until(lock, deadline, [&] { return node_state_ != NodeState::kLeaderless; }))
    return Status::ok();
  return {Code::kNoQuorum, "no leader is known"};
}

void FakeReplicator::checkpoint_done() {
  checkpoints_++;
  droppable_ = storage_.applier().durable_point().index;
}

Result<uint64_t> FakeReplicator::request_checkpoint(Deadline deadline) {
  ReplicatedProposal proposal;
  proposal.id = Committer::next_proposal_id();
  proposal.payload = std::make_shared<const Bytes>(codec::encode(codec::Command(codec::Checkpoint{})));
  std::unique_lock lock(mutex_);
  uint64_t index = append_proposal(proposal);
  if (index == 0) return Status(Code::kNoQuorum, "no leader took the request");
  size_t truncations = truncations_;
  changed_.wait_until(lock, deadline,
                      [&] { return applied_ >= index || truncations_ != truncations || stopping_; });
  if (applied_ >= index) return index;
  return Status(Code::kTimeout, "the request was not committed");
}

// --- called by tests ---

void FakeReplicator::gain_leadership() {
  std::unique_lock lock(mutex_);
  uint64_t term = ++term_;
  append({term, nullptr}, 0);
  bool gained = false;
  queue_.push_back({0, 0, [this, term, &gained] {
                      {
                        std::lock_guard inner(mutex_);
                        node_state_ = NodeState::kLeader;
                      }
                      changed_.notify_all();
                      storage_.leadership_gained(term);
                      std::lock_guard inner(mutex_);
                      gained = true;
                    }});
  changed_.notify_all();
  changed_.wait(lock, [&] { return gained || stopping_; });
}

void FakeReplicator::lose_leadership(bool keep) {
  std::lock_guard lock(mutex_);
  node_state_ = NodeState::kFollower;
  queue_.push_front({0, 0, [this] { storage_.leadership_lost(); }});
  if (!keep) truncate_to_applied();
  changed_.notify_all();
}

void FakeReplicator::set_node_state(NodeState node_state) {
  std::lock_guard lock(mutex_);
  node_state_ = node_state;
  changed_.notify_all();
}

void FakeReplicator::begin_election_after(int calls) {
  std::lock_guard lock(mutex_);
  calls_before_election_ = calls;
  calls_in_election_ = 10;
}

void FakeReplicator::drop(uint64_t database) {
  std::lock_guard lock(mutex_);
  append({term_, std::make_shared<const Bytes>(codec::encode(codec::DropDatabase{database}))}, 0);
}

void FakeReplicator::mark_drop(const codec::DropMark& mark) {
  std::lock_guard lock(mutex_);
  append({term_, std::make_shared<const Bytes>(codec::encode(mark))}, 0);
}

void FakeReplicator::commit_foreign(SharedBytes payload) {
  std::lock_guard lock(mutex_);
  append({++term_, std::move(payload)}, 0);
}

void FakeReplicator::follow(const std::vector<LogEntry>& log) {
  if (node_state() == NodeState::kLeader) lose_leadership(false);
  std::lock_guard lock(mutex_);
  for (size_t i = log_.size(); i < log.size(); i++) {
    term_ = log[i].term;
    append(log[i], 0);
  }
}

void FakeReplicator::pause() {
  std::lock_guard lock(mutex_);
  paused_ = true;
}

void FakeReplicator::commit_one() {
  std::unique_lock lock(mutex_);
  const uint64_t target = committed_ + 1;
  allowed_ = 1;
  changed_.notify_all();
  changed_.wait(lock, [&] { return applied_ >= target || stopping_; });
}

void FakeReplicator::refuse_proposal(size_t number, size_t count) {
  std::lock_guard lock(mutex_);
  until_refused_ = number - 1;
  refused_ = count;
}

void FakeReplicator::fill_log(bool full) {
  std::lock_guard lock(mutex_);
  log_full_ = full;
}

void FakeReplicator::resume() {
  std::lock_guard lock(mutex_);
  paused_ = false;
  changed_.notify_all();
}

void FakeReplicator::hold_durable(uint64_t index) {
  std::lock_guard lock(mutex_);
  held_durable_ = index;
}

void FakeReplicator::set_caught_up(bool caught_up) {
  std::lock_guard lock(mutex_);
  caught_up_ = caught_up;
  changed_.notify_all();
}

void FakeReplicator::wait_proposed(size_t count) {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [&] { return proposals_ >= count; });
}

void FakeReplicator::refuse_confirmation(bool refuse) {
  std::lock_guard lock(mutex_);
  refuse_confirmation_ = refuse;
}

void FakeReplicator::wait_idle() {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [&] { return (queue_.empty() || (paused_ && !queue_.front().action)) && !busy_; });
}

std::vector<LogEntry> FakeReplicator::log() {
  std::lock_guard lock(mutex_);
  return {log_.begin(), log_.begin() + static_cast<ptrdiff_t>(committed_)};
}

std::vector<LogEntry> FakeReplicator::whole_log() {
  std::lock_guard lock(mutex_);
  return log_;
}

uint64_t FakeReplicator::term() {
  std::lock_guard lock(mutex_);
  return term_;
}

size_t FakeReplicator::proposals() {
  std::lock_guard lock(mutex_);
  return proposals_;
}

void FakeReplicator::report_corrupt_copy(const std::string& reason) {
  std::lock_guard lock(mutex_);
  corruption_reports_.push_back(reason);
}

void FakeReplicator::fail(const Status& reason) {
  std::lock_guard lock(mutex_);
  difference_ = reason.message();
}

Result<Bytes> FakeReplicator::ask_others(const Bytes& question, Deadline deadline) {
  NodeStorage* other = nullptr;
  {
    std::lock_guard lock(mutex_);
    other = other_;
  }
  if (other == nullptr) return Status(Code::kRefused, "there is no other member to ask");
  auto answer = std::make_shared<std::promise<Result<Bytes>>>();
  std::future<Result<Bytes>> answered = answer->get_future();
  other->responder().ask(question, [answer](Result<Bytes> given) { answer->set_value(std::move(given)); });
  if (answered.wait_until(deadline) != std::future_status::ready) return Status(Code::kTimeout, "no answer");
  return answered.get();
}

std::vector<Result<Bytes>> FakeReplicator::ask_each(const Bytes& question, Deadline deadline) {
  Result<Bytes> answer = ask_others(question, deadline);
  if (answer.status().code() == Code::kRefused) return {};
  return {std::move(answer)};
}

Result<Bytes> FakeReplicator::ask_leader(const Bytes& question, Deadline deadline) {
  if (!DroppedCopies::is_question(question)) return Replicator::ask_leader(question, deadline);
  if (drop_marks_failure != Code::kOk) return Status::unexplained(drop_marks_failure);

  std::lock_guard lock(mutex_);
  return other_ != nullptr ? other_->database_set().dropped_copies().answer() : Bytes();
}

Result<std::vector<uint64_t>> FakeReplicator::members_to_ask(bool only_leader) {
  if (only_leader) return Status(Code::kNoQuorum, kNoLeader);

  std::lock_guard lock(mutex_);
  return std::vector<uint64_t>(other_ == nullptr ? 0 : 1, 2);
}

PendingAnswer FakeReplicator::send_question(uint64_t /*member*/, const Bytes& question) {
  NodeStorage* other = nullptr;
  AnswerHook hook;
  {
    std::lock_guard lock(mutex_);
    other = other_;
    hook = at_answer_;
  }
  if (other == nullptr) return [](Deadline) { return Status(Code::kTimeout, "no answer"); };

  auto promise = std::make_shared<std::promise<Result<Bytes>>>();
  other->responder().ask(question, [promise](Result<Bytes> given) { promise->set_value(std::move(given)); });
  return [this, hook, question, promise, future = promise->get_future().share()](Deadline deadline) {
    if (future.wait_until(deadline) != std::future_status::ready) return std::optional<Result<Bytes>>();

    Result<Bytes> answer = future.get();
    if (hook) hook(*decode_question(question), answer);
    if (answer.is_ok()) answer_bytes += answer->size();
    return std::optional(std::move(answer));
  };
}

void FakeReplicator::at_answer(AnswerHook hook) {
  std::lock_guard lock(mutex_);
  at_answer_ = std::move(hook);
}

NodeStorage* FakeReplicator::set_other(NodeStorage* other) {
  std::lock_guard lock(mutex_);
  return std::exchange(other_, other);
}

std::string FakeReplicator::corruption() {
  std::lock_guard lock(mutex_);
  return corruption_reports_.empty() ? "" : corruption_reports_.back();
}

std::vector<std::string> FakeReplicator::corruption_reports() {
  std::lock_guard lock(mutex_);
  return corruption_reports_;
}

std::string FakeReplicator::difference() {
  std::lock_guard lock(mutex_);
  return difference_;
}

}  // namespace dqlite::vfs::test
