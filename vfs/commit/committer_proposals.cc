// What a COMMIT puts into the log: one entry or, for a large transaction, fragments and an entry that closes
// their set.
#include <algorithm>
#include <list>
#include <new>

#include "codec/base/clock.h"
#include "codec/command.h"
#include "vfs/commit/committer.h"

namespace dqlite::vfs {
namespace {

// True if the transaction was too large for memory.
bool is_spilled(const std::vector<DatabaseCommit>& parts) {
  return std::ranges::any_of(parts, [](const DatabaseCommit& part) {
    return !part.frames.empty() && part.frames.back().is_spilled();
  });
}

}  // namespace

// Proposes the fragments of one set, with a limited number of them in flight.
class Committer::FragmentSender {
 public:
  FragmentSender(Committer& committer, uint64_t term, codec::Fences fences, Clock::duration timeout)
      : committer_(committer), term_(term), fences_(std::move(fences)), timeout_(timeout) {}
  // Gives the set up, unless it was closed.
  ~FragmentSender() {
    if (set_ != 0) committer_.give_up(set_);
  }
  FragmentSender(const FragmentSender&) = delete;
  FragmentSender& operator=(const FragmentSender&) = delete;

  [[nodiscard]] bool has_begun() const { return set_ != 0; }
  [[nodiscard]] uint64_t set() const { return set_; }
  [[nodiscard]] uint32_t count() const { return count_; }

  Status send(EncodedChange piece) {
    if (piece.change.pages.empty()) return Status::ok();
    if (!has_begun()) begin();
    while (in_flight_.size() >= committer_.limits_.fragments_in_flight) {
      DQLITE_TRY(wait_for_oldest());
    }
    ReplicatedProposal proposal;
    proposal.id = next_proposal_id();
    proposal.term = term_;
    codec::TransactionFragment fragment{set_, ++count_, std::move(piece.change)};
    proposal.payload = std::make_shared<const Bytes>(codec::encode(codec::Command(std::move(fragment))));
    auto pending = std::make_shared<Pending>();
    pending->is_of_set = true;
    pending->fences = fences_;
    in_flight_.push_back(pending);
    return committer_.propose(pending, std::move(proposal));
  }

  // Waits until all fragments are applied here: only then may the closing entry be proposed.
  Status finish() {
    while (!in_flight_.empty()) {
      DQLITE_TRY(wait_for_oldest());
    }
    return Status::ok();
  }

  // Called when the closing entry is proposed, whose outcome is that of the set.
  void closed() { set_ = 0; }

 private:
  void begin() {
    const uint64_t set = next_proposal_id();
    MutexLock lock(committer_.mutex_);
    committer_.sets_[set].term = term_;
    set_ = set;
  }

  Status wait_for_oldest() {
    Pending& oldest = *in_flight_.front();
    if (!oldest.decided.wait_until(Clock::now() + timeout_)) {
      return {Code::kNotCommitted,
              "transaction not committed: timed out waiting for a majority to confirm one of its parts"};
    }
    Status status = oldest.status;
    in_flight_.pop_front();
    return status;
  }

