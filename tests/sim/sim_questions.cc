// Part of SimProcess: requests of clients and operators, their answers, and what is observed after each iteration.
#include "codec/base/clock.h"
#include "raft/membership/peer_links.h"
#include "tests/raft/core/core_invariants.h"
#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

// Returns the answer if it is there, and never waits.
template <typename T>
auto answer_of(const std::shared_ptr<Completion<T>>& completion) {
  return completion->wait(Deadline::min());
}

}  // namespace

// --- requests ---

void SimProcess::write(uint64_t name, size_t padding, const codec::Fence& fence) {
  const Term term = state_machine_.leads();
  if (!member_ || poisoned_ || term == 0) return;
  const uint64_t stream = state_machine_.stream_of(name);
  Write write{host_.world.checker.new_write(), stream, {}};
  Proposal proposal;
  proposal.id = write.id;
  proposal.fences = {fence};
  host_.world.locks.proposed(write.id, fence);
  if (state_machine_.state().ended.contains(stream)) {
    if (name == kTenantName && !allow_subdirectories()) return;
    write.kind = Write::Kind::kCreate;
    write.stream = name;
  } else if (stream != 0) {
    write.base = state_machine_.newest(stream);
    proposal.term = term;
    proposal.bases = {{stream, write.base}};
  }
  proposal.payload = std::make_shared<const Bytes>(encode(write, padding));
  propose(proposal);
}

// Begins to raise the feature level, as DatabaseSet::prepare_creation does. True if an earlier call has succeeded.
bool SimProcess::allow_subdirectories() {
  if (host_.plan.supported_level < kFeatureLevelSubdirectories) return false;
  if (subdirectory_level_ == nullptr) {
    subdirectory_level_ = std::make_shared<MemberCompletion::element_type>();
    post([this, raised = subdirectory_level_] {
      if (!poisoned_)
        member_->raise_feature_level(kFeatureLevelSubdirectories, now() + std::chrono::seconds(1), raised);
    });
  }
  const auto answer = answer_of(subdirectory_level_);
  if (!answer) return false;
  subdirectory_level_.reset();
  if (*answer) host_.world.counters[Count::kSubdirectories]++;
  return answer->is_ok();
}

void SimProcess::propose(const Proposal& proposal) {
  post([this, proposal] {
    if (!poisoned_) member_->propose(proposal);
  });
}

void SimProcess::tell_commit() {
  post([this] {
    if (!poisoned_) member_->tell_commit();
  });
}

void SimProcess::expect_entry(Index index) {
  post([this, index] {
    if (!poisoned_) member_->expect_entry(index);
  });
}

std::string SimProcess::leader_address() const {
  return leads() ? host_.address : address_of(shared_.leader.load());
}

void SimProcess::write_anywhere(size_t padding, Micros timeout, const codec::Fence& fence) {
  if (!member_ || poisoned_) return;
  propose_anywhere({host_.world.checker.new_write(), 0, {}}, padding, timeout, fence);
}

void SimProcess::propose_anywhere(const Write& write, size_t padding, Micros timeout,
                                  const codec::Fence& fence) {
  const bool is_drop = write.kind == Write::Kind::kDrop;
  auto completion = std::make_shared<Completion<Result<Index>>>();
  commands_.push_back({write.id, completion, is_drop ? Count::kDropsAcked : Count::kForwardsAcked});
  host_.world.locks.proposed(write.id, fence);
  fresh_reads_.announce_commit();

  const Proposal command{.payload = std::make_shared<const Bytes>(encode(write, padding)),
                         .ended_stream = is_drop ? write.stream : 0,
                         .fences = {fence}};
  post([this, command, timeout, completion] {
    if (!poisoned_)
      member_->propose_anywhere(command, now() + std::chrono::microseconds(timeout), completion);
  });
}

void SimProcess::drop(uint64_t name, bool raises_level, Micros timeout, const codec::Fence& fence) {
  if (!member_ || poisoned_ || host_.plan.supported_level < kFeatureLevelEndedStreams) return;
  const uint64_t stream = state_machine_.stream_of(name);
  if (!raises_level) return end_stream(stream, timeout, fence);
  auto raised = std::make_shared<MemberCompletion::element_type>();
  drops_.push_back({stream, timeout, raised, fence});
  post([this, timeout, raised] {
    if (!poisoned_)
      member_->raise_feature_level(kFeatureLevelEndedStreams, now() + std::chrono::microseconds(timeout),
                                   raised);
  });
}

void SimProcess::end_stream(uint64_t stream, Micros timeout, const codec::Fence& fence) {
  propose_anywhere(
      {.id = host_.world.checker.new_write(), .stream = stream, .base = {}, .kind = Write::Kind::kDrop}, 0,
      timeout, fence);
}

