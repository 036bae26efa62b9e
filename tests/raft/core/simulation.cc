#include "tests/raft/core/simulation.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {

namespace {

constexpr int kElectionTicks = 10;
constexpr Index kFirstBase = 100;
constexpr size_t kMostMembers = 6;

}  // namespace

void Simulation::Counts::add(const Counts& other) {
  elections += other.elections;
  commits += other.commits;
  crashes += other.crashes;
  proposals += other.proposals;
  refused_bases += other.refused_bases;
  membership_changes += other.membership_changes;
  transfers += other.transfers;
  transfers_done += other.transfers_done;
  reads += other.reads;
  reads_done += other.reads_done;
  snapshots += other.snapshots;
  installs += other.installs;
  log_reads += other.log_reads;
  corruptions += other.corruptions;
  repairs += other.repairs;
  early_commits += other.early_commits;
}

Simulation::Simulation(uint64_t seed)
    : Cluster(1 + static_cast<int>(Random(seed).below(5)), kFirstBase), random_(seed) {
  auto rate = [this](int most) {
    return chance(400) ? 0 : static_cast<int>(random_.below(static_cast<uint64_t>(most)));
  };
  shape_.loss = rate(300);
  shape_.duplicate = rate(200);
  shape_.disk_speed = 100 + static_cast<int>(random_.below(900));
  shape_.crash = rate(12);
  shape_.partition = rate(12);
  shape_.membership = rate(25);
  shape_.transfer = rate(10);
  shape_.read = rate(400);
  shape_.compact = rate(30);
  shape_.propose = 20 + rate(200);
  shape_.pause = rate(8);
  shape_.wake = 3 + static_cast<int>(random_.below(40));
  shape_.storm = rate(60);
  shape_.network_speed = 1 + static_cast<int>(random_.below(3 * members.size() + 1));
  shape_.tell_commit = rate(1000);
  shape_.leases = rate(500);
  shape_.full = rate(30);
  shape_.corrupt = chance(500) ? 0 : static_cast<int>(random_.below(600));
  if (chance(300)) {
    // Leaders change faster than messages arrive, and each one leaves some uncommitted entries.
    shape_.storm = 50 + static_cast<int>(random_.below(150));
    shape_.membership = rate(300);
    shape_.propose = rate(200);
    shape_.network_speed = 1 + static_cast<int>(random_.below(5));
    shape_.transfer = rate(40);
  }
  const CoreOptions options{.election_ticks = kElectionTicks,
                            .max_message_bytes = 64 + random_.below(400),
                            .max_inflight_messages = 1 + random_.below(6),
                            .max_inflight_bytes = 100 + random_.below(2000),
                            .max_uncommitted_bytes = 300 + random_.below(3000),
                            .max_voters = chance(300) ? 2 : kMostMembers,
                            .gathered_bytes = 1 + random_.below(300),
                            .cache_bytes = random_.below(3000)};
  for (auto& [id, m] : members) {
    m->options = options;
    m->options.self = id;
    m->options.seed = seed;
    Cluster::restart(id);
  }
}

TestMember& Simulation::any() {
  auto found = members.begin();
  std::advance(found, static_cast<std::ptrdiff_t>(random_.below(members.size())));
  return *found->second;
}

TestMember* Simulation::any_live() {
  TestMember& m = any();
  return m.core && !frozen_.contains(m.id) ? &m : nullptr;
}

void Simulation::move_network() {
  if (network.empty()) return;
  // Delivers messages mostly in order, as TCP does, and sometimes out of order.
  const size_t at = chance(700) ? 0 : random_.below(network.size());
  const Message message = network[at];
  if (!chance(shape_.duplicate)) network.erase(network.begin() + static_cast<std::ptrdiff_t>(at));
  if (chance(shape_.loss)) return;
  if (frozen_.contains(message.to)) return;
  deliver(message);
  while (network.size() > 400)
    network.erase(network.begin() + static_cast<std::ptrdiff_t>(random_.below(network.size())));
}

