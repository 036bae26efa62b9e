#include "vfs/access/follower_tip.h"

#include <algorithm>
#include <exception>
#include <vector>

#include "vfs/access/remote_commit.h"

namespace dqlite::vfs {
namespace {

bool is_open(LinkPool& links, const std::weak_ptr<Link>& watched) {
  const std::shared_ptr<Link> link = watched.lock();
  return link != nullptr && links.is_current(*link) && !link->wait_ended(Clock::now());
}

}  // namespace

// The proposals of the list reach this node by the log, too. So if they cannot be adopted, the next commit may help.
bool FollowerTip::adopt(const sharing::Grant& grant, Deadline deadline) {
  for (;;) {
    const uint64_t seen = database_.committed().mark.index;
    if (try_adopt(grant, deadline)) return true;
    if (!database_.wait_published(seen + 1, deadline)) return false;
  }
}

bool FollowerTip::try_adopt(const sharing::Grant& grant, Deadline deadline) {
  const CommitMark wanted{.page_count = grant.tip_page_count, .checksum = grant.tip_checksum};
  if (grant.proposals.empty() && !database_.has_proposed())
    return is_same_content(database_.tip().mark, wanted);
  std::vector<codec::DatabaseChange> changes;
  std::vector<ProposalKey> keys;
  for (const sharing::Grant::Listed& listed : grant.proposals) {
    Result<codec::DatabaseChange> change = decode_proposal(listed.entry);
    if (!change) return false;
    keys.push_back(ProposalKey::of(listed.name, *change));
    changes.push_back(std::move(*change));
  }
  if (!databases_.applying().try_lock_until(deadline)) return false;
  const MutexLock applying(databases_.applying(), std::adopt_lock);
  if (replication_.leadership().write_term() != 0) return false;
  // Counting is the only way to tell which of the list are committed here, because a checksum may occur twice [G70].
  // If a checkpoint has passed `newest`, all are taken to be.
  const size_t committed = std::min(database_.commits_after(grant.newest).value_or(SIZE_MAX), keys.size());
  for (size_t i = committed + database_.keep_proposals(std::span(keys).subspan(committed)); i < keys.size();
       i++) {
    const DatabaseView tip = database_.tip();
    Result<DecodedChange> decoded = decode_on_tip(database_, tip, changes[i], grant.term);
    if (!decoded) return false;
    const uint64_t id = decoded->mark.proposal = Committer::next_proposal_id();
    if (!database_.put_on_tip(tip.mark, decoded->frames, decoded->mark,
                              replication_.leadership().follow_term(), {id, keys[i]}))
      return false;
  }
  return is_same_content(database_.tip().mark, wanted);
}

bool FollowerTip::can_propose(const CommitPart& part, const sharing::Grant& grant) const {
  const DatabaseCommit& change = part.change;
  if (grant.lease == 0 || part.grant.lease->phase() != LeasePhase::kInRound || change.frames.empty() ||
      change.base.database == 0)
    return false;
  const size_t page_size = change.frames.front().size();
  return page_size == change.base.page_size && change.frames.size() * page_size <= kMostProposalBytes &&
         is_same_commit(change.base.mark, database_.tip().mark);
}

std::optional<Status> FollowerTip::commit(LeaseClient& client, CommitPart& part, const CommitTerms& terms,
                                          bool& is_applied) {
  const sharing::Grant grant = part.grant.lease->grant();
  if (terms.sent_term != 0 || !can_propose(part, grant)) return std::nullopt;
  // The leader refuses such a transaction, and nobody must build on it here meanwhile.
  if (!replication_.replicator().check_fences(terms.fences).is_ok()) return std::nullopt;
  const Result<uint64_t> name = terms.name != 0 ? terms.name : client.next_name();
  if (!name) return std::nullopt;
  Sent sent{
      .id = Committer::next_proposal_id(), .waiter = std::make_shared<ProposalWaiter>(), .retry = terms};
  sent.retry.name = *name;
  sent.retry.sent_term = grant.term;
  sent.retry.sent_after = grant.applied;
  const std::weak_ptr<Lease> lease = part.grant.lease;
  bool was_sent = false;
  std::optional<Status> outcome;
  try {
    was_sent = send(client, part, grant, sent);
    if (was_sent) outcome = await_outcome(client, part, sent, is_applied);
  } catch (const std::exception&) {
    if (was_sent) outcome = Status(Code::kUnknown, "out of memory");  // must not look like a refusal
  }
  if (!outcome || !*outcome) {
    if (const std::shared_ptr<Lease> open = lease.lock()) open->end_promise();
    database_.discard(sent.id);
  }
  forget(sent.id);
  return outcome;
}

// Returns false, or throws, only if nothing was sent. Whatever has failed here, sending the pages will report it.
bool FollowerTip::send(LeaseClient& client, CommitPart& part, const sharing::Grant& grant, Sent& sent) {
  const DatabaseCommit& change = part.change;
  ChangeEncoder encoder(database_, change.base, change.frames, change.page_count);
  Result<EncodedChange> encoded = encoder.next(SIZE_MAX);
  Result<codec::DatabaseChange> whole = encoded ? encoder.close() : encoded.status();
  if (!whole || encoded->change.pages.empty()) return false;
  whole->pages = std::move(encoded->change.pages);
  const ProposalKey key = ProposalKey::of(sent.retry.name, *whole);
  codec::Transaction transaction;
  transaction.changes.push_back(std::move(*whole));
  const sharing::Proposal proposal{key.name, sent.retry.named_after,
                                   codec::encode(codec::Command(std::move(transaction))), sent.retry.fences};
  const CommitMark mark{.index = CommitMark::kProposed,
                        .term = grant.term,
                        .page_count = key.page_count,
                        .checksum = key.checksum_after,
                        .proposal = sent.id,
                        .changes_schema = encoder.changes_schema(),
                        .is_remote = change.is_remote};
  {
    MutexLock lock(mutex_);
    sent.step = open_.add(sent.id, std::chrono::milliseconds(sent.retry.timeout_ms), Clock::now());
  }
  if (!database_.put_on_tip(change.base.mark, change.frames, mark, replication_.leadership().follow_term(),
                            {sent.id, key, nullptr, sent.waiter})) {
    return false;
  }
  if (!part.grant.lease->propose(proposal, {mark.checksum, mark.page_count}, sent.link)) return false;
  client.hand_back(*part.access, std::move(part.grant.lease));
  part.access->release(change.holder);
  return true;
}

bool FollowerTip::is_committed(Sent& sent, Deadline deadline) {
  sent.is_decided = sent.is_decided || sent.waiter->decided.wait_until(deadline);
  return sent.is_decided && sent.waiter->mark.index != 0;
}

Status FollowerTip::await_outcome(LeaseClient& client, CommitPart& part, Sent& sent, bool& is_applied) {
  if (wait_until_retry(client, sent)) {
    sent.retry.timeout_ms = milliseconds_until(sent.step.until);
    Status answer = commit_remotely(client, {&part, 1}, sent.retry);
    if (!is_committed(sent, {})) return answer;
  }
  part.after = sent.waiter->mark;
  is_applied = true;
  return Status::ok();
}

// Returns false if the log has committed the proposal meanwhile. The waits are short, because the end of a link wakes nobody.
bool FollowerTip::wait_until_retry(LeaseClient& client, Sent& sent) {
  using Action = OpenProposals::Action;
  const auto next_check = [&] {
    return std::min(sent.step.until, Clock::now() + client.timings().leader_check);
  };
  while (!is_committed(sent, sent.step.action == Action::kAwaitLog ? next_check() : Deadline())) {
    if (sent.step.action == Action::kRetry) return true;
    const bool may_be_lost = sent.is_decided || !is_open(client.links(), sent.link);
    MutexLock lock(mutex_);
    sent.step = open_.next(sent.id, may_be_lost, Clock::now());
    if (sent.step.action == Action::kAwaitOlder) forgotten_.wait_until(mutex_, next_check());
  }
  return false;
}

void FollowerTip::forget(uint64_t id) {
  MutexLock lock(mutex_);
  open_.remove(id);
  forgotten_.notify_all();
}

}  // namespace dqlite::vfs
