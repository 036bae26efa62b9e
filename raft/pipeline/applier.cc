#include "raft/pipeline/applier.h"

#include <utility>

#include "codec/base/system/memory_budget.h"

namespace dqlite::raft {

namespace {

constexpr size_t kReadBytes = 1 << 20;  // read from the log at a time
// Most bytes of entries that the applier gets with their payloads; it reads those that follow from the log.
constexpr size_t kMaxApplierBacklog = 64 << 20;
// Backlog at which a follower wakes its applier.
constexpr size_t kApplyBatchBytes = 256 << 10;

size_t size_of(const std::vector<Entry>& entries) {
  size_t size = 0;
  for (const Entry& entry : entries) size += sizeof(Entry) + entry.size_bytes();
  return size;
}

}  // namespace

Status Applier::start() {
  const auto ended_by_exception = [this](const Status& reason) {
    state_machine_.poisoned({Code::kPoisoned, reason.message()});
    events_.failed(reason);
  };
  return executor_->start("dqlite-apply", {[this] { work(); }}, ended_by_exception);
}

void Applier::apply(std::vector<Entry> entries) {
  backlog_bytes_.fetch_add(size_of(entries));
  mailbox_.put_quietly(Entries{std::move(entries)});
}

void Applier::work() {
  std::vector<Item> items;
  mailbox_.take_all(items);
  const Index before = applied_;
  for (Item& item : items) {
    std::visit([this](auto& each) { handle(each); }, item);
  }
  if (applied_ != before && applied_ >= shared_.report_at.load()) events_.progressed();
}

void Applier::note_applied(Index index) {
  applied_ = index;
  shared_.applied.store(index);
  shared_.changed();
}

void Applier::handle(Begin& begin) {
  log_ = std::move(begin.log);
  note_applied(begin.applied);
}

void Applier::handle(Entries& entries) {
  backlog_bytes_.fetch_sub(size_of(entries.entries));
  for (const Entry& entry : entries.entries) {
    if (failed_ || poisoned_.load()) return;
    Status applied = apply_one(entry);
    if (!applied) return fail(applied);
    shared_.changed();
  }
}

void Applier::handle(Range& range) {
  Index next = range.from;
  while (next <= range.to && !failed_ && !poisoned_.load()) {
    Result<std::vector<Entry>> entries = log_->read(next, range.to, kReadBytes);
    if (!entries) return fail(entries.status().in("reading committed entries from the Raft log"));
    for (const Entry& entry : *entries) {
      Status applied = apply_one(entry);
      if (!applied) return fail(applied);
    }
    shared_.changed();  // not for each entry: at a start there are many, and somebody waits for the last
    next = applied_ + 1;
    events_.progressed();
  }
}

Status Applier::apply_one(const Entry& entry) {
  if (entry.index != applied_ + 1) {
    return {Code::kCorrupt,
            "cannot apply entry " + std::to_string(entry.index) + " after entry " + std::to_string(applied_)};
  }

  // A leader writes on the state that it has applied, so its leadership must end before another leader's entry [A1].
  DQLITE_CHECK(checks_, led_term_ == 0 || entry.term == led_term_);
  DQLITE_CHECK(checks_, !gaining_ || entry.index != gaining_->noop || entry.term == gaining_->term);
  if (checks_.has_failed()) return checks_.failure();

  const std::optional<Origin> own = decide(entry);
  const bool is_of_state_machine = own && own->ticket == 0;
  Status applied = state_machine_.apply(
      entry, is_of_state_machine ? std::optional<ProposalId>(own->proposal_id) : std::nullopt);
  if (!applied) return applied.in("applying entry " + std::to_string(entry.index));
  applied_ = entry.index;
  maybe_lead();
  // Only now: the write that founds a cluster expects to write once it sees that the no-op is applied.
  shared_.applied.store(applied_);
  if (own && own->ticket != 0) events_.ticket_decided(own->ticket, entry.index);
  return Status::ok();
}

// An older lease would confirm a transaction without changes that misses the proposals of this term [A7].
void Applier::maybe_lead() {
  if (!gaining_ || applied_ < gaining_->noop || writable_term_ != gaining_->term) return;

  led_term_ = gaining_->term;
  gaining_.reset();
  state_machine_.leadership_gained(led_term_);
}

void Applier::handle(WritesAllowed& allowed) {
  writable_term_ = allowed.term;
  if (!failed_ && !poisoned_.load()) maybe_lead();
}

// Returns the origin of a committed entry if it is this node's own proposal. The entry also decides the outcome
// of own proposals that can no longer be committed: those at its index or before it, and those of an older
// term, since terms only rise along a log that holds this entry.
std::optional<Origin> Applier::decide(const Entry& entry) {
  std::optional<Origin> own;
  std::vector<Origin> without_effect;
  if (!pending_.empty() && pending_.front().first.index == entry.index) {
    // This proposal was not overwritten. It joins the list so that one loop decides all outcomes.
    overwritten_.insert(overwritten_.begin(), pending_.front());
    pending_.pop_front();
  }
  std::erase_if(overwritten_, [&](const std::pair<EntryId, Origin>& each) {
    const auto& [id, origin] = each;
    const bool is_it = id == entry.id();
    const bool is_impossible = id.index <= entry.index || id.term < entry.term;
    if (is_it) own = origin;
    if (!is_it && is_impossible) without_effect.push_back(origin);
    return is_it || is_impossible;
  });
  for (const Origin& origin : without_effect) {
    drop(origin, {Code::kNotCommitted, "the entry was replaced by another leader's entry and had no effect"});
  }
  return own;
}

void Applier::handle(LeadershipEvent& event) {
  if (failed_ || poisoned_.load()) return;
  if (event.gained) {
    DQLITE_CHECK(checks_, led_term_ == 0 && !gaining_);
    DQLITE_CHECK(checks_, event.noop > applied_);
    if (checks_.has_failed()) return fail(checks_.failure());

    gaining_ = event;
    return;
  }
  gaining_.reset();
  if (led_term_ == 0) return;
  led_term_ = 0;
  state_machine_.leadership_lost();
}

void Applier::handle(Appended& appended) {
  if (failed_) return;

  // `decide` looks only at the first pending proposal, so one that is out of order would get no outcome.
  DQLITE_CHECK(checks_, appended.entry.index > applied_);
  DQLITE_CHECK(checks_, pending_.empty() || pending_.back().first.index < appended.entry.index);
  if (checks_.has_failed()) return fail(checks_.failure());

  pending_.emplace_back(appended.entry, appended.origin);
}

void Applier::handle(Truncated& truncated) {
  auto first = pending_.begin();
  while (first != pending_.end() && first->first.index < truncated.from) ++first;
  overwritten_.insert(overwritten_.end(), first, pending_.end());
  pending_.erase(first, pending_.end());
}

void Applier::handle(Dropped& dropped) {
  drop(dropped.origin, dropped.reason);
}

void Applier::drop_all(const Status& reason) {
  std::vector<std::pair<EntryId, Origin>> gone(pending_.begin(), pending_.end());
  gone.insert(gone.end(), overwritten_.begin(), overwritten_.end());
  pending_.clear();
  overwritten_.clear();
  for (const auto& [entry, origin] : gone) drop(origin, reason);
}

void Applier::drop(Origin origin, const Status& reason) {
  if (failed_ || poisoned_.load()) return;
  if (origin.ticket != 0) {
    events_.ticket_decided(origin.ticket, reason);
  } else {
    state_machine_.proposal_dropped(origin.proposal_id, reason);
  }
}

void Applier::handle(Install& install) {
  if (failed_ || poisoned_.load()) return;
  if (!DQLITE_CHECK(checks_, led_term_ == 0 && !gaining_)) return fail(checks_.failure());

  Status installed = install.sink->install();
  install.sink.reset();
  if (installed) {
    // The snapshot may hold the entries of the open proposals, or may not: that is not known here.
    drop_all({Code::kUnknown,
              "a snapshot was installed before this node learned whether the entry was committed"});
    note_applied(install.last.index);
  }
  install.installed(installed);
}

void Applier::fail(const Status& reason) {
  failed_ = true;
  events_.failed(reason);
}

void Applier::handle(Poison& poison) {
  failed_ = true;
  pending_.clear();
  overwritten_.clear();
  gaining_.reset();
  state_machine_.poisoned(poison.reason);
}

// --- ApplyScheduler ---

void ApplyScheduler::skip_to(Index index) {
  sent_ = std::max(sent_, index);
  told_ = std::max(told_, index);
}

// Hands committed entries to the applier. They are durable here, so the log has those that the core's cache
// has not.
void ApplyScheduler::apply_to(Index to) {
  if (to <= sent_) return;
  if (!DQLITE_CHECK(core_.checks(), to <= std::min(core_.commit_index(), core_.durable_index()))) return;

  std::vector<Entry> entries;
  if (applier_.backlog_bytes() < base::memory_share(kMaxApplierBacklog))
    entries = core_.cached(sent_ + 1, to);
  if (!entries.empty() && entries.front().index == sent_ + 1) {
    sent_ = entries.back().index;
    applier_.apply(std::move(entries));
    has_queued_ = true;
  }
  if (sent_ < to) applier_.apply_from_log(sent_ + 1, to);
  sent_ = to;
}

void ApplyScheduler::maybe_wake(int delay_ms) {
  const bool is_late = std::exchange(is_late_, false);
  if (!has_queued_) return;
  // A leader applies at once, since COMMITs wait for it. On a follower only a read of the newest state waits;
  // its processor is better used for the next entry, for which the leader waits. So a follower applies
  // several entries at once.
  const bool at_once = core_.role() == Role::kLeader || !shared_.caught_up.load() ||
                       shared_.applied.load() < expected_ || applier_.backlog_bytes() >= kApplyBatchBytes;
  if (at_once || is_late) {
    has_queued_ = false;
    // The loop may apply the log's last entry itself: it has nothing else to do until the next COMMIT, which
    // mostly comes from the client that waits for this one.
    if (core_.role() == Role::kLeader && sent_ == core_.last().index) {
      applier_.wake_by(loop_);
    } else {
      applier_.wake();
    }
  } else {
    loop_.call_soon(delay_ms);
  }
}

void ApplyScheduler::tell_core() {
  // The applier is ahead of what the core knows while a snapshot is being installed.
  const Index applied = std::min(shared_.applied.load(), sent_);
  if (applied <= told_) return;
  told_ = applied;
  core_.applied(applied);
}

}  // namespace dqlite::raft