void Simulation::move_disks(TestMember& m) {
  if (chance(shape_.disk_speed) && !full_.contains(m.id)) write_one(m);
  if (chance(shape_.disk_speed)) apply_some(m, 1 + random_.below(20));
  if (chance(shape_.disk_speed) && answer_log_read(m)) counts_.log_reads++;
  if (chance(shape_.disk_speed) && m.install) {
    const bool ok = !chance(100);
    finish_install(m, ok);
    if (ok) counts_.installs++;
  }
  if (!m.snapshots.empty() && chance(shape_.disk_speed)) {
    const NodeId peer = m.snapshots.front().peer;
    m.snapshots.erase(m.snapshots.begin());
    counts_.snapshots++;
    if (chance(100)) {
      m.core->snapshot_sent(peer, {}, false);
      collect(m);
    } else {
      send_snapshot(m, peer);
    }
  }
  // A sender gives up a snapshot that nobody answers.
  if (chance(20)) {
    for (const auto& [id, other] : members) {
      m.core->snapshot_sent(id, {}, false);
    }
    collect(m);
  }
}

// Early commits must be safe with any holders, also with those that are no voters or no members.
void Simulation::grant_leases(TestMember& m) {
  if (m.core->role() != Role::kLeader) return;

  LeaseHolders holders;
  for (const auto& [id, other] : members) {
    if (chance(650)) holders.members.push_back(id);
  }
  holders.has_unknown = chance(50);
  m.core->set_lease_holders(std::move(holders));
  collect(m);
}

// At a crash the disk may have more than the core was told, and its last write may be torn.
void Simulation::crash_now(TestMember& m) {
  counts_.crashes++;
  while (!m.writes.empty() && chance(400)) {
    m.disk.write(m.writes.front());
    m.writes.pop_front();
  }
  if (!m.writes.empty() && chance(300)) {
    flush_writes_at_crash(m, m.writes.front(), random_.below(m.writes.front().entries.size() + 1));
  }
  crash(m.id);
  std::erase_if(reads_, [&](const auto& read) { return read.second.member == m.id; });
}

bool Simulation::is_any_damaged() const {
  return std::any_of(members.begin(), members.end(),
                     [](const auto& member) { return member.second->disk.vote_suspended_below != 0; });
}

// Damages a member's log while the member is down: it loses the end, some of which it may have acknowledged.
// Only one member at a time, and only one that the others can do without.
void Simulation::corrupt(TestMember& m) {
  const bool others_live = std::any_of(members.begin(), members.end(),
                                       [](const auto& member) { return member.second->core != nullptr; });
  if (is_any_damaged() || !others_live || !can_spare(m.id)) return;
  const Index kept = std::max(m.durable_state_machine.last.index, m.disk.start.last.index);
  m.disk.corrupt(kept + 1 + random_.below(m.disk.last_index() - kept + 1));
  counts_.corruptions++;
}

void Simulation::restart_now(TestMember& m) {
  generations_[m.id]++;
  if (chance(shape_.corrupt)) corrupt(m);
  m.poisoned.reset();
  m.leadership.clear();
  m.proposals.clear();
  m.reads.clear();
  m.snapshots.clear();
  m.transfer.reset();
  tips_.erase(m.id);
  restart(m.id);
}

void Simulation::fault() {
  TestMember& m = any();
  if (m.core && chance(shape_.crash)) crash_now(m);
  if (!m.core && chance(60) && !retired_.contains(m.id)) restart_now(m);
  if (chance(shape_.partition)) partition(m);
  if (!cuts.empty() && chance(10)) heal();
  if (m.core && chance(shape_.pause)) frozen_.insert(m.id);
  if (const NodeId lead = leader(); lead != 0 && chance(shape_.pause)) frozen_.insert(lead);
  if (!frozen_.empty() && chance(shape_.wake)) frozen_.clear();
  if (chance(shape_.full)) full_.insert(m.id);
  if (!full_.empty() && chance(shape_.wake)) full_.clear();
  if (chance(shape_.storm)) storm();
}

void Simulation::partition(TestMember& m) {
  switch (random_.below(5)) {
    case 0:
      heal();
      break;
    case 1:
      isolate(m.id);
      break;
    case 2:
      cut_one_way(m.id, any().id);
      break;
    case 3:
      if (const NodeId lead = leader(); lead != 0) isolate(lead);
      break;
    default: {
      // Splits the members into two sides.
      heal();
      std::set<NodeId> side;
      for (const auto& [id, unused] : members) {
        if (chance(500)) side.insert(id);
      }
      for (const auto& [a, unused_a] : members) {
        for (const auto& [b, unused_b] : members) {
          if (side.contains(a) != side.contains(b)) cut_one_way(a, b);
        }
      }
    }
  }
}