void SimProcess::confirm_leadership() {
  confirm_leadership(state_machine_.leads(), [](const Result<Index>&) {});
}

void SimProcess::confirm_leadership(Term term, SimLeaseServer::OnDecided done) {
  if (!member_ || poisoned_ || term == 0) return;
  auto completion = std::make_shared<Completion<Status>>();
  reads_.push_back({host_.world.checker.owed_by_leader(), completion, std::move(done)});
  post([this, term, completion] {
    if (!poisoned_) member_->confirm_leadership(term, completion);
  });
}

IndexCompletion SimProcess::read_index() {
  auto completion = std::make_shared<IndexCompletion::element_type>();
  post([this, completion] {
    if (poisoned_) return completion->complete(*poisoned_);
    member_->read_index(completion);
  });
  return completion;
}

void SimProcess::hand_over() {
  if (!leads()) return;
  const auto completion = transfers_.emplace_back(std::make_shared<MemberCompletion::element_type>());
  post([this, completion] {
    if (leads())
      member_->change_members({MemberAction::kTransfer, 0, ""}, now() + std::chrono::seconds(1), completion);
  });
}

void SimProcess::change_members(const MemberChange& change, Micros timeout) {
  if (!member_ || poisoned_) return;
  auto completion = std::make_shared<MemberCompletion::element_type>();
  changes_.push_back(completion);
  post([this, change, timeout, completion] {
    if (!poisoned_) member_->change_members(change, now() + std::chrono::microseconds(timeout), completion);
  });
}

Result<Index> SimProcess::change(const std::function<Result<Index>(Core&)>& change) {
  Result<Index> changed = change(const_cast<Core&>(member_->core()));
  request_iteration();
  return changed;
}

void SimProcess::make_checkpoint(uint64_t blocked) {
  if (!member_ || poisoned_ || !state_machine_.checkpoint(blocked)) return;
  host_.world.counters[Count::kCheckpoints]++;
  database_.checkpointed();
  post([this] {
    if (!poisoned_) member_->durable_point_moved();
  });
}

// --- locks ---

void SimProcess::ask_about_lock(const codec::LockRequest& request, Micros timeout, LockCallback done) {
  if (!member_ || poisoned_ || host_.plan.supported_level < kFeatureLevelLocks)
    return done({Status(Code::kRefused, "this node cannot ask about a lock")});

  LockQuestion& question = lock_questions_.emplace_back(
      LockQuestion{request, now() + std::chrono::microseconds(timeout), std::move(done)});
  const bool waits = request.action == codec::LockRequest::Action::kClaim && !request.fence.is_set();
  if (!waits) return ask_leader(question);

  question.raised = std::make_shared<MemberCompletion::element_type>();
  post([this, deadline = question.deadline, raised = question.raised] {
    if (!poisoned_) member_->raise_feature_level(kFeatureLevelLocks, deadline, raised);
  });
}

// Less strict than the real check, so that a node that lags is granted locks too.
bool SimProcess::is_ready_for_program() const {
  const Member* self = core().configuration().find(core().self());
  return core().leader() != 0 && self != nullptr && self->role != MemberRole::kSpare &&
         !host_.has_full_disk();
}

void SimProcess::ask_leader(LockQuestion& question) {
  if (question.request.action != codec::LockRequest::Action::kSwitchover)
    lock_history_.handle_request(question.request, core().self());
  host_.lock_history = lock_history_.text();

  question.asked = std::make_shared<LocksCompletion::element_type>();
  post([this, request = question.request, deadline = question.deadline, asked = question.asked] {
    if (!poisoned_) member_->ask_locks(request, deadline, asked);
  });
}

// Takes the next step, and returns the answer if it is complete.
std::optional<codec::LockAnswer> SimProcess::pursue(LockQuestion& question) {
  codec::LockRequest& request = question.request;
  if (question.asked == nullptr) {
    const auto raised = answer_of(question.raised);
    if (!raised) return std::nullopt;
    if (!raised->is_ok()) return codec::LockAnswer{raised->status()};

    request.is_ready = is_ready_for_program();
    ask_leader(question);
    return std::nullopt;
  }

  const auto locks = answer_of(question.asked);
  if (!locks) return std::nullopt;
  if (!locks->is_ok()) return codec::LockAnswer{locks->status()};

  const codec::LockAnswer answer{
      .lock = codec::lock_named(**locks, request.name),
      .is_ready = question.raised != nullptr ? request.is_ready : is_ready_for_program(),
      .applied_index = state_machine_.state().last.index};
  if (const std::optional<codec::LockRequest> release = lock_history_.handle_view(request, answer.lock)) {
    LockQuestion repeated{*release, question.deadline, {}};
    ask_leader(repeated);
  }
  host_.lock_history = lock_history_.text();

  const bool is_granted = question.raised != nullptr && answer.lock.fence.claim == request.fence.claim;
  if (is_granted && answer.applied_index < answer.lock.fence.epoch && now() < question.deadline)
    return std::nullopt;
  return answer;
}

