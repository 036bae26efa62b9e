#include "vfs/sharing/lease_session.h"

#include <algorithm>
#include <new>
#include <thread>
#include <utility>

#include "codec/checksum.h"
#include "codec/page.h"
#include "codec/page_diff.h"
#include "vfs/access/lease_protocol.h"
#include "vfs/database/dropped_error.h"

namespace dqlite::vfs {
namespace {

Status host_is_exiting() {
  return {Code::kBusy, "the process that runs the node is exiting, and no other process has taken over yet"};
}

// kBusy: the page is not the one that was encoded, usually because the tip is not its base. The client then sends a
// form that needs no base. The hash decides, so the result is correct even if the lease has ended.
Result<Bytes> decode_sent_page(Database* database, const sharing::Pages::Encoded& sent, uint32_t page_size) {
  if (database == nullptr) return Status(Code::kBusy, "the leader does not have this database");
  const auto form = static_cast<codec::PageForm>(static_cast<uint8_t>(sent.form));
  DQLITE_TRY_VALUE(const SharedPage previous,
                   codec::needs_previous(form) ? database->tip_page(sent.number) : SharedPage());
  const ByteView base = previous != nullptr ? ByteView(*previous) : ByteView();
  Result<Bytes> page = codec::decode_page(form, sent.bytes, base, page_size);
  if (page && codec::page_hash(sent.number, *page) == sent.hash) return page;
  return Status(Code::kBusy,
                "the leader cannot decode page " + std::to_string(sent.number) + " of " + database->name());
}

}  // namespace

// The client must not wait for the end of a promise to learn that its link has ended.
LeaseSession::~LeaseSession() {
  if (has_lease()) link_.shut_down();
  end_lease();
}

Result<SharedDatabase> LeaseSession::requested_database(const sharing::Acquire& request) {
  if (is_member() && request.database_id == sharing::kAnyDatabase &&
      (request.last_drop > applier_.applied_point().index ||
       request.applied < databases_.catalog().last_drop().index)) {
    replication_.replicator().tell_commit();
    return Status(Code::kBusy,
                  "cannot write yet: this node or the leader is still applying the drop of a database");
  }
  Result<SharedDatabase> database =
      server_.open_database(request.database, request.database_id, peer_.origin);
  // A node that is installing a snapshot takes a database which it has not received yet for a dropped one.
  if (is_member() && database.status().reason() == Reason::kDropped && !server_.node().leads_here())
    return leader_changed();
  return database;
}

bool LeaseSession::serve(const sharing::Acquire& request) {
  const Deadline arrived_at = Clock::now();
  if (has_lease()) return false;
  if (!DQLITE_CHECK(databases_.checks(), frames_.empty() && frames_stored_.is_ok())) return false;
  const Result<SharedDatabase> database = requested_database(request);
  if (!database) return server_.refuse(link_, database.status());
  const std::shared_ptr<HostWriter> writer = server_.node().writer(**database);
  std::unique_ptr<LeasedLock> leased =
      is_member() ? server_.leases().take_kept(peer_.member, *writer) : nullptr;
  if (leased == nullptr)
    leased = std::make_unique<LeasedLock>(server_.leases(), writer, LockOwner{peer_.name, !is_member()});
  std::this_thread::sleep_until(leased->promised_until);  // the client of a kept lock may still rely on it
  const Status acquired = wait_in_queue(*leased, request);
  if (!acquired || server_.is_leaving()) {
    leased.reset();
    return server_.refuse(link_, server_.is_leaving() ? host_is_exiting() : acquired);
  }
  if (!DQLITE_CHECK(databases_.checks(), !is_member() || leased->grant.lease == nullptr)) return false;
  sharing::Grant grant = describe_lease(*leased, is_member() && request.takes_tip != 0);
  grant.takes_encoded = is_member() ? 1 : 0;  // on one machine, copying is cheaper than encoding
  promise(*leased, grant, Clock::now() - arrived_at);
  upstream_lease_ = leased->grant.lease;
  grant.lease = lease_ = server_.leases().add(std::move(leased));
  return server_.reply<sharing::Grant>(link_, std::move(grant));
}

sharing::Grant LeaseSession::describe_lease(const LeasedLock& leased, bool with_proposals) {
  Database& database = leased.writer.database();
  sharing::Grant grant{.term = leased.grant.term};
  if (with_proposals) {
    const Database::Listing listing = database.list_proposals();
    grant.newest = listing.newest.index;
    grant.takes_proposals = 1;
    grant.tip_checksum = listing.tip.checksum;
    grant.tip_page_count = listing.tip.page_count;
    // An entry is missing only if the lock has changed hands with the term, and the follower then cannot adopt the tip.
    for (const TipProposal& each : listing.proposals)
      grant.proposals.push_back({each.key.name, each.entry != nullptr ? *each.entry : Bytes()});
  } else {
    grant.newest = database.committed().mark.index;
  }
  grant.applied = std::max(applier_.applied_point().index, grant.newest);
  return grant;
}

// A follower can promise its guest no more than the leader has promised to it.
void LeaseSession::promise(LeasedLock& leased, sharing::Grant& grant, Clock::duration waited) {
  if (!ReadLeaseView{replication_.replicator().read_lease()}.confirms(grant.term)) return;
  // Each client that has timed out in the queue would otherwise block the others for the time of a promise.
  if (link_.wait_ended(Clock::now())) return;

  LockPromise promised = promise_lock(waited);
  TipDigest tip{grant.tip_checksum, grant.tip_page_count};
  if (Lease* upstream = leased.grant.lease.get()) {
    const Deadline held_until = upstream->held_until();
    const Deadline now = boot_time();
    if (held_until <= now) return;

    promised.held_for = std::min(promised.held_for, waited + (held_until - now));
    tip = upstream->tip();
  } else {
    if (grant.takes_proposals == 0) {
      const CommitMark mark = leased.writer.database().tip().mark;
      tip = {mark.checksum, mark.page_count};
    }
    // The end of a term takes proposals off the tip that the next leader may commit. The write term is cleared first, so an
    // unchanged term shows that the tip is complete.
    if (replication_.leadership().write_term() != grant.term) return;
  }

  grant.tip_checksum = tip.checksum;
  grant.tip_page_count = tip.page_count;
  grant.held_us = static_cast<uint64_t>(promised.held_for / std::chrono::microseconds(1));
  leased.promised_until = Clock::now() + promised.kept_for;
}

// Removes a lock that its client has given up. Returns null if the lease has ended.
std::unique_ptr<LeasedLock> LeaseSession::take_back(uint64_t lease) {
  std::unique_ptr<LeasedLock> leased = server_.leases().take(lease);
  if (leased != nullptr) leased->promised_until = {};
  return leased;
}

Status LeaseSession::wait_in_queue(LeasedLock& leased, const sharing::Acquire& request) {
  BlockingWriteLock& write_lock = leased.writer.write_lock();
  const LockTimings& timings = databases_.timings();
  const auto next_report = [&] {
    return Clock::now() +
           (write_lock.queue_size().is_long() ? timings.long_queue_wait : timings.queue_report);
  };
  while (!server_.is_leaving()) {
    if (leased.writer.is_dropped()) return dropped_error(leased.writer.name());
    DQLITE_TRY(become_writable(leased, request));
    const bool has_lock =
        write_lock.acquire(&leased) || write_lock.wait(&leased, next_report(), BlockingWriteLock::kUnlimited);
    Result<WriteGrant> grant = has_lock ? request_grant(leased, request, Clock::now() + timings.queue_report)
                                        : Status(Code::kTimeout, leased.writer.why_busy(is_member()));
    if (grant && write_lock.acquire(&leased)) {
      leased.grant = std::move(*grant);
      leased.writer.claim(leased.grant);
      if (leased.grant.lease != nullptr && peer_.origin == Origin::kGuest)
        leased.grant.lease->pass_to_guest();
      return Status::ok();
    }
    if (!grant && grant.status().code() != Code::kTimeout) return grant.status();
    if (!report_waiting(grant.status().message())) break;
  }
  return host_is_exiting();
}

Status LeaseSession::become_writable(LeasedLock& leased, const sharing::Acquire& request) {
  HostAccess& node = server_.node();
  const auto may_write = [&] {
    const bool may_lease = !is_member();
    return node.is_writable(may_lease) || (request.is_again != 0 && node.can_write(may_lease));
  };
  if (may_write()) return Status::ok();
  if (is_member()) {
    const bool leads = replication_.replicator().node_state() == NodeState::kLeader && !node.leads_here();
    return leads ? Status(Code::kBusy, replication_.replicator().why_no_leader()) : leader_changed();
  }
  leased.writer.release(&leased);
  const NodeAccess::BusyHandler busy_handler = [&] {
    node.await_leader(Clock::now() + databases_.timings().queue_report);
    return report_waiting(replication_.replicator().why_no_leader());
  };
  const Deadline begin = Clock::now();
  const std::chrono::milliseconds timeout(request.timeout_ms);
  replication_.leadership().wait_for_leader(begin, timeout, busy_handler);
  if (may_write()) return Status::ok();
  return node.become_writable(true, milliseconds_until(begin + timeout), busy_handler);
}

// A follower is granted the lease at once if it can be sent the proposals on the tip, and otherwise when they are
// committed. Like a writer here, it does not add to proposals that are overdue.
Result<WriteGrant> LeaseSession::request_grant(LeasedLock& leased, const sharing::Acquire& request,
                                               Deadline deadline) {
  leased.writer.write_lock().reserve(&leased, BlockingWriteLock::kUnlimited);
  if (!is_member())
    return leased.writer.request_grant(
        deadline, static_cast<int>(request.timeout_ms),
        request.is_again != 0 ? HostWriter::Need::kLock : HostWriter::Need::kLockAndTip);
  // The client may be this node itself, which would keep its own request alive while this session has the lock.
  leased.writer.cancel_lease();
  // The follower asks again until this node has its copy, or another one leads.
  if (Status served = leased.writer.database().availability(); !served)
    return Status(Code::kBusy, "the leader cannot commit: " + served.message());
  const uint64_t term = replication_.leadership().write_term();
  DQLITE_TRY(confirm_read_lease());
  Database& database = leased.writer.database();
  replication_.committer().hurry();
  const bool sends_tip = request.takes_tip != 0 && database.proposals_fit_grant() &&
                         !replication_.committer().has_overdue(database);
  if (!sends_tip && !database.wait_drained(deadline)) return awaits_majority();
  if (term == 0 || term != replication_.leadership().write_term()) return leader_changed();
  replication_.replicator().tell_commit();
  return WriteGrant{term};
}

// A deposed leader must not grant the lock, because the follower would run a whole transaction that cannot commit [G46].
Status LeaseSession::confirm_read_lease() {
  const ReadLeaseView lease{replication_.replicator().read_lease()};
  if (lease.shared == nullptr) return Status::ok();

  lease.note_read();
  if (lease.is_valid()) return Status::ok();

  const LockTimings& timings = databases_.timings();
  Deadline report_at = Clock::now() + timings.queue_report;
  const auto is_over = [&] {
    if (Clock::now() < report_at) return false;
    report_at += timings.queue_report;
    return !server_.node().leads_here() || server_.is_leaving() ||
           !report_waiting(awaits_majority().message());
  };
  const Status confirmed = server_.node().read_barrier(Clock::now() + timings.lease_timeout.load(), is_over);
  return confirmed.is_ok() ? confirmed : awaits_majority();
}

// Reads the heartbeats of a queued client, and tells it why it waits. Returns false if the link has ended.
bool LeaseSession::report_waiting(const std::string& reason) {
  const Deadline now = Clock::now();
  while (link_.receive(now)) {
  }
  if (now >= link_.last_heard() + databases_.timings().lease_timeout.load()) link_.shut_down();
  return link_.send(sharing::Waiting{reason}, now).is_ok();
}

bool LeaseSession::serve(const sharing::Heartbeat& request) {
  const std::shared_ptr<Lease> lease = upstream_lease_.lock();
  if (lease != nullptr && request.was_called != 0) lease->touch();
  if (lease != nullptr && has_lease() && request.idle_ms != 0) lease->set_idle_timeout(request.idle_ms);
  is_for_guest_ |= lease_ != 0 && request.is_for_guest != 0;
  return true;
}

bool LeaseSession::serve(const sharing::Release&) {
  // A guest has proposed nothing, so the round of its follower can continue.
  if (const std::unique_ptr<LeasedLock> leased = take_back(lease_); leased && leased->grant.lease) {
    leased->grant.lease->pass_on();
    leased->writer.hand_back(std::move(leased->grant.lease));
  }
  end_lease();
  return true;
}

// A refusal closes the link, which ends the lease and tells the follower to ask about all its open proposals.
bool LeaseSession::serve(const sharing::Proposal& request) {
  return server_.leases().use(lease_, [&](LeasedLock& leased) {
    const bool is_proposed = propose(leased, request);
    if (!is_proposed) link_.shut_down();
    return is_proposed;
  });
}

bool LeaseSession::propose(LeasedLock& leased, const sharing::Proposal& request) {
  if ((request.name & codec::kNameBit) == 0 || databases_.checks().has_failed()) return false;
  Committer::RemoteProposal proposal{&leased.writer.database(), leased.grant.term, request.name,
                                     std::make_shared<const Bytes>(request.entry)};
  proposal.fences = request.fences;
  if (request.named_after != 0) {
    proposal.admit = [&outcomes = applier_.outcomes(),
                      named = TransactionName{request.name, request.named_after}] {
      return outcomes.admit(named);
    };
  }
  proposal.on_decided = [&node = server_.node(), link = link_.weak_from_this(),
                         began = Clock::now()](const Status& outcome) {
    node.statistics().count(outcome, Clock::now() - began);
    if (outcome) return;
    if (const std::shared_ptr<Link> open = link.lock()) open->shut_down();
  };
  // The hold time begins anew, so that waiting writers judge each transaction and not the round.
  BlockingWriteLock& write_lock = leased.writer.write_lock();
  if (!write_lock.reserve(&leased, BlockingWriteLock::kUnlimited) || !write_lock.acquire(&leased) ||
      !replication_.committer().propose_remote(std::move(proposal))) {
    return false;
  }
  server_.committed_for(peer_.member);
  return true;
}

void LeaseSession::keep_lease_for_guest() {
  if (!is_for_guest_) return;
  LeaseTable& leases = server_.leases();
  leases.keep_for(peer_.member, leases.take(lease_),
                  Clock::now() + databases_.timings().grace_for_lease.load());
}

void LeaseSession::end_lease() {
  server_.leases().take(std::exchange(lease_, 0));
  is_for_guest_ = false;
  frames_.clear();
  frames_stored_ = {};
}

bool LeaseSession::serve(const sharing::Pages& request) {
  if (!has_lease()) return false;
  const bool is_encoded = !request.encoded.empty();
  const size_t size =
      is_encoded ? request.page_size : request.content.size() / std::max<size_t>(1, request.numbers.size());
  if (!codec::is_page_size(size) || size * request.numbers.size() != request.content.size() ||
      size * request.encoded.size() > sharing::kMostPagesBytes) {
    return false;
  }
  FrameList& frames = frames_.try_emplace(request.lease, server_.node().frame_list()).first->second;
  if (!frames.empty() && frames[0].size() != size) return false;
  const uint8_t* content = request.content.data();
  for (const uint32_t page_number : request.numbers) {
    if (page_number == 0) return false;
    store(frames, page_number, Bytes(content, content + size));
    content += size;
  }
  if (is_encoded) {
    // If the name means another database by now, the COMMIT fails on the dropped one of its lease.
    const SharedDatabase database = databases_.find_name(request.database);
    for (const sharing::Pages::Encoded& sent : request.encoded) {
      if (sent.number == 0) return false;
      store(frames, sent.number, decode_sent_page(database.get(), sent, request.page_size));
    }
  }
  return serve(sharing::Heartbeat{1});
}

// The first failure is the answer to the COMMIT.
void LeaseSession::store(FrameList& frames, uint32_t page_number, Result<Bytes> page) {
  if (!frames_stored_) return;
  if (page && page_number == 1) codec::make_canonical_page1(*page);
  frames_stored_ = page ? frames.append(page_number, std::move(*page)) : page.status();
}

bool LeaseSession::serve(const sharing::Commit& request) {
  if (!has_lease() || request.parts.empty() || (request.name & codec::kNameBit) == 0) return false;
  Locks locks;  // a host that exits waits for these, and so for the reply
  for (const sharing::Commit::Part& part : request.parts) locks.push_back(take_back(part.lease));
  const Result<sharing::Outcome> outcome = commit(request, locks);
  const bool is_write_of_member = outcome && is_member() && !frames_.empty();
  if (is_write_of_member) replication_.replicator().tell_commit();
  const bool is_answered = server_.reply(link_, outcome);
  locks.clear();
  end_lease();
  if (is_write_of_member) server_.committed_for(peer_.member);
  return is_answered;
}

Result<sharing::Outcome> LeaseSession::commit(const sharing::Commit& request, const Locks& locks) {
  // A failure of this attempt says nothing about an earlier one.
  if (!frames_stored_)
    return Status(request.sent_term == 0 ? frames_stored_.code() : Code::kBusy, frames_stored_.message());
  std::vector<CommitPart> parts(locks.size());
  size_t upstream_leases = 0;
  for (size_t i = 0; i < parts.size(); i++) {
    if (locks[i] == nullptr) return Status::unexplained(Code::kBusy);
    const sharing::Commit::Part& sent = request.parts[i];
    parts[i] = {&locks[i]->writer, std::move(locks[i]->grant)};
    upstream_leases += parts[i].grant.lease != nullptr ? 1 : 0;
    DatabaseCommit& change = parts[i].change;
    change.database = locks[i]->writer.database().shared_from_this();
    change.holder = locks[i].get();
    change.base.mark.checksum = sent.base_checksum;
    change.base.mark.page_count = sent.base_page_count;
    // On a follower the transaction becomes a proposal only if it depends on the tip here.
    if (DatabaseView tip = parts[i].grant.lease != nullptr ? change.database->tip() : DatabaseView();
        is_same_content(tip.mark, change.base.mark)) {
      change.base = std::move(tip);
    }
    change.page_count = sent.page_count;
    change.is_remote = peer_.origin != Origin::kOwnProcess;
    if (const auto frames = frames_.find(sent.lease); frames != frames_.end())
      change.frames = frames->second.take();
    if (!change.frames.empty() && change.page_count == 0)
      return Status(Code::kInvalid, "invalid commit request: the database size is missing");
  }
  const CommitTerms terms{static_cast<int>(request.timeout_ms),
                          request.name,
                          request.sent_term,
                          request.sent_after,
                          [this] { return link_.wait_ended(Clock::now()); },
                          request.named_after,
                          request.fences,
                          is_member()};
  const Status status =
      upstream_leases != 0 ? server_.node().commit(parts, terms) : commit_as_leader(request, parts, terms);
  if (!status) return status;
  sharing::Outcome outcome;
  for (const CommitPart& part : parts) {
    const CommitMark& mark = part.after;
    outcome.marks.push_back(
        {mark.sequence, mark.index, mark.term, mark.page_count, mark.checksum, mark.proposal});
  }
  return outcome;
}

Status LeaseSession::commit_as_leader(const sharing::Commit& request, std::span<CommitPart> parts,
                                      const CommitTerms& terms) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(terms.timeout_ms);
  std::vector<LeasedDatabase> leased;
  bool has_changes = false;
  for (CommitPart& part : parts) {
    Database& database = *part.change.database;
    if (request.sent_term != 0 && !database.wait_drained(deadline))
      return {Code::kBusy, "timed out waiting for a majority to confirm the transaction"};
    DatabaseView tip = database.tip();
    // A client that knew no ID may have sent its earlier attempt to a dropped database of this name.
    const uint64_t newest = request.sent_term == 0 ? 0
                                                   : std::max(database.committed().mark.index,
                                                              databases_.catalog().last_drop().index);
    leased.push_back(
        {database.name(), part.grant.term, newest, is_same_content(tip.mark, part.change.base.mark)});
    part.change.base = std::move(tip);
    // A retried proposal is still on the follower's tip, and its COMMIT returns when it is applied there [G71].
    part.change.is_held = request.sent_term != 0;
    has_changes |= !part.change.frames.empty();
  }
  FailoverGrace& grace = replication_.leadership().failover_grace();
  const uint64_t term = replication_.leadership().write_term();
  DQLITE_TRY_VALUE(const uint64_t earlier,
                   admit_commit(request, leased, applier_.outcomes(), term, grace.lasts(Clock::now())));
  grace.prolong(Clock::now());
  if (earlier != 0) {
    for (CommitPart& part : parts) part.after = {.index = earlier};
    if (!terms.is_for_follower) server_.node().await_readers(earlier);
    return Status::ok();
  }
  const Status outcome = server_.node().commit(parts, terms);
  return reply_to_commit(outcome, has_changes, term != replication_.leadership().write_term());
}

}  // namespace dqlite::vfs