// The clocks of some members jump: they stop believing in their leader and campaign, while others still
// follow it.
void Simulation::storm() {
  for (auto& [id, m] : members) {
    if (!m->core || frozen_.contains(id) || chance(500)) continue;
    for (uint64_t ticks = random_.below(2 * kElectionTicks); ticks > 0; ticks--) {
      tick(id);
      write_one(*m);
    }
  }
}

void Simulation::client() {
  TestMember* m = any_live();
  if (m == nullptr) return;
  if (chance(shape_.propose)) propose_stream(*m);
  if (chance(shape_.read)) read(*m);
  if (chance(shape_.transfer)) {
    m->core->transfer(chance(300) ? 0 : any().id);
    counts_.transfers++;
    collect(*m);
  }
  if (chance(shape_.compact)) compact(*m, random_.below(30));
}

void Simulation::read(TestMember& m) {
  const uint64_t id = next_id_++;
  const Term term = chance(500) ? m.core->term() : 0;
  reads_[id] = {m.id, generations_[m.id], term != 0 ? observer.highest_commit : observer.highest_change};
  m.core->read(id, term);
  counts_.reads++;
  if (chance(500)) collect(m);
}

// Proposes like the databases: only when the term's no-op is applied here, each time on the entry that was
// appended last, and after a refusal on the applied state. Sometimes the base is wrong, and the proposal must
// be refused.
void Simulation::propose_stream(TestMember& m) {
  if (m.core->role() != Role::kLeader) return;
  if (chance(200)) {
    m.core->propose({.id = next_id_++, .payload = command("free " + std::to_string(next_id_))});
    collect(m);
    return;
  }
  Index noop = 0;
  for (const LeadershipEvent& event : m.leadership) noop = event.gained ? event.noop : 0;
  if (noop == 0 || m.state_machine.last.index < noop) return;
  Tip& tip = tips_[m.id];
  if (tip.term != m.core->term()) tip = {m.core->term(), m.state_machine.streams};
  const uint64_t count = 1 + random_.below(4);
  for (uint64_t i = 0; i < count; i++) {
    const uint64_t stream = 1 + random_.below(3);
    EntryId base = tip.newest[stream];
    // The core can check a base only after the stream's first entry of this term. Before that it relies on
    // the state machine.
    if (base.index > noop && chance(50)) base.index--;
    const bool wrong_term = chance(30);
    const uint64_t id = next_id_++;
    m.core->propose({.id = id,
                     .term = wrong_term ? m.core->term() - 1 : m.core->term(),
                     .bases = {{stream, base}},
                     .payload = stream_command(stream, base, id)});
    if (chance(500)) collect(m);
    collect(m);
    counts_.proposals++;
    const ProposalOutcome outcome = m.proposals.back();
    if (outcome.status) {
      if (wrong_term) observer.fail("a proposal of another term was appended");
      tip.newest[stream] = outcome.entry;
    } else {
      counts_.refused_bases += outcome.status.code() == Code::kNotCommitted ? 1 : 0;
      return;
    }
  }
}

void Simulation::operate() {
  TestMember* m = any_live();
  if (m == nullptr || !chance(shape_.membership)) return;
  // Any member that believes to lead may do it.
  for (auto& [id, other] : members) {
    if (other->core && other->core->role() == Role::kLeader && chance(500)) m = other.get();
  }
  if (m->core->role() != Role::kLeader) return;
  const Configuration before = m->core->configuration();
  const uint64_t kind = random_.below(4);
  bool done = false;
  if (kind == 0 && members.size() < kMostMembers) {
    const uint64_t instance = 5000 + next_id_++;
    done = m->core->add_member(instance, "host" + std::to_string(instance) + ":1").is_ok();
  } else if (kind == 1) {
    done = m->core->remove_member(any().id).is_ok();
  } else if (kind == 2) {
    const auto role = static_cast<MemberRole>(1 + random_.below(3));
    done = m->core->change_role(any().id, role).is_ok();
  } else if (kind == 3) {
    const uint64_t port = next_id_++;
    done = m->core->change_addresses({{any().id, "moved:" + std::to_string(port)}}).is_ok();
  }
  if (done) counts_.membership_changes++;
  collect(*m);
}

