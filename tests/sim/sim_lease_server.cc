#include "tests/sim/sim_lease_server.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

namespace {

// Longest time for which a session still serves what it had received when its link was shut down.
constexpr Micros kLastInput = 2 * kMillisecond;

// Returns what the Committer reports for a proposal that was dropped.
Status failure_of(const Status& reason) {
  const Code code = reason.code();
  const bool keeps_code = code == Code::kUnknown || code == Code::kFull || code == Code::kBusy;
  return {keeps_code ? code : Code::kNotCommitted, ""};
}

}  // namespace

// --- sessions ---

// A lease that was granted outlives its term.
void SimLeaseServer::leadership_changed() {
  grace_.end();
  end_sessions([](const Session& session) { return session.grant.lease == 0; });
  if (database_.write_term() != 0 && database_.outcomes().has_seen_names()) grace_.begin(now());
}

SimLeaseServer::Session* SimLeaseServer::find(const SimLink::Handle& link) {
  const auto session = std::ranges::find(sessions_, link, &Session::link);
  return session == sessions_.end() ? nullptr : &*session;
}

void SimLeaseServer::end_sessions(const std::function<bool(const Session&)>& ends) {
  for (auto next = sessions_.begin(); next != sessions_.end();) {
    const auto session = next++;
    if (!ends(*session)) continue;

    if (session->grant.lease == 0) session->link->reply(Result<sharing::Grant>(vfs::leader_changed()));
    ended_.splice(ended_.end(), sessions_, session);
    if (host_.boot_time() >= session->promised_until) continue;

    // If the lock passed on only at the next tick, that delay would hide a margin that is too small.
    world_.counters[Count::kPromisesKept]++;
    const Micros true_now = world_.timeline.now();
    process_.arrive(std::max(host_.true_time_of(session->promised_until), true_now) - true_now + 1, [] {});
  }
  release_ended();
}

// Does what the destructor of LeasedLock does.
void SimLeaseServer::release_ended() {
  ended_.remove_if([this](const Session& session) {
    if (host_.boot_time() < session.promised_until) return false;
    database_.write_lock().release(&session, now());
    return true;
  });
}

void SimLeaseServer::heartbeat(const SimLink::Handle& link) {
  Session* session = find(link);
  if (session != nullptr && !session->is_shut_down)
    session->ends_at = now() + sim_timings().lease_timeout.load();
}

void SimLeaseServer::release(const SimLink::Handle& link) {
  if (Session* session = find(link)) session->promised_until = {};
  end_link(link);
}

void SimLeaseServer::end_link(const SimLink::Handle& link) {
  end_sessions([&link](const Session& session) { return session.link == link; });
}

void SimLeaseServer::break_links() {
  end_sessions([](const Session& session) { return session.grant.lease != 0; });
  process_.request_iteration();
}

void SimLeaseServer::shut_down(const SimLink::Handle& link) {
  link->shut_down();
  Session* session = find(link);
  if (session == nullptr || std::exchange(session->is_shut_down, true)) return;
  session->ends_at = now() + std::chrono::microseconds(world_.random.below(kLastInput));
}

void SimLeaseServer::acquire(const SimLink::Handle& link, const sharing::Acquire& request) {
  if (database_.write_term() == 0 || (request.is_again == 0 && is_in_grace()))
    return link->reply(Result<sharing::Grant>(vfs::leader_changed()));
  if (find(link) != nullptr) return world_.checker.fail("a link asks for a second lease");
  Session& session = sessions_.emplace_back();
  session.link = link;
  session.reported_at = now();
  session.arrived_at = host_.boot_time();
  session.owed = world_.freshness.owed();
  heartbeat(link);
  session.takes_tip = request.takes_tip != 0 && !host_.plan.is_older_version;
  vfs::WriteLock& lock = database_.write_lock();
  if (lock.acquire(&session, now(), true)) lock.reserve(&session, Deadline::max());
  lock.begin_wait(&session, now());
}

