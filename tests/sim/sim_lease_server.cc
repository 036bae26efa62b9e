#include "tests/sim/sim_lease_server.h"

#include <algorithm>
#include <utility>

#include "tests/sim/sim_process.h"

namespace dqlite::raft::sim {

const vfs::LockTimings& sim_timings() {
  static const vfs::LockTimings kTimings{.lease_timeout{std::chrono::milliseconds(200)}};
  return kTimings;
}

SimLeaseServer::SimLeaseServer(World& world, SimProcess& process) : world_(world), process_(process) {
  checks_.on_failure([this](const Status& reason) { world_.checker.fail(reason.message()); });
}

Deadline SimLeaseServer::now() const {
  return Deadline(std::chrono::microseconds(world_.timeline.now()));
}

// Proposals of earlier terms were discarded from the tip, whether they are decided or not.
bool SimLeaseServer::is_drained() const {
  return std::ranges::none_of(proposed_, [this](const auto& item) { return item.second.term == term_; });
}

// Does what DatabaseSet does when leadership is lost or gained. A lease that was granted outlives its term.
void SimLeaseServer::follow_term() {
  const Term before = std::exchange(term_, process_.state_machine().leads());
  if (term_ == before) return;
  lock_.end_term();
  grace_.end();
  end_sessions([](const Session& session) { return session.grant.lease == 0; });
  if (term_ != 0 && outcomes_.has_seen_names()) grace_.begin(now());
}

void SimLeaseServer::end_sessions(const std::function<bool(const Session&)>& ends) {
  sessions_.remove_if([&](const Session& session) {
    if (!ends(session)) return false;
    if (session.grant.lease == 0) session.reply(vfs::leader_changed());
    lock_.release(&session, now());
    return true;
  });
}

void SimLeaseServer::acquire(const sharing::Acquire& request, Reply<sharing::Grant> reply) {
  follow_term();
  if (term_ == 0 || (request.is_again == 0 && grace_.lasts(now()))) return reply(vfs::leader_changed());
  Session& session = sessions_.emplace_back();
  session.reply = std::move(reply);
  if (lock_.acquire(&session, now(), true)) lock_.reserve(&session, Deadline::max());
  lock_.begin_wait(&session, now());
}

void SimLeaseServer::serve_queue() {
  follow_term();
  end_sessions([this](const Session& session) {
    return session.grant.lease != 0 && now() >= session.granted_at + sim_timings().lease_timeout.load();
  });
  for (Session& session : sessions_) {
    if (lock_.state(&session) != vfs::LockState::kReserved) continue;
    lock_.end_wait(&session);
    if (!is_drained() || !lock_.acquire(&session, now(), false)) return;
    const SimStateMachine& state = process_.state_machine();
    session.grant = {world_.next_lease++, term_, state.state().last.index, state.newest(kLeasedStream).index};
    session.granted_at = now();
    process_.tell_commit();
    session.reply(session.grant);
  }
  const auto is_valid = [this](const Session& session) {
    return session.grant.lease != 0 && session.grant.term == term_;
  };
  if (std::ranges::count_if(sessions_, is_valid) > 1) world_.checker.fail("two leases of one term at once");
  if (lock_.holder() == nullptr && lock_.queue_size().waiting != 0)
    world_.checker.fail("a writer waits for a free lock");
}

void SimLeaseServer::release(uint64_t lease) {
  end_sessions([lease](const Session& session) { return session.grant.lease == lease; });
}

void SimLeaseServer::commit(const sharing::Commit& request, Reply<Index> reply) {
  follow_term();
  const sharing::Commit::Part& part = request.parts.front();
  const auto session =
      std::ranges::find(sessions_, part.lease, [](const Session& each) { return each.grant.lease; });
  if (session == sessions_.end()) {
    world_.counters[Count::kLateCommits]++;
    return reply(Status(Code::kBusy, ""));
  }
  const EntryId tip = process_.state_machine().newest(kLeasedStream);
  const vfs::LeasedDatabase database{"app.db", session->grant.term, tip.index,
                                     content_after(tip) == part.base_checksum};
  release(part.lease);
  const Result<Index> admitted =
      vfs::admit_commit(request, {&database, 1}, outcomes_, term_, grace_.lasts(now()));
  count(request, admitted);
  if (!admitted || *admitted != 0) return reply(admitted);
  grace_.prolong(now());
  const uint64_t name = request.name & ~vfs::Outcomes::kNameBit;
  const Write write{world_.checker.new_attempt(name), kLeasedStream, tip};
  proposed_[write.id] = {term_, std::move(reply)};
  process_.propose({.id = write.id,
                    .term = term_,
                    .bases = {{kLeasedStream, tip}},
                    .payload = std::make_shared<const Bytes>(encode(write, world_.random.below(2000))),
                    .preface = std::make_shared<const Bytes>(encode(Write{0, 0, {}, name}, 0))});
}

void SimLeaseServer::count(const sharing::Commit& request, const Result<Index>& admitted) {
  const Code code = admitted.status().code();
  if (request.sent_term == 0 || code == Code::kBusy) return;
  const Count not_found = code == Code::kUnknown ? Count::kNamesForgotten : Count::kNamesAbsent;
  world_.counters[admitted && *admitted != 0 ? Count::kNamesFound : not_found]++;
}

void SimLeaseServer::applied(const Entry& entry) {
  if (entry.kind != EntryKind::kCommand) return outcomes_.applied(entry.index);
  outcomes_.applying(entry.index, entry.term);
  const uint64_t name = decode_write(entry.payload).announces;
  if (name != 0) outcomes_.announced(vfs::Outcomes::name_of(name), entry.index, entry.term);
}

void SimLeaseServer::decided(uint64_t write, const Result<Index>& outcome) {
  const auto item = proposed_.extract(write);
  if (item.empty()) return;
  const Proposed& proposed = item.mapped();
  process_.tell_commit();
  if (outcome) return proposed.reply(outcome);
  // The Committer reports every certain failure as kNotCommitted.
  const Status failure(outcome.status().code() == Code::kUnknown ? Code::kUnknown : Code::kNotCommitted, "");
  proposed.reply(vfs::reply_to_commit(failure, true, proposed.term != process_.state_machine().leads()));
}

}  // namespace dqlite::raft::sim
