#include "tests/sim/simulation.h"

#include <algorithm>

#include "tests/sim/sim_lease_client.h"

namespace dqlite::raft::sim {

namespace {

constexpr int kMostHosts = 8;
// Time after which a change of the members has ended, however late it was asked for.
constexpr Micros kStillUnderWay = 5 * kSecond;

template <size_t... kNumbers>
std::array<Random, sizeof...(kNumbers)> random_streams(uint64_t seed, std::index_sequence<kNumbers...>) {
  return {Random(Random(seed ^ (kNumbers << 32)).next())...};
}

// A member that goes back to when it was the only voter needs nobody to lead. It is told only if the others
// reach it in time, which cuts and crashes prevent.
void maybe_take_snapshot(SimHost& host) {
  const bool is_alone = host.is_running() && host.process()->member() != nullptr &&
                        host.process()->core().committed_configuration().voter_count() < 2;
  if (host.is_running() && !host.is_damaged() && !is_alone) host.take_snapshot();
}

}  // namespace

Simulation::Simulation(const SimulationOptions& options)
    : options_(options),
      plan_(options.seed, options.without),
      cluster_(options.seed),
      client_random_(options.seed ^ 0x636c69656e74),
      randoms_(random_streams(options.seed, std::make_index_sequence<kFaults>())) {
  if (options.safety != 0) plan_.safety = options.safety;
  cluster_.world.trace.print(options.trace);
  cluster_.options = plan_.options;
  cluster_.plan = plan_.host;
}

std::string Simulation::run() {
  begin();
  cluster_.run_for(plan_.safety);
  if (cluster_.violation().empty()) {
    calm();
    cluster_.run_for(kStillUnderWay);
    freeze_some();
    live();
  }
  Counters& counters = cluster_.world.counters;
  counters[Count::kVirtualSeconds] = cluster_.world.timeline.now() / kSecond;
  counters[Count::kEvents] = cluster_.world.timeline.events_run();
  counters[Count::kCommits] = cluster_.world.checker.commit_count();
  return cluster_.violation();
}

// --- the safety phase ---

void Simulation::begin() {
  for (int number = 1; number <= plan_.hosts; number++) {
    if (plan_.drift > 0)
      cluster_.plan.clock_per_thousand = 1000 - plan_.drift / 2 + client_random_.below(plan_.drift + 1);
    // A single older host would keep all launchers waiting. The class change-version tries that.
    cluster_.plan.is_older_version = client_random_.below(8) == 0 && plan_.interval_of(Fault::kSingle) == 0;
    add_host();
  }
  clients();
  take_care();
  if (plan_.is_early) {
    begin_faults();
  } else {
    const size_t voters = std::min(static_cast<size_t>(plan_.hosts), plan_.options.roles.voters);
    cluster_.await_voters(voters == 2 ? 1 : voters);  // the second voter comes with the third
    begin_faults();
  }
}

void Simulation::add_host() {
  Random& random = randoms_.at(static_cast<size_t>(Fault::kChangeVersion));
  const bool is_older = plan_.interval_of(Fault::kChangeVersion) != 0 && random.below(3) == 0;
  const uint32_t newest =
      cluster_.plan.is_older_version ? kFeatureLevelSubdirectories : kSupportedFeatureLevel;
  cluster_.plan.supported_level = is_older ? kFirstFeatureLevel : newest;
  if (plan_.interval_of(Fault::kReplica) != 0) {
    Random& placement = randoms_.at(static_cast<size_t>(Fault::kReplica));
    cluster_.options.weight = placement.below(3);
    cluster_.options.failure_domain = std::string(placement.below(4), 'd');
  }
  if (plan_.drift > 0) draw_boot_clock();
  cluster_.add_host();
}

void Simulation::add_or_pause_replica(SimHost& host, Random& random) {
  if (host.options.replica.is_standby) return harm_process(Fault::kPause, host, random);
  if (cluster_.hosts().size() >= kMostHosts) return;
  cluster_.options.replica = {true, static_cast<uint32_t>(1000 * random.below(4))};
  add_host();
  cluster_.options.replica = {};
}

void Simulation::begin_faults() {
  cluster_.world.network.set_plan(plan_.network);
  for (size_t i = 0; i < kFaults; i++) {
    if (plan_.interval.at(i) != 0) repeat(static_cast<Fault>(i));
  }
  if (plan_.interval_of(Fault::kSingle) == 0) return;
  for (const auto& [number, host] : cluster_.hosts()) add_launcher(*host);
}

void Simulation::repeat(Fault fault) {
  Random& random = randoms_.at(static_cast<size_t>(fault));
  cluster_.world.timeline.after(random.below(2 * plan_.interval_of(fault)) + 1, [this, fault, &random] {
    if (is_calm_) return;
    happen(fault, random);
    repeat(fault);
  });
}

SimHost& Simulation::any_host(Random& random) {
  // The leader is chosen more often, since faults hurt most there.
  if (SimHost* leads = cluster_.leader(); leads != nullptr && random.below(3) == 0) return *leads;
  return cluster_.host(1 + static_cast<int>(random.below(cluster_.hosts().size())));
}

void Simulation::happen(Fault fault, Random& random) {
  SimHost& host = any_host(random);
  cluster_.world.trace.note(host.number(), name(fault));
  if (fault == Fault::kRestore) return restore(host, random);
  if (fault == Fault::kLoseFile) return lose_file(host, random);
  if (fault == Fault::kReplica) return add_or_pause_replica(host, random);
  if (fault == Fault::kSingle) return disturb_launcher(host, random);
  if (fault == Fault::kFreshRead) return begin_reads(host, random);
  if (fault == Fault::kSlowMember) return slow_down(host, random);
  if (fault == Fault::kSuspend) return suspend(random);
  if (fault == Fault::kRestoreMany) return restore_many(random);
  if (fault == Fault::kReplace) return host.replace_process(random.below(3) == 0);
  if (fault == Fault::kChangeVersion) {
    // No simulated operation needs a level above that of the locks.
    const uint32_t level = kFirstFeatureLevel + static_cast<uint32_t>(random.below(6));
    return host.change_version(level > kFeatureLevelLocks ? kSupportedFeatureLevel : level);
  }
  if (fault <= Fault::kPause) return harm_process(fault, host, random);
  if (fault <= Fault::kHungDisk) return harm_disk(fault, host, random);
  if (fault <= Fault::kClog) return harm_network(fault, host, random);
  operate(fault, host, random);
}

void Simulation::harm_process(Fault fault, SimHost& host, Random& random) {
  if (!host.is_up()) return;
  switch (fault) {
    case Fault::kKill:
      return host.end(SimHost::End::kKill, false);
    case Fault::kPowerLoss:
      return host.end(SimHost::End::kPowerLoss, false);
    case Fault::kCrashInTheMiddle:
      return host.end(random.below(2) == 0 ? SimHost::End::kKill : SimHost::End::kPowerLoss, true);
    case Fault::kCrashInRecovery:
      host.crash_next_start(1 + random.below(10));
      return host.end(SimHost::End::kPowerLoss, random.below(2) == 0);
    case Fault::kStop:
      return host.stop_in_order();
    default: {
      cluster_.world.counters[Count::kPauses]++;
      host.pause();
      const Micros duration = random.below(3) == 0 ? random.below(8 * kSecond) : random.below(kSecond);
      cluster_.world.timeline.after(duration, [&host] { host.resume(); });
    }
  }
}

void Simulation::harm_disk(Fault fault, SimHost& host, Random& random) {
  Counters& counters = cluster_.world.counters;
  switch (fault) {
    case Fault::kDiskError:
      if (!host.is_up()) return;
      counters[Count::kDiskErrors]++;
      return host.fail_disk_at(1 + random.below(20));
    case Fault::kFullDisk:
      host.fill_disk();
      return cluster_.world.timeline.after(random.below(4 * kSecond), [&host] { host.empty_disk(); });
    case Fault::kCorrupt:
      if (!may_be_damaged() || !host.flip_bit()) return;
      counters[Count::kBitFlips]++;
      // Damage is found at the next start or by a later read; both must happen.
      if (random.below(2) == 0) host.end(SimHost::End::kKill, false);
      return;
    default:
      counters[Count::kHungDisks]++;
      return host.hang_disk(random.below(6 * kSecond));
  }
}

void Simulation::restore(SimHost& host, Random& random) {
  if (!host.may_be_restored() || random.below(4) == 0) return maybe_take_snapshot(host);
  if (may_be_damaged() && others_know_all(host)) host.restore();
}

void Simulation::lose_file(SimHost& host, Random& random) {
  using enum SimHost::FileLoss;
  if (random.below(4) == 0) return maybe_take_snapshot(host);
  if (!host.may_lose_file() || !may_be_damaged()) return;
  const std::vector<std::string> paths = host.disk.files();
  const std::string& path = paths.at(random.below(paths.size()));
  const auto loss = static_cast<SimHost::FileLoss>(random.below(static_cast<uint64_t>(kEnd)));
  // An older end of the Raft log is valid, and a flipped bit in its last batch looks like a torn write. Only the
  // other members can notice these losses, as they do after a restore.
  if ((loss == kReverted || loss == kFlipped) && !(host.may_be_restored() && others_know_all(host))) return;
  host.lose_file(path, loss);
}

// True if the others can make up for all that this host forgets when it is restored. They must have every
// entry that it confirmed, and know every term in which it may have voted, or it could vote twice.
bool Simulation::others_know_all(SimHost& host) {
  const Term promised = cluster_.world.checker.promised_term(host.identity.node_id);
  for (const auto& [number, each] : cluster_.hosts()) {
    if (each.get() == &host || !each->is_member()) continue;
    if (!each->is_up() || each->process()->member() == nullptr) return false;
    const Core& core = each->process()->core();
    const bool has_all = core.durable_index() >= cluster_.world.checker.highest_commit();
    if (!has_all || each->process()->log().hard_state().term < promised) return false;
  }
  return true;
}

void Simulation::harm_network(Fault fault, SimHost& host, Random& random) {
  SimNetwork& network = cluster_.world.network;
  SimHost& other = any_host(random);
  Counters& counters = cluster_.world.counters;
  switch (fault) {
    case Fault::kCut: {
      counters[Count::kPartitions]++;
      network.heal();
      // One host is cut off alone, or the hosts are split into two sides.
      const bool is_alone = random.below(2) == 0;
      std::set<int> side;
      for (const auto& [number, each] : cluster_.hosts()) {
        if (is_alone ? number == host.number() : random.below(2) == 0) side.insert(number);
      }
      for (const auto& [a, one] : cluster_.hosts()) {
        for (const auto& [b, two] : cluster_.hosts()) {
          if (side.contains(a) != side.contains(b)) network.cut_one_way(a, b);
        }
      }
      break;
    }
    case Fault::kOneWayCut:
      counters[Count::kOneWayCuts]++;
      network.cut_one_way(host.number(), other.number());
      break;
    default:
      counters[Count::kClogs]++;
      return network.clog(host.number(), other.number(), random.below(4 * kSecond));
  }
  if (random.below(4) != 0)
    cluster_.world.timeline.after(random.below(4 * kSecond), [&network] { network.heal(); });
}

void Simulation::operate(Fault fault, SimHost& host, Random& random) {
  Counters& counters = cluster_.world.counters;
  SimProcess* process = host.is_running() ? host.process() : nullptr;
  if (fault == Fault::kMove) {
    if (host.is_damaged() || !everybody_knows_the_addresses() || !knows_the_cluster(host)) return;
    SimHost& other = any_host(random);
    if (random.below(2) == 0 && &other != &host && !other.is_damaged() && knows_the_cluster(other)) {
      host.move_to(other.address);
      other.move_to(host.address);
      other.end(SimHost::End::kKill, false);
    } else {
      host.move_to("m" + std::to_string(cluster_.world.timeline.now()) + ":1");
    }
    host.end(SimHost::End::kKill, false);
    counters[Count::kMoves]++;
    return;
  }
  if (fault == Fault::kAddMember) {
    if (cluster_.hosts().size() < kMostHosts) add_host();
    return;
  }
  if (process == nullptr) return;
  switch (fault) {
    case Fault::kClockJump:
      counters[Count::kClockJumps]++;
      return process->jump_clock(static_cast<int>(random.below(50)));
    case Fault::kStarvation:
      counters[Count::kStarvedClocks]++;
      return process->starve(random.below(10 * kSecond));
    case Fault::kTransfer:
      return process->hand_over();
    case Fault::kCheckpoint:
      for (const auto& [number, each] : cluster_.hosts()) {
        if (!each->is_running()) continue;
        const bool is_blocked = random.below(3) == 0;
        each->process()->make_checkpoint(is_blocked ? each->process()->state_machine().stream_of(1) : 0);
      }
      return;
    case Fault::kForward: {
      const Micros timeout = random.below(3 * kSecond) + 10 * kMillisecond;
      return process->write_anywhere(random.below(200), timeout);
    }
    case Fault::kDrop: {
      const uint64_t database = 1 + random.below(3);
      const bool raises_level = random.below(4) != 0;
      maybe_downgrade(host, random);
      return process->drop(database, raises_level, random.below(3 * kSecond) + 10 * kMillisecond);
    }
    case Fault::kLease:
      return begin_transactions(host, random);
    case Fault::kRead:
      process->reads().begin_barrier();
      return process->confirm_leadership();
    default:
      change_members(fault, host, random);
  }
}

// Downgrades another host just before a drop that would raise the feature level. The leader does not know of that
// yet, and has to refuse the member later.
void Simulation::maybe_downgrade(const SimHost& dropping, Random& random) {
  const auto is_older = [](const auto& item) {
    return item.second->plan.supported_level < kFeatureLevelSubdirectories;
  };
  if (plan_.interval_of(Fault::kChangeVersion) == 0 || std::ranges::any_of(cluster_.hosts(), is_older))
    return;
  SimHost& host = any_host(random);
  if (&host != &dropping && &host != cluster_.leader()) host.change_version(kFirstFeatureLevel);
}

// Begins some transactions at almost the same time, so that they share a round, or find each other on the tip.
void Simulation::begin_transactions(SimHost& first, Random& random) {
  using Kind = SimTransaction::Kind;
  SimHost* host = &first;
  for (uint64_t count = 1 + random.below(8); count > 0; count--) {
    SimTransaction transaction;
    const uint64_t kind = random.below(12);
    transaction.kind = kind == 0 ? Kind::kRollback : kind <= 2 ? Kind::kLarge : Kind::kSmall;
    if (random.below(3) == 0) transaction.kind = Kind::kUnchanged;
    transaction.step = 1 + random.below(kContents - 1);
    transaction.think_time = random.below(random.below(10) == 0 ? 300 * kMillisecond : kMillisecond);
    transaction.is_active = random.below(2) == 0;
    // Only a short timeout can end within the promise of a round.
    transaction.timeout = random.below(random.below(10) == 0 ? 50 * kMillisecond : kStillUnderWay);
    transactions_.push_back(SimLeaseClient::begin(*host, transaction));
    if (random.below(3) == 0) host = &any_host(random);
  }
  if (random.below(6) == 0) break_links_after(random.below(10 * kMillisecond));
}

void Simulation::break_links_after(Micros delay) {
  cluster_.world.timeline.after(delay, [this] {
    if (SimHost* leads = cluster_.leader()) leads->process()->lease_server().break_links();
  });
}

// True if all members know each other's addresses. They find each other by these, so one moves only when all
// others have heard of the last move.
bool Simulation::everybody_knows_the_addresses() {
  for (const auto& [number, host] : cluster_.hosts()) {
    if (!host->is_up() || host->process()->member() == nullptr) return false;
  }
  for (const Configuration& configuration : cluster_.configurations()) {
    for (const Member& member : configuration.members) {
      const SimHost* host = cluster_.find(member.id);
      if (host != nullptr && host->address != member.address) return false;
    }
  }
  return true;
}

// True if the host knows all members and their addresses durably. After a move it has to find them by itself,
// because they cannot find it.
bool Simulation::knows_the_cluster(SimHost& host) {
  const Core& core = host.process()->core();
  const Result<LogStart> known = core.log_start_at(std::min(core.commit_index(), core.durable_index()));
  if (!known || known->configuration.find(core.self()) == nullptr) return false;
  for (const Configuration& configuration : cluster_.configurations()) {
    for (const Member& member : configuration.members) {
      const Member* durable = known->configuration.find(member.id);
      if (durable == nullptr || durable->address != member.address) return false;
    }
  }
  return true;
}

// Asks any member for a change of one of the leader's members.
void Simulation::change_members(Fault fault, SimHost& asked, Random& random) {
  SimHost* leads = cluster_.leader();
  if (leads == nullptr) return;
  const std::vector<Member> members = leads->process()->core().configuration().members;
  const Member member = members.at(random.below(members.size()));
  MemberChange change;
  change.id = member.id;
  change.role = static_cast<MemberRole>(1 + random.below(3));
  change.action = fault == Fault::kRemoveMember ? MemberAction::kRemove : MemberAction::kSetRole;
  const bool loses_vote = fault == Fault::kRemoveMember || change.role != MemberRole::kVoter;
  if (loses_vote && member.role == MemberRole::kVoter && !may_lose_vote(member.id)) return;
  if (fault == Fault::kRemoveMember && members.size() < 2) return;
  if (loses_vote) vote_is_lost_until_ = cluster_.world.timeline.now() + kStillUnderWay;
  cluster_.world.counters[fault == Fault::kRemoveMember ? Count::kRemovals : Count::kRoleChanges]++;
  for (const auto& [number, host] : cluster_.hosts()) {
    // A host without an ID may still get this one.
    if (!loses_vote && (host->identity.node_id == member.id || !host->is_member())) host->may_vote = true;
  }
  asked.process()->change_members(change, random.below(3 * kSecond));
}

// True if a host may be damaged: one at a time, and only of three voters or more. Standbys count, too, since
// one with a damaged log may be made a voter.
bool Simulation::may_be_damaged() {
  if (cluster_.world.timeline.now() < vote_is_lost_until_) return false;
  // A host that has moved unnoticed and lost its configuration needs join=, which is not simulated.
  if (cluster_.world.counters[Count::kMoves] > 0 && !everybody_knows_the_addresses()) return false;
  for (const auto& [number, each] : cluster_.hosts()) {
    if (each->is_damaged()) return false;
    // A restored host may catch up first, and have its vote suspended afterward.
    if (each->is_up() && each->process()->member() != nullptr && each->process()->core().is_vote_suspended())
      return false;
    // A host that is down may come back with any configuration.
    if (!each->is_up() && each->is_member()) return false;
  }
  for (const Configuration& configuration : cluster_.configurations()) {
    if (configuration.voter_count() < 3) return false;
  }
  return true;
}

// True if the others have a majority without this member, also with a change that was asked for before.
bool Simulation::may_lose_vote(NodeId member) {
  const auto& hosts = cluster_.hosts();
  const bool has_damage =
      std::any_of(hosts.begin(), hosts.end(), [](const auto& item) { return item.second->is_damaged(); });
  if (has_damage && cluster_.world.timeline.now() < vote_is_lost_until_) return false;
  for (const Configuration& configuration : cluster_.configurations()) {
    size_t sound = 0;
    for (const Member& each : configuration.members) {
      SimHost* host = cluster_.find(each.id);
      const bool is_sound = host != nullptr && !host->is_damaged() && each.id != member;
      if (each.role == MemberRole::kVoter && is_sound) sound++;
    }
    const size_t left = configuration.voter_count() - (configuration.is_voter(member) ? 1 : 0);
    if (left == 0 || sound < left / 2 + 1) return false;
  }
  return true;
}

// Starts the hosts that are down or have failed.
void Simulation::take_care() {
  for (const auto& [number, host] : cluster_.hosts()) {
    if (host->is_up() && host->process()->is_poisoned() && !host->is_stopping() && !host->is_paused() &&
        client_random_.below(3) == 0)
      host->end(SimHost::End::kKill, false);
    if (!host->is_up() && client_random_.below(4) == 0) host->start();
  }
  cluster_.world.timeline.after(200 * kMillisecond, [this] { take_care(); });
}

void Simulation::clients() {
  cluster_.world.timeline.after(client_random_.below(2 * plan_.write_interval) + 1, [this] {
    SimHost& host = any_host(client_random_);
    if (host.is_running()) {
      for (uint64_t count = 1 + client_random_.below(4); count > 0; count--) {
        const uint64_t padding = client_random_.below(plan_.padding + 1);
        host.process()->write(client_random_.below(4), padding);
      }
    }
    clients();
  });
}

// --- the liveness phase ---

void Simulation::calm() {
  is_calm_ = true;
  cluster_.world.trace.note(0, "calm");
  SimNetwork& network = cluster_.world.network;
  network.heal();
  network.unclog();
  network.set_plan({});
  if (plan_.interval_of(Fault::kSuspend) != 0) suspend(client_random_);
  for (const auto& [number, host] : cluster_.hosts()) {
    host->empty_disk();
    host->hang_disk(0);
    host->slow_down({});
    host->resume();
    // A leader that cannot read an old entry holds up the members that need it. A restart finds the damage.
    if (host->is_up() && !has_restored_many_ && (host->process()->is_poisoned() || host->is_damaged()))
      host->end(SimHost::End::kKill, false);
    // A member that was downgraded while the level rose is refused until it is upgraded.
    if (plan_.interval_of(Fault::kDrop) != 0 || !launchers_.empty())
      host->change_version(kSupportedFeatureLevel);
    host->crash_next_start(0);
    host->plan.disk = 500;
    host->plan.full_installs = 0;
    if (host->is_up()) host->process()->state_machine().set_full_installs(0);
    if (!host->is_up()) host->start();
  }
}

// True if this member may get a vote from a leader that does not know yet that it is frozen.
bool Simulation::may_be_promoted(NodeId member) {
  for (const Configuration& configuration : cluster_.configurations()) {
    const Member* found = configuration.find(member);
    if (found == nullptr || found->role != MemberRole::kVoter) return true;
  }
  return false;
}

// Freezes some hosts for good. The others are a majority of every configuration that may turn out to be
// valid.
void Simulation::freeze_some() {
  // Addresses travel by way of a leader: members that joined and moved meanwhile may need a host between them
  // to elect one.
  if (cluster_.world.counters[Count::kMoves] > 0 || has_restored_many_) return;
  for (const auto& item : cluster_.hosts()) {
    SimHost* host = item.second.get();
    if (client_random_.below(2) == 0 || host->is_lost() || may_be_promoted(host->identity.node_id)) continue;
    const auto is_out = [&](SimHost& each) { return &each == host || each.is_paused() || each.is_damaged(); };
    if (cluster_.has_majority_without(is_out)) host->pause();
  }
}

void Simulation::live() {
  const Micros limit = 120 * kSecond;
  const uint64_t acked = cluster_.acked();
  const auto has_progress = [&] { return cluster_.acked() > acked + 5; };
  if (!cluster_.run_until(has_progress, limit))
    return cluster_.world.checker.fail("no progress:" + cluster_.describe());
  // The clients end, and all members reach the same state.
  plan_.write_interval = 100000 * kSecond;
  cluster_.run_for(kSecond);
  if (!launchers_.empty()) check_programs_run(limit);
  if (!transactions_.empty()) {
    check_transactions_end();
    if (cluster_.settle(limit)) check_every_member_writes();
  }
  if (plan_.interval_of(Fault::kFreshRead) != 0 && cluster_.settle(limit)) check_leases_work();
  if (!cluster_.settle(limit)) return cluster_.world.checker.fail("not settled:" + cluster_.describe());
  if (SimHost* leads = cluster_.leader())
    cluster_.world.checker.check_acked_are_there(leads->process()->state_machine().state().last.index);
  cluster_.world.unchanged.check_all_were_seen();
  check_loss_is_told();
}

void Simulation::check_transactions_end() {
  const auto has_ended = [](const std::shared_ptr<SimLeaseClient>& each) {
    return each->outcome().has_value() || each->host().is_paused();
  };
  if (!cluster_.run_until([&] { return std::ranges::all_of(transactions_, has_ended); }))
    cluster_.world.checker.fail("a transaction does not end:" + cluster_.describe());
}

// Checks that two writers on each member that gets the log succeed at once, and that no proposal stays on a tip.
void Simulation::check_every_member_writes() {
  InvariantChecker& checker = cluster_.world.checker;
  transactions_.clear();
  for (const Member& member : cluster_.leader()->process()->core().configuration().members) {
    SimHost* host = cluster_.find(member.id);
    if (member.role == MemberRole::kSpare || host == nullptr || !host->is_running()) continue;
    for (int i = 0; i < 2; i++) transactions_.push_back(SimLeaseClient::begin(*host, {}));
  }
  check_transactions_end();
  cluster_.settle();
  for (const std::shared_ptr<SimLeaseClient>& each : transactions_) {
    SimHost& host = each->host();
    const std::string who = "h" + std::to_string(host.number());
    if (each->outcome() != Code::kOk) checker.fail(who + " cannot write:" + cluster_.describe());
    if (host.is_up() && !host.process()->database().is_drained())
      checker.fail(who + " keeps a proposal:" + cluster_.describe());
  }
}

}  // namespace dqlite::raft::sim