void SimLeaseServer::serve_queue() {
  end_sessions([this](const Session& session) {
    if (now() >= session.ends_at) session.link->shut_down();
    return now() >= session.ends_at;
  });
  vfs::WriteLock& lock = database_.write_lock();
  for (Session& session : sessions_) {
    if (session.grant.lease == 0 && now() >= session.reported_at + sim_timings().queue_report) {
      session.reported_at = now();
      session.link->report_waiting();
    }
    if (lock.state(&session) != vfs::LockState::kReserved) continue;
    lock.end_wait(&session);
    if (!confirm_read_lease(session)) continue;
    const bool sends_tip = session.takes_tip && database_.proposals().fits_grant() && !has_overdue();
    if ((sends_tip || database_.is_drained()) && lock.acquire(&session, now(), false)) grant(session);
  }
  check();
}

// Returns false until this leader has confirmed that it is not deposed [G46]. After a failure it tries again.
bool SimLeaseServer::confirm_read_lease(Session& session) {
  SimReads& reads = process_.reads();
  const bool begins = session.is_confirmed == nullptr || *session.is_confirmed == false;
  if (begins) {
    session.is_confirmed = std::make_shared<std::optional<bool>>();
    reads.read([this, outcome = session.is_confirmed, uses_barrier = !reads.has_lease()](bool is_confirmed) {
      *outcome = is_confirmed;
      if (!is_confirmed || !uses_barrier) return;
      world_.counters[Count::kGrantsAfterBarrier]++;
      process_.request_iteration();
    });
  }
  return *session.is_confirmed == true;
}

void SimLeaseServer::grant(Session& session) {
  sharing::Grant& grant = session.grant;
  grant = {world_.next_lease++, database_.write_term(), process_.state_machine().state().last.index,
           database_.committed().index};
  world_.freshness.check_read(process_.host(), "write grant", grant.applied, session.owed);
  if (session.takes_tip) {
    grant.takes_proposals = 1;
    grant.tip_checksum = database_.tip().checksum;
    for (const vfs::TipProposal& each : database_.proposals().all())
      grant.proposals.push_back({each.key.name, *each.entry});
  }
  promise(session);
  world_.unchanged.granted(grant.term, grant.lease);
  process_.tell_commit();
  session.link->reply(Result<sharing::Grant>(grant));
}

// Does what LeaseSession::promise does on a leader.
void SimLeaseServer::promise(Session& session) {
  if (!process_.reads().confirms(session.grant.term)) return;

  const Deadline granted_at = host_.boot_time();
  const vfs::LockPromise promised = vfs::promise_lock(granted_at - session.arrived_at);
  session.grant.tip_checksum = database_.tip().checksum;
  session.grant.held_us = micros_of(promised.held_for);
  session.promised_until = granted_at + promised.kept_for;
}

void SimLeaseServer::check() {
  const Term term = database_.write_term();
  if (term == 0) return;
  const auto is_valid = [term](const Session& session) { return session.grant.term == term; };
  if (std::ranges::count_if(sessions_, is_valid) > 1) world_.checker.fail("two leases of one term at once");
  if (database_.write_lock().holder() == nullptr && database_.write_lock().queue_size().waiting != 0)
    world_.checker.fail("a writer waits for a free lock");
  for (const vfs::TipProposal& proposal : database_.proposals().all()) {
    const auto own = proposed_.find(proposal.id);
    if (own == proposed_.end() || own->second.term != term)
      world_.checker.fail("the leader of term " + std::to_string(term) + " has the tip of another one");
  }
}

// --- commits ---

void SimLeaseServer::propose_remote(const SimLink::Handle& link, const Change& change) {
  const auto on_decided = [this, link](const Result<Index>& outcome) {
    if (outcome) return;
    world_.counters[Count::kProposalsLost]++;
    shut_down(link);
  };
  Session* session = find(link);
  vfs::WriteLock& lock = database_.write_lock();
  if (session == nullptr || !lock.reserve(session, Deadline::max()) || !lock.acquire(session, now(), false) ||
      change.update.before != database_.tip().checksum ||
      !propose(change, database_.tip(), session->grant.term, on_decided, true)) {
    world_.counters[Count::kProposalsRefused]++;
    link->shut_down();
    return end_link(link);
  }
  if (++session->proposal_count == 2) world_.counters[Count::kRoundsOfSeveral]++;
  heartbeat(link);
}