// Starts each new member when the entry that adds it is committed.
void Simulation::create_joiners() {
  std::map<NodeId, CoreOptions> joiners;
  for (const auto& [id, m] : members) {
    if (!m->core || m->poisoned) continue;
    const auto committed = m->core->log_start_at(m->core->commit_index());
    if (!committed) continue;
    for (const Member& member : committed.value().configuration.members) {
      if (!members.contains(member.id)) joiners[member.id] = m->options;
    }
  }
  for (auto& [id, options] : joiners) {
    TestMember& joiner = add_blank(id);
    joiner.options = options;
    joiner.options.self = id;
    Cluster::restart(id);
  }
}

void Simulation::check_outcomes(TestMember& m) {
  for (const ReadOutcome& outcome : m.reads) {
    const auto found = reads_.find(outcome.id);
    if (found == reads_.end()) continue;
    if (outcome.status) {
      counts_.reads_done++;
      if (outcome.index < found->second.committed_before) {
        observer.fail("stale read: member " + std::to_string(m.id) + " confirmed index " +
                      std::to_string(outcome.index) + ", but " +
                      std::to_string(found->second.committed_before) + " was committed before it began");
      }
    }
    reads_.erase(found);
  }
  m.reads.clear();
  if (m.transfer && m.transfer->is_ok()) counts_.transfers_done++;
  m.transfer.reset();
  if (m.poisoned) observer.fail("member " + std::to_string(m.id) + " is poisoned: " + m.poisoned->message());
}

// A wrong early commit rarely leads to a lost entry, so the rule itself is checked. A damaged disk may have lost the entry since.
void Simulation::check_early_commit(const TestMember& follower, EntryId entry) {
  counts_.early_commits++;
  const Result<LogStart> known = follower.core->log_start_at(entry.index);
  if (!known) return;

  const auto has_stored = [&](const Member& voter) {
    if (voter.role != MemberRole::kVoter || !members.contains(voter.id)) return false;
    const TestDisk& disk = member(voter.id).disk;
    const Index start = disk.start.last.index;
    if (disk.vote_suspended_below != 0 || entry.index <= start) return true;
    return entry.index <= disk.last_index() && disk.entries[entry.index - start - 1].term == entry.term;
  };
  const auto copies = static_cast<size_t>(std::ranges::count_if(known->configuration.members, has_stored));
  if (copies < known->configuration.quorum())
    observer.fail(name(follower) + " committed " + name(entry) + " before a majority had stored it");
}

void Simulation::step() {
  fault();
  for (auto& [id, m] : members) {
    if (!m->core || frozen_.contains(id)) continue;
    move_disks(*m);
    if (chance(shape_.tell_commit)) tell_commit(*m);
    if (chance(shape_.leases)) grant_leases(*m);
    if (chance(clock_speed_.try_emplace(id, 30 + static_cast<int>(random_.below(250))).first->second))
      tick(id);
  }
  const uint64_t deliveries = random_.below(static_cast<uint64_t>(shape_.network_speed) + 1);
  for (uint64_t i = 0; i < deliveries; i++) move_network();
  client();
  operate();
  after_step();
}

void Simulation::after_step() {
  for (auto& [id, m] : members) {
    if (m->core) check_outcomes(*m);
  }
  for (const auto& [id, entry] : std::exchange(observer.early_commits, {}))
    check_early_commit(member(id), entry);
  create_joiners();
}

std::string Simulation::run(int steps) {
  for (int i = 0; i < steps && observer.violation.empty(); i++) step();
  if (observer.violation.empty()) observer.violation = live();
  for (const auto& [id, m] : members) {
    for (const LeadershipEvent& event : m->leadership) counts_.elections += event.gained ? 1 : 0;
  }
  counts_.repairs = counts_.corruptions - (is_any_damaged() ? 1 : 0);
  counts_.commits += static_cast<int>(observer.highest_commit - kFirstBase);
  return observer.violation;
}

// True if every configuration that any member knows has a majority without `frozen`.
bool Simulation::can_spare(NodeId frozen) const {
  for (const auto& [id, m] : members) {
    if (!m->core) continue;
    const Configuration newest = m->core->configuration();
    const auto committed = m->core->log_start_at(m->core->commit_index());
    for (const Configuration& c : {newest, committed ? committed.value().configuration : newest}) {
      // The member may become a voter in the moment in which it freezes, and a cluster of one would not
      // survive that.
      if (c.find(frozen) != nullptr && c.find(frozen)->promote) return false;
      if (c.voter_count() > 0 && c.is_voter(frozen) && c.voter_count() - 1 < c.quorum()) return false;
    }
  }
  return true;
}

