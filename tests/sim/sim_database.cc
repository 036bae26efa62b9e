#include "tests/sim/sim_database.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace dqlite::raft::sim {

const vfs::LockTimings& sim_timings() {
  using namespace std::chrono_literals;
  static const vfs::LockTimings kTimings{
      .heartbeat = 60ms, .lease_timeout{200ms}, .server_silence = 300ms, .retry_pause = 20ms};
  return kTimings;
}

SimDatabase::SimDatabase(World& world, const SimStateMachine& state_machine)
    : world_(world), state_machine_(state_machine) {
  checks_.on_failure([this](const Status& reason) { world_.checker.fail(reason.message()); });
  reset();
}

// --- the log ---

void SimDatabase::applied(const Entry& entry, ProposalId own) {
  if (std::exchange(entered_term_, entry.term) != entry.term && write_term_ == 0)
    follow(entry.term, Count::kDiscardsAtTerm);
  if (entry.kind != EntryKind::kCommand) return outcomes_.applied(entry.index);
  outcomes_.applying(entry.index, entry.term);
  const Write write = decode_write(entry.payload);
  if (write.announces != 0)
    outcomes_.announced(codec::transaction_name_of(write.announces), entry.index, entry.term);
  if (write.stream != kLeasedStream) return;
  apply_update(entry.id(), write.update, own);
  check();
}

// Does what Committer::publish does with an own proposal, and LogApplier::apply_command with all others.
void SimDatabase::apply_update(EntryId entry, const Update& update, ProposalId own) {
  if (own == 0 && write_term_ != 0 && !is_drained())
    return world_.checker.fail("a leader with proposals applies the foreign entry " + text(entry));
  const vfs::ProposalKey key = key_of(outcomes_.name_at(entry.index, entry.term), update);
  if (own != 0 ? !is_drained() : proposals_.shared_with({&key, 1}) != 0) {
    if (proposals_.all().front().waiter != nullptr) world_.counters[Count::kCommitsByName]++;
    committed_proposals_[proposals_.all().front().id] = entry.index;
    wal_.commit_oldest(entry.index, entry.term);
    return proposals_.commit_oldest(wal_.newest());
  }
  if (!is_drained() && proposals_.all().front().key.checksum_after == update.after)
    world_.counters[Count::kEqualUpdates]++;
  discard_all_but(0, Count::kDiscardsAtEntry);
  wal_.append({}, {.index = entry.index, .term = entry.term, .checksum = update.after, .proposal = own});
}

void SimDatabase::installed() {
  const EntryId last = state_machine_.state().last;
  discard_all_but(0, Count::kDiscardsAtSnapshot);
  reset();
  outcomes_.skipped_to(last.index);
  if (write_term_ == 0) follow_term_ = last.term;
  entered_term_ = last.term;
}

void SimDatabase::reset() {
  const EntryId newest = state_machine_.newest(kLeasedStream);
  wal_.reset({.index = newest.index, .term = newest.term, .checksum = state_machine_.state().content});
}

void SimDatabase::leadership_gained(Term term) {
  if (write_term_ == 0) follow(0, Count::kDiscardsAtTerm);
  write_term_ = term;
}

void SimDatabase::leadership_lost() {
  write_term_ = follow_term_ = 0;
  if (!is_drained()) discard(wal_.oldest_proposed().proposal);
  write_lock_.end_term();
}

void SimDatabase::follow(Term term, Count cause) {
  discard_all_but(0, cause);
  follow_term_ = term;
}

// --- the tip ---

bool SimDatabase::put_on_leaders_tip(const vfs::CommitMark& base, Term term, vfs::TipProposal proposal) {
  if (term != write_term_ || !is_same_commit(base, tip())) return false;
  put_on_tip(term, std::move(proposal));
  return true;
}

bool SimDatabase::put_on_followers_tip(const vfs::CommitMark& base, Term term, vfs::TipProposal proposal) {
  if (term != follow_term_ || !is_same_commit(base, tip())) return false;
  put_on_tip(term, std::move(proposal));
  return true;
}

void SimDatabase::put_on_tip(Term term, vfs::TipProposal proposal) {
  wal_.append({}, {.index = vfs::CommitMark::kProposed,
                   .term = term,
                   .checksum = proposal.key.checksum_after,
                   .proposal = proposal.id});
  proposals_.append(std::move(proposal));
  check();
}

std::optional<Index> SimDatabase::index_of(const vfs::CommitMark& mark) const {
  if (!mark.is_proposed()) return mark.index;

  const auto found = committed_proposals_.find(mark.proposal);
  if (found == committed_proposals_.end()) return std::nullopt;
  return found->second;
}

bool SimDatabase::is_undecided(const vfs::CommitMark& mark) const {
  return mark.is_proposed() && std::ranges::contains(proposals_.all(), mark.proposal, &vfs::TipProposal::id);
}

void SimDatabase::discard(ProposalId id) {
  if (wal_.discard(id)) proposals_.keep(wal_.proposed_count());
  check();
}

void SimDatabase::discard_all_but(size_t count, Count cause) {
  if (count >= proposals_.all().size()) return;
  world_.counters[cause]++;
  wal_.discard(proposals_.all()[count].id);
  proposals_.keep(wal_.proposed_count());
}

bool SimDatabase::try_adopt(const sharing::Grant& grant) {
  std::vector<vfs::ProposalKey> keys;
  for (const sharing::Grant::Listed& listed : grant.proposals) {
    if (listed.entry.empty()) return false;
    keys.push_back(key_of(listed.name, decode_write(std::make_shared<const Bytes>(listed.entry)).update));
  }
  if (write_term_ != 0) return false;
  const size_t done = std::min(wal_.commits_after(grant.newest).value_or(SIZE_MAX), keys.size());
  const size_t kept = proposals_.shared_with(std::span(keys).subspan(done));
  discard_all_but(kept, Count::kDiscardsAtGrant);
  for (size_t i = done + kept; i < keys.size(); i++) {
    if (keys[i].checksum_before != tip().checksum ||
        !put_on_followers_tip(tip(), grant.term, {world_.checker.new_write(), keys[i]}))
      return false;
  }
  if (tip().checksum != grant.tip_checksum) return false;
  if (done + kept < keys.size()) world_.counters[Count::kTipsAdopted]++;
  if (keys.size() > 1 && keys.front().checksum_before == grant.tip_checksum)
    world_.counters[Count::kUndoneTipsAdopted]++;
  return true;
}

// Checks that readers see exactly what the log has, and that the proposals lead from there to the tip.
void SimDatabase::check() {
  if (committed().index != state_machine_.newest(kLeasedStream).index ||
      committed().checksum != state_machine_.state().content)
    world_.checker.fail("readers see what is not committed, at entry " + text(state_machine_.state().last));
  uint64_t content = committed().checksum;
  for (const vfs::TipProposal& proposal : proposals_.all()) {
    if (std::exchange(content, proposal.key.checksum_after) != proposal.key.checksum_before)
      world_.checker.fail("proposal " + std::to_string(proposal.id) + " is on a tip without its base");
  }
  if (content != tip().checksum || proposals_.all().size() != wal_.proposed_count())
    world_.checker.fail("the list of proposals does not describe the tip");
}

}  // namespace dqlite::raft::sim