void SimLeaseServer::commit(const SimLink::Handle& link, const sharing::Commit& request,
                            const Change& change) {
  const Session* session = find(link);
  if (session == nullptr) {
    world_.counters[Count::kLateCommits]++;
    return link->shut_down();
  }
  const vfs::LeasedDatabase leased{"app.db", session->grant.term, database_.committed().index,
                                   database_.tip().checksum == change.update.before};
  release(link);
  if (request.sent_term != 0 && !database_.is_drained())
    return link->reply(Result<Index>(Status(Code::kBusy, "")));
  const Term term = database_.write_term();
  const Result<Index> admitted =
      vfs::admit_commit(request, {&leased, 1}, database_.outcomes(), term, is_in_grace());
  if (!change.is_empty()) count(request, admitted);
  if (admitted) grace_.prolong(now());
  if (!admitted || *admitted != 0) return link->reply(admitted);
  const auto on_decided = [this, link, term, has_changes = !change.is_empty()](const Result<Index>& outcome) {
    const bool is_deposed = term != database_.write_term();
    link->reply(outcome ? outcome : vfs::reply_to_commit(outcome.status(), has_changes, is_deposed));
  };
  if (change.is_empty()) return process_.confirm_leadership(term, on_decided);
  propose(change, database_.tip(), term, on_decided, request.sent_term != 0);
}

void SimLeaseServer::count(const sharing::Commit& request, const Result<Index>& admitted) {
  const Code code = admitted.status().code();
  if (request.sent_term == 0 || code == Code::kBusy) return;
  const Count not_found = code == Code::kUnknown ? Count::kNamesForgotten : Count::kNamesAbsent;
  world_.counters[admitted && *admitted != 0 ? Count::kNamesFound : not_found]++;
}

bool SimLeaseServer::propose(const Change& change, const vfs::CommitMark& base, Term term,
                             OnDecided on_decided, bool is_held) {
  Write write{world_.checker.new_attempt(change.transaction), kLeasedStream, {}};
  write.update = change.update;
  write.follows = base.is_proposed() && !database_.is_drained() ? base.proposal
                                                                : process_.state_machine().state().updated_by;
  Proposal proposal{
      .id = write.id,
      .term = term,
      .bases = {{kLeasedStream, {base.index, base.term}, base.is_proposed() ? base.proposal : 0}},
      .payload = std::make_shared<const Bytes>(encode(write, world_.random.below(2000))),
      .is_held = is_held};
  if (change.is_named)
    proposal.preface = std::make_shared<const Bytes>(encode(Write{0, 0, {}, change.transaction}, 0));
  const uint64_t name = change.is_named ? codec::transaction_name_of(change.transaction) : 0;
  if (!database_.put_on_leaders_tip(
          base, term, {write.id, key_of(name, change.update), change.is_large ? nullptr : proposal.payload}))
    return false;
  proposed_[write.id] = {term, now(), std::move(on_decided)};
  world_.unchanged.proposed(write.id, change.sent_at);
  process_.propose(proposal);
  return true;
}

bool SimLeaseServer::has_overdue() const {
  return !proposed_.empty() && proposed_.begin()->second.at <= now() - timer_.limit();
}

void SimLeaseServer::decided(uint64_t write, const Result<Index>& outcome) {
  const auto item = proposed_.extract(write);
  if (item.empty()) return;
  const Proposed& proposed = item.mapped();
  process_.tell_commit();
  if (outcome) {
    timer_.committed(now() - proposed.at);
  } else {
    database_.discard(write);
  }
  proposed.on_decided(outcome ? outcome : failure_of(outcome.status()));
}

}  // namespace dqlite::raft::sim