  Committer& committer_;
  const uint64_t term_;
  const codec::Fences fences_;
  const Clock::duration timeout_;
  uint64_t set_ = 0;
  uint32_t count_ = 0;
  std::list<Handle> in_flight_;  // every commit has a sender, and even an empty deque allocates twice
};

Status Committer::propose_changes(const Handle& pending, uint64_t term, Deadline& deadline) {
  const auto timeout = deadline - Clock::now();
  FragmentSender sender(*this, term, pending->fences, timeout);
  codec::Transaction transaction;
  std::vector<EncodedChange> held;  // may still go into one entry; one for each database
  size_t held_bytes = 0;
  ReplicatedProposal proposal;
  proposal.term = term;
  proposal.is_held = pending->parts[0].is_held;
  for (const DatabaseCommit& part : pending->parts) {
    ChangeEncoder encoder(*part.database, part.base, part.frames, part.page_count);
    do {
      DQLITE_TRY_VALUE(EncodedChange piece, encoder.next(std::max<size_t>(limits_.fragment_bytes, 1)));
      held_bytes += piece.bytes.size();
      held.push_back(std::move(piece));
      if (!sender.has_begun()) {
        if (encoder.is_done() && held_bytes < limits_.fragment_bytes) break;
        DQLITE_TRY(wait_for_bases(pending->parts, deadline));
      }
      for (EncodedChange& each : held) DQLITE_TRY(sender.send(std::move(each)));
      held.clear();
    } while (!encoder.is_done());
    DQLITE_TRY_VALUE(codec::DatabaseChange whole, encoder.close());
    pending->marks.push_back({.sequence = 0,
                              .index = CommitMark::kProposed,
                              .term = term,
                              .page_count = part.page_count,
                              .checksum = whole.checksum_after,
                              .changes_schema = encoder.changes_schema(),
                              .is_remote = part.is_remote});
    transaction.changes.push_back(std::move(whole));
  }
  if (!DQLITE_CHECK(checks_, held.empty() || held.size() == pending->parts.size())) return checks_.failure();
  for (size_t i = 0; i < held.size(); i++) transaction.changes[i].pages = std::move(held[i].change.pages);
  proposal.id = next_proposal_id();
  if (sender.has_begun()) {
    DQLITE_TRY(sender.finish());
    transaction.set = proposal.id = pending->closed_set = sender.set();
    transaction.fragment_count = sender.count();
  }
  const bool is_large = sender.has_begun() || is_spilled(pending->parts);
  const size_t pages = transaction.changes[0].pages.size();
  const bool fits_grant = transaction.changes.size() == 1 && !sender.has_begun() && pages != 0 &&
                          pages * pending->parts[0].base.page_size <= kMostProposalBytes;
  proposal.payload = std::make_shared<const Bytes>(codec::encode(codec::Command(std::move(transaction))));
  DQLITE_TRY(propose_on_tips(pending, std::move(proposal), fits_grant));
  sender.closed();
  // The timeout is for the majority. The work on many pages does not count, even if few of them have changed.
  if (is_large) deadline = Clock::now() + timeout;
  return Status::ok();
}

Status Committer::propose_remote(RemoteProposal remote) {
  Database& database = *remote.database;
  DQLITE_TRY_VALUE(const codec::DatabaseChange change, decode_proposal(*remote.entry));
  DQLITE_TRY(database.file_watcher().check());
  DatabaseView tip = database.tip();
  DQLITE_TRY_VALUE(DecodedChange decoded, decode_on_tip(database, tip, change, remote.term));
  const auto pending = std::make_shared<Pending>();
  pending->fences = remote.fences;
  DQLITE_TRY(check_fences(*pending));
  pending->bytes = decoded.frames.size() * tip.page_size;
  pending->total_bytes = &size_bytes_;
  size_bytes_ += pending->bytes;
  tip.file.reset();  // nobody reads from it, and no checkpoint should keep old pages for it
  pending->parts.push_back({database.shared_from_this(), nullptr, std::move(tip), std::move(decoded.frames),
                            change.page_count, true});
  pending->marks.push_back(decoded.mark);
  pending->name = remote.name;
  pending->admit = std::move(remote.admit);
  pending->on_decided = std::move(remote.on_decided);
  // The follower's COMMIT returns when it applies the entry, and reads here must not lack it then [G71].
  ReplicatedProposal proposal{next_proposal_id(), remote.term, {}, std::move(remote.entry)};
  proposal.is_held = true;
  return propose_on_tips(pending, std::move(proposal), true);
}

// Waits until all that the transaction depends on is committed. A fragment names no base, and every node
// decodes it where it stands in the log: on a proposal that was refused it would fit no copy.
Status Committer::wait_for_bases(const std::vector<DatabaseCommit>& parts, Deadline deadline) {
  for (const DatabaseCommit& part : parts) {
    // Nobody else proposes meanwhile, since this transaction has the write lock.
    if (part.database->wait_drained(deadline) && part.database->is_newest(part.base.mark)) continue;
    return {Code::kNotCommitted,
            "transaction not committed: an earlier transaction that it depends on failed or timed out"};
  }
  return Status::ok();
}

// Puts the transaction on the tips of all its databases, or of none, and proposes it.
Status Committer::propose_on_tips(const Handle& pending, ReplicatedProposal proposal, bool fits_grant) {
  const uint64_t id = proposal.id;
  if (!DQLITE_CHECK(checks_, pending->marks.size() == pending->parts.size())) return checks_.failure();
  if (pending->name != 0) {
    if (!DQLITE_CHECK(checks_, (pending->name & codec::kNameBit) != 0)) return checks_.failure();
    proposal.preface = std::make_shared<const Bytes>(codec::encode(codec::Preface{pending->name}));
  }
  try {
    for (size_t i = 0; i < pending->parts.size(); i++) {
      const DatabaseCommit& part = pending->parts[i];
      const CommitMark& base = part.base.mark;
      CommitMark& mark = pending->marks[i];
      DQLITE_CHECK(checks_, part.base.database != 0);
      mark.proposal = id;
      proposal.bases.push_back(
          {part.base.database, base.index, base.term, base.is_proposed() ? base.proposal : 0});
      TipProposal listed{id, {pending->name, base.checksum, mark.checksum, mark.page_count}};
      if (fits_grant && !mark.changes_schema) listed.entry = proposal.payload;
      if (part.database->put_on_tip(base, part.frames, mark, write_term_, std::move(listed))) continue;
      discard(*pending, id);
      return part.database->is_dropped()
                 ? Status(Code::kNotCommitted, part.database->availability().message())
                 : base_is_lost();
    }
    Status proposed = propose(pending, std::move(proposal));
    if (!proposed) discard(*pending, id);
    return proposed;
  } catch (...) {
    discard(*pending, id);
    throw;
  }
}

void Committer::close_name(uint64_t name) {
  if (write_term_.load() == 0) return;
  const auto is_it = [name](const auto& each) { return each.second->name == name; };
  if (MutexLock lock(mutex_); std::any_of(pending_.begin(), pending_.end(), is_it)) return;
  try {
    propose_abort(codec::AbortRecord{name});
  } catch (const std::bad_alloc&) {
    // The next fence causes another attempt.
  }
}

// --- sets that are given up ---

// Called from a destructor, also when memory has run out.
void Committer::give_up(uint64_t set) {
  uint64_t term = 0;
  {
    MutexLock lock(mutex_);
    const auto open = sets_.find(set);
    if (open == sets_.end()) return;
    open->second.given_up = true;
    term = open->second.term;
  }
  retry_aborts(term);
}

void Committer::retry_aborts(uint64_t write_term) {
  MutexLock lock(mutex_);
  // Sets of earlier terms are ended by the first entry of the next one. A set may also be of a newer term
  // than `write_term`, if another one was given up late.
  std::erase_if(sets_, [&](const auto& set) {
    return set.second.given_up && (write_term == 0 || set.second.term < write_term);
  });
  for (uint64_t after = 0;;) {
    const auto due = std::find_if(sets_.upper_bound(after), sets_.end(), [](const auto& set) {
      return set.second.given_up && !set.second.aborting;
    });
    if (due == sets_.end()) return;
    due->second.aborting = true;
    after = due->first;
    try {
      const MutexUnlock unlock(mutex_);
      propose_abort(codec::TransactionAbort{after});
    } catch (const std::bad_alloc&) {
      // The next entry that is applied causes another attempt.
      if (const auto set = sets_.find(after); set != sets_.end()) set->second.aborting = false;
    }
  }
}

// Proposes with term 0, so that the check for disk space lets the abort pass: an open set keeps the log from
// being compacted, and a full log would never recover. In a later term the abort does no harm: no other set
// of this process has that id, and no other node has a set open while this one leads.
void Committer::propose_abort(const codec::Command& command) {
  ReplicatedProposal proposal;
  proposal.id = next_proposal_id();
  proposal.payload = std::make_shared<const Bytes>(codec::encode(command));
  auto pending = std::make_shared<Pending>();
  pending->is_of_set = true;
  if (const auto* abort = std::get_if<codec::TransactionAbort>(&command)) pending->aborted_set = abort->set;
  (void)propose(pending, std::move(proposal));
}

}  // namespace dqlite::vfs
