// Part of the simulation in which the disks of several hosts, or of all, go back at once, each to a moment of
// its own. That is more than a cluster can make up for [A13]. What is left and known to be committed must
// stay all the same. The rest may be lost, and a member that can know of the loss must report it.
#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "tests/sim/simulation.h"

namespace dqlite::raft::sim {

void Simulation::restore_many(Random& random) {
  if (has_restored_many_ || !is_whole()) return;
  std::set<int> chosen;
  const bool is_everybody = random.below(3) == 0;
  for (const auto& [number, host] : cluster_.hosts()) {
    if (host->may_be_restored() && (is_everybody || random.below(2) == 0)) chosen.insert(number);
  }
  if (chosen.size() < 2 || random.below(3) != 0) {
    for (const auto& [number, host] : cluster_.hosts()) {
      if (random.below(3) == 0) host->take_snapshot();
    }
    return;
  }
  has_restored_many_ = true;
  for (const int number : chosen) cluster_.host(number).restore();
  for (const int number : chosen) cluster_.host(number).start();
  note_loss(chosen);
}

// True if all hosts run, and each of them knows durably that all have a vote. None may be installing a snapshot, because
// `note_loss` looks only at the Raft logs, and would take that state for lost.
bool Simulation::is_whole() {
  const auto& hosts = cluster_.hosts();
  return std::all_of(hosts.begin(), hosts.end(), [&](const auto& item) {
    SimHost& host = *item.second;
    if (!host.is_running() || host.process()->member() == nullptr) return false;
    const Core& core = host.process()->core();
    const Result<LogStart> known = core.log_start_at(std::min(core.commit_index(), core.durable_index()));
    return known && !core.is_installing() && known->configuration.voter_count() == hosts.size();
  });
}

// Tells the checker what must stay: what a log knows to be committed, what a member heard to be committed and
// any disk still has, and what a majority has.
void Simulation::note_loss(const std::set<int>& gone_back) {
  InvariantChecker& checker = cluster_.world.checker;
  std::vector<EntryId> ends;
  Index kept = 0;
  Index heard = 0;
  Term term = 0;
  for (const auto& [number, host] : cluster_.hosts()) {
    if (!host->is_up())
      return checker.fail("h" + std::to_string(number) + " does not start when its disk went back");
    const Log& log = host->process()->log();
    const Core& core = host->process()->core();
    ends.push_back({log.last_index(), log.term_at(log.last_index())});
    kept = std::max(kept, core.commit_index());
    heard = std::max(heard, core.heard_commit().entry.index);
    term = std::max(term, log.hard_state().term);
    if (gone_back.contains(number)) checker.forget_votes(host->identity.node_id, log.hard_state().term);
  }
  std::sort(ends.begin(), ends.end(),
            [](EntryId a, EntryId b) { return std::pair(a.term, a.index) > std::pair(b.term, b.index); });
  kept = std::max(kept, ends.at(ends.size() / 2).index);
  if (heard <= ends.front().index) kept = std::max(kept, heard);
  checker.lose(kept, ends.front(), term);
  cluster_.world.freshness.lose(checker.highest_commit());
  cluster_.world.unchanged.lose();
  is_loss_known_ = heard > kept;
  for (const int number : gone_back) cluster_.host(number).give_up_behind(kept);
}

void Simulation::check_loss_is_told() {
  InvariantChecker& checker = cluster_.world.checker;
  if (!checker.has_lost_acked()) return;
  for (const auto& [number, host] : cluster_.hosts()) {
    NodeStatus status;
    host->process()->member()->fill(status);
    if (status.warning.find("possible data loss") == std::string::npos) continue;
    cluster_.world.counters[Count::kLossesTold]++;
    return;
  }
  if (is_loss_known_) checker.fail("acknowledged writes are gone, and no node says so");
}

}  // namespace dqlite::raft::sim