// --- answers ---

void SimProcess::handle_own_outcome(uint64_t write, const Result<Index>& outcome) {
  if (write == 0) return;
  lease_server_.decided(write, outcome);
  InvariantChecker& checker = host_.world.checker;
  Counters& counters = host_.world.counters;
  const Code code = outcome.status().code();
  host_.world.trace.note(host(), "outcome", write, static_cast<uint64_t>(code));
  if (outcome) {
    counters[Count::kWritesAcked]++;
    checker.acked(write, *outcome);
    checker.owe_on_leader(*outcome);
    fresh_reads_.await_readers(*outcome);
  } else if (code == Code::kUnknown || code == Code::kPoisoned || code == Code::kTimeout) {
    counters[Count::kWritesUnknown]++;
  } else {
    counters[Count::kWritesDropped]++;
    if (outcome.status().message().find("was dropped") != std::string::npos)
      counters[Count::kWritesAfterDrop]++;
    if (outcome.status().message().find("--single lock") != std::string::npos)
      counters[Count::kFencedRefused]++;
    checker.dropped(write);
  }
}

void SimProcess::handle_applied(const Entry& entry, ProposalId own) {
  if (entry.index > log_->last_index())
    host_.world.checker.fail("applied beyond the log: h" + std::to_string(host()) + " at " +
                             text(entry.id()));
  host_.world.checker.committed(host(), entry.id(), core().term());
  host_.world.checker.applied(host(), entry, state_machine_.state().hash);
  host_.world.locks.applied(entry);
  const Write write = entry.kind == EntryKind::kCommand ? decode_write(entry.payload) : Write{};
  host_.world.unchanged.applied(entry.index, write);
  if (write.kind == Write::Kind::kCreate) host_.world.counters[Count::kRecreations]++;
  database_.applied(entry, own);
  check_replay();

  // A node updates a single file at any time, as when the last writer of that database closes.
  constexpr uint64_t kCommitsPerFileUpdate = 4;
  if (entry.kind == EntryKind::kCommand && mix(entry.index, generation_) % kCommitsPerFileUpdate == 0)
    state_machine_.update_file(write.stream);
}

// The open of a real node returns when its replay ends. Readers must then find all databases at the same entry [C5].
void SimProcess::check_replay() {
  const EntryId applied = state_machine_.state().last;
  if (!replay_to_ || applied.index < *replay_to_) return;

  replay_to_.reset();
  for (const auto& [stream, file] : host_.storage.newer_files) {
    if (state_machine_.shown(stream).index <= applied.index) continue;
    host_.world.checker.fail("mixed state: h" + std::to_string(host()) + " shows database " +
                             std::to_string(stream) + " at entry " + text(file) +
                             ", and the others at entry " + text(applied));
  }
}

void SimProcess::handle_leadership() {
  if (const Term term = state_machine_.leads(); term != 0) {
    host_.world.unchanged.granted(term, UnchangedChecker::kLeadersOwn);
    database_.leadership_gained(term);
  } else {
    database_.leadership_lost();
  }
  lease_server_.leadership_changed();
}

void SimProcess::settle_drops() {
  std::erase_if(drops_, [this](const Drop& drop) {
    const auto answer = answer_of(drop.raised);
    if (!answer) return false;
    if (*answer) end_stream(drop.stream, drop.timeout, drop.fence);
    if (answer->status().message().find("older version") != std::string::npos)
      host_.world.counters[Count::kRaisesRefused]++;
    return true;
  });
}

void SimProcess::settle_questions() {
  settle_drops();
  std::erase_if(lock_questions_, [this](LockQuestion& question) {
    const std::optional<codec::LockAnswer> answer = pursue(question);
    if (answer) question.done(*answer);
    return answer.has_value();
  });
  std::erase_if(commands_, [this](const Command& command) {
    const auto answer = answer_of(command.completion);
    if (!answer) return false;
    if (*answer) host_.world.counters[command.acked]++;
    handle_own_outcome(command.write, *answer);
    return true;
  });
  std::erase_if(reads_, [this](const Read& read) {
    const auto answer = answer_of(read.completion);
    if (!answer) return false;
    read.done(answer->is_ok() ? Result<Index>(Index{0}) : Result<Index>(*answer));
    if (!*answer) return true;
    host_.world.counters[Count::kReadsConfirmed]++;
    const Index applied = state_machine_.state().last.index;
    if (applied < read.acked_before) {
      host_.world.checker.fail("stale read: h" + std::to_string(host()) + " stands at entry " +
                               std::to_string(applied) + ", and " + std::to_string(read.acked_before) +
                               " was acknowledged before it asked");
    }
    return true;
  });
  std::erase_if(transfers_, [this](const MemberCompletion& transfer) {
    const auto answer = answer_of(transfer);
    if (answer && *answer) host_.world.counters[Count::kTransfers]++;
    return answer.has_value();
  });
  std::erase_if(changes_, [this](const MemberCompletion& change) {
    const auto answer = answer_of(change);
    if (answer && *answer) host_.world.counters[Count::kMemberChanges]++;
    return answer.has_value();
  });
  continue_stop();
}