void Simulation::calm() {
  heal();
  frozen_.clear();
  full_.clear();
  shape_.corrupt = 0;
  for (auto& [id, m] : members) {
    if (!m->core) restart_now(*m);
  }
  const NodeId candidate = any().id;
  if (chance(400) && !is_any_damaged() && can_spare(candidate)) frozen_.insert(candidate);
  shape_ = {};
  shape_.disk_speed = 1000;
}

// Advances every clock by one tick, and carries out all that follows from that.
void Simulation::calm_tick() {
  for (auto& [id, m] : members) {
    if (!frozen_.contains(id)) tick(id);
  }
  for (int round = 0; round < 50 && (round == 0 || !network.empty()); round++) {
    for (size_t left = network.size(); left > 0; left--) {
      const Message message = std::move(network.front());
      network.pop_front();
      if (!frozen_.contains(message.to)) deliver(message);
    }
    for (auto& [id, m] : members) {
      if (frozen_.contains(id)) continue;
      while (!m->writes.empty()) write_one(*m);
      move_disks(*m);
    }
  }
  after_step();
}

// True if all members to which the leader replicates have applied `target`, and all that can be promoted are voters.
bool Simulation::is_everywhere(const TestMember& leading, Index target) const {
  if (leading.core->applied_index() < target) return false;

  int waiting_for_vote = 0;
  for (const Member& other : leading.core->configuration().members) {
    if (other.role == MemberRole::kSpare || frozen_.contains(other.id)) continue;
    if (members.at(other.id)->core->applied_index() < target) return false;
    if (other.role == MemberRole::kStandby && other.promote) waiting_for_vote++;
  }

  const size_t voters = leading.core->configuration().voter_count();
  if (voters >= leading.options.max_voters) return true;

  const bool needs_a_third = voters == 1 && leading.options.max_voters > 2;
  return waiting_for_vote == 0 || (waiting_for_vote == 1 && needs_a_third);
}

std::string Simulation::live() {
  // A damaged member has no vote until a leader has repaired it. After a change of the membership the others
  // may be no majority, so this run cannot promise progress.
  if (is_any_damaged() && shape_.membership != 0) return {};
  calm();
  Index target = 0;  // 0: nothing proposed yet
  Term proposed_in = 0;
  int stable = 0;
  for (int ticks = 0; ticks < 3000; ticks++) {
    calm_tick();
    if (!observer.violation.empty()) return observer.violation;
    // Progress means that a new command is applied by all members, and that this lasts.
    const NodeId lead = leader();
    if (lead == 0 || frozen_.contains(lead)) {
      target = 0;
      continue;
    }
    TestMember& m = member(lead);
    // Another leader may rightly lack the entry.
    if (m.core->term() != proposed_in) target = 0;
    if (target == 0) {
      proposed_in = m.core->term();
      m.core->propose({.id = next_id_++, .payload = command("live")});
      collect(m);
      if (m.proposals.back().status) target = m.proposals.back().entry.index;
      continue;
    }
    stable = is_everywhere(m, target) ? stable + 1 : 0;
    if (stable > 3 * kElectionTicks) return {};
  }
  return describe();
}

std::string Simulation::describe() const {
  std::string state = "no progress:";
  for (const auto& [id, m] : members) {
    state += " [" + std::to_string(id) + (frozen_.contains(id) ? " frozen" : "") + " role " +
             std::to_string(static_cast<int>(m->core->role())) + " term " + std::to_string(m->core->term()) +
             " last " + name(m->core->last()) + " commit " + std::to_string(m->core->commit_index()) +
             " applied " + std::to_string(m->core->applied_index()) + " members";
    for (const PeerStatus& peer : m->core->peers()) {
      const Member& other = peer.member;
      state += " " + std::to_string(other.id) +
               (other.role == MemberRole::kVoter   ? "v"
                : other.role == MemberRole::kSpare ? "s"
                : other.promote                    ? "p"
                                                   : "-");
      state += ":" + std::to_string(peer.match);
    }
    state += "]";
  }
  return state;
}

}  // namespace dqlite::raft