// --- observation ---

// Reports the entries that came to the disk since the last call.
void SimProcess::note_logged() {
  const EntryId start = log_->start().last;
  const Index last = log_->last_index();
  logged_.erase(logged_.upper_bound(last), logged_.end());
  logged_.erase(logged_.begin(), logged_.upper_bound(start.index));
  Index same = logged_.empty() ? start.index : logged_.rbegin()->first;
  while (same > start.index && logged_[same] != log_->term_at(same)) logged_.erase(same--);
  while (same < last) {
    const Result<std::vector<Entry>> entries = log_->read(same + 1, last, 1 << 20);
    if (!entries) return;  // damage is reported to whoever reads the entry
    for (const Entry& entry : *entries) {
      host_.world.checker.logged(host(), entry, log_->term_at(entry.index - 1));
      check_directory_level(feature_level_of(entry));
      logged_[entry.index] = entry.term;
      same = entry.index;
    }
  }
}

void SimProcess::observe() {
  const Core& core = SimProcess::core();
  InvariantChecker& checker = host_.world.checker;
  const std::string who = "h" + std::to_string(host()) + ": ";
  if (const char* broken = broken_invariant(core)) checker.fail(who + broken);
  if (core.term() < seen_term_) checker.fail(who + "the term went back");
  if (core.commit_index() < seen_commit_) checker.fail(who + "the commit index went back");
  if (core.applied_index() < seen_applied_) checker.fail(who + "the applied index went back");
  if (core.leader() != 0 && !core.was_removed(core.leader()) && !known_leader(core, *this))
    checker.fail(who + "it follows a leader whose address it does not know");
  const uint32_t level = core.committed_configuration().feature_level;
  if (level < std::exchange(seen_level_, level)) checker.fail(who + "the feature level went back");
  const Member* self = core.configuration().find(core.self());
  if (!host_.may_vote && self != nullptr &&
      (self->role == MemberRole::kVoter || self->promote || !self->pinned))
    checker.fail(who + "a replica votes, or may be promoted");
  if (self == nullptr || self->role != MemberRole::kVoter) {
    votes_since_.reset();
  } else if (!votes_since_) {
    votes_since_ = host_.world.timeline.now();
  }
  const bool is_new_term = core.term() != seen_term_;
  seen_term_ = core.term();
  seen_applied_ = core.applied_index();
  if (core.role() == Role::kLeader && (seen_role_ != Role::kLeader || is_new_term)) {
    host_.world.counters[Count::kElections]++;
    host_.world.trace.note(host(), "leads", core.term());
    checker.became_leader(host(), core.term(), *log_);
    maybe_skip_older_leases();
  }
  if (core.role() != seen_role_ || is_new_term)
    host_.world.trace.note(host(), "role", static_cast<uint64_t>(core.role()), core.term());
  seen_role_ = core.role();
  if (core.is_vote_suspended()) {
    host_.note_vote_suspended();
  } else if (!core.is_recording_restore()) {
    host_.note_sound(core.commit_index());
  }
  observe_commits();
}

// Reports committed entries that are durable here. Beyond these the disk may still hold other entries.
void SimProcess::observe_commits() {
  const Core& core = SimProcess::core();
  const Index durable = std::min(core.commit_index(), core.durable_index());
  if (durable > observed_commit_) host_.world.trace.note(host(), "commit", durable);
  for (Index index = std::max(observed_commit_, log_->start().last.index) + 1; index <= durable; index++) {
    const Term term = log_->term_at(index);
    if (term != 0) host_.world.checker.committed(host(), {index, term}, core.term());
  }
  observed_commit_ = std::max(observed_commit_, durable);
  seen_commit_ = core.commit_index();
  const Index start = log_->start().last.index;
  if (start > seen_start_ && seen_start_ != kNoIndex) host_.world.counters[Count::kCompactions]++;
  seen_start_ = start;
}

}  // namespace dqlite::raft::sim
