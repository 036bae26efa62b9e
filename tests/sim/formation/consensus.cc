// A model of raft/bootstrap/joiner.h, around the real Founding.
#include "extension/node/formation/formation_driver.h"
#include "tests/sim/formation/world.h"

namespace dqlite::extension::formation::sim {

using raft::Founding;
using raft::NodeState;

void World::observe(Machine& machine) {
  const Process& process = *machine.process;
  Observed seen{.state = process.state, .id = machine.id, .has_asked_listed = process.has_asked_listed};
  if (const Cluster* cluster = machine.cluster) {
    seen.voters = cluster->voters;
    seen.is_alone = cluster->members == 1;
    seen.replays_history = !process.has_data;
    if (process.has_asked_listed && clusters_.size() > 1)
      seen.other_cluster = "join= leads to another cluster";
  } else if (process.founding != nullptr) {
    seen.lacks_founders = process.founding->lacks_machines();
    seen.obstacle = process.founding->problem();
  }
  step(machine, std::move(seen));
}

// The work continues after a timeout.
void World::await_membership(Machine& machine, Deadline deadline, const Done& done) {
  const Process& process = *machine.process;
  if (machine.cluster != nullptr) return done(Status::ok());
  if (!process.failure.is_ok()) return done(Status(process.failure));
  if (now() >= deadline && !process.is_saving_target) return done({Code::kTimeout, "no answer yet"});
  later(machine, 50, [this, &machine, deadline, done] { await_membership(machine, deadline, done); });
}

void World::join(Machine& machine, const Done& done) {
  Process& process = *machine.process;
  const bool is_new = process.state == NodeState::kNew;
  if (is_new && process.is_founding) return done({Code::kRefused, "this node is creating its own cluster"});

  process.failure = {};
  if (is_new && !std::exchange(process.is_saving_target, true)) {
    const Job save = [&machine] { machine.target = machine.join; };
    store(machine, save, [this, &machine, &process](const Status& saved) {
      process.is_saving_target = false;
      process.failure = saved;
      if (saved.is_ok()) begin_asking(machine);
    });
  }
  await_membership(machine, deadline(), done);
}

void World::begin_asking(Machine& machine) {
  Process& process = *machine.process;
  process.state = NodeState::kJoining;
  if (!has_list_) return enter(machine, machines_[0]);

  if (process.founding == nullptr) {
    process.founding = std::make_unique<Founding>(machine.instance, machine.address, machine.promise);
    std::vector<std::string> list;
    for (const base::Address& address : addresses_in(machine.target)) list.push_back(address.text());
    process.founding->set_list(list, 2);
    if (machine.has_file) process.founding->set_summary(raft::DataSummary::of({{kDatabase}}));
  }
  process.founding->failed_to_found();
  later(machine, 200, [this, &machine] { ask_all(machine); });
}

void World::ask_all(Machine& machine) {
  const std::vector<Founding::Question> questions = machine.process->founding->begin_round();
  for (const Founding::Question& question : questions)
    later(machine, 1 + random_.below(50), [this, &machine, question] { ask_one(machine, question); });
  if (questions.empty()) end_round(machine);
}

void World::ask_one(Machine& machine, const Founding::Question& question) {
  Machine& other = machines_[question.position];
  Founding::Sighting seen{.failure = "no answer"};
  if (other.process != nullptr && other.cluster != nullptr) {
    seen = {Founding::Sighting::Kind::kMember,
            "",
            other.instance,
            other.address,
            {0, other.cluster->founder->instance}};
  } else if (other.process != nullptr && other.process->founding != nullptr) {
    const Founding::Answer answer = other.process->founding->answer(question.request);
    other.promise = answer.promise.value_or(other.promise);
    if (!is_fault(20))
      seen = {Founding::Sighting::Kind::kNew, "", other.instance, other.address, {}, answer.reply};
  }

  Founding& founding = *machine.process->founding;
  founding.heard(founding.round(), question.position, seen);
  if (founding.is_round_over()) end_round(machine);
}

void World::end_round(Machine& machine) {
  const Founding::Step next = machine.process->founding->next();
  if (next.kind == Founding::Step::Kind::kContinue) return ask_all(machine);
  if (next.kind == Founding::Step::Kind::kJoin) return enter(machine, machines_[next.position]);
  if (next.kind == Founding::Step::Kind::kFound) return found(machine);
  begin_asking(machine);
}

// The refusal of a single address makes the node new again.
void World::enter(Machine& machine, Machine& member) {
  later(machine, 200, [this, &machine, &member] {
    if (!has_list_ && machine.process->is_first_join && is_fault(4)) {
      machine.target.clear();
      machine.was_refused = true;
      machine.process->state = NodeState::kNew;
      machine.process->failure = {Code::kRefused, "the address is in use"};
      return;
    }
    if (member.process == nullptr || member.cluster == nullptr) return begin_asking(machine);

    const Job save = [&machine, cluster = member.cluster,
                      reservations = member.process->reservations.encode()] {
      machine.reservations = reservations;
      machine.cluster = cluster;
      machine.id = ++cluster->members;
      machine.target.clear();
    };
    store(machine, save, [this, &machine](const Status& saved) {
      saved.is_ok() ? become_member(machine) : begin_asking(machine);
    });
  });
}

void World::found(Machine& machine) {
  Process& process = *machine.process;
  process.is_founding = true;
  const Done end = [this, &machine, &process](const Status& result) {
    process.is_founding = false;
    if (result.is_ok()) return become_member(machine);

    process.failure = result;
    if (process.founding != nullptr) begin_asking(machine);
  };

  const Request first{.kind = Request::Kind::kFirstState, .began = now()};
  perform(machine, step(machine, first), first, [](const Status&) {});
  const Verdict verdict = process.formation.admit(first);
  if (verdict.kind == Verdict::Kind::kRefuse) return end(verdict.cause);
  if (verdict.kind != Verdict::Kind::kProceed)
    return later(machine, 50, [this, &machine] { found(machine); });

  // A file that no open has offered yet is only reserved.
  const bool is_restored = process.formation.restored_index() != 0;
  const bool has_offer = machine.has_file && (process.founding == nullptr || random_.below(2) == 0);
  require(is_restored || data_ < Data::kRestoredArchive,
          "no empty cluster is founded beside an archive with data");
  if (process.founding != nullptr) process.reservations.replace(process.founding->machines_with_data());

  const Job save = [this, &machine, &process, is_restored, has_offer] {
    require(clusters_.empty() || was_ordered_, "machines with the same join form one cluster");
    machine.reservations = process.reservations.encode();
    machine.cluster = &clusters_.emplace_back(Cluster{&machine, is_restored || has_offer});
    machine.id = 1;
    machine.target.clear();
  };
  store(machine, save, end);
}

void World::become_member(Machine& machine) {
  Process& process = *machine.process;
  process.state = NodeState::kLeaderless;
  process.has_data = machine.id == 1;
  require(process.reservations.replace(machine.reservations).is_ok(), "reservations can be read");

  later(machine, delay_ms(), [&process] { process.has_asked_listed = true; });
  later(machine, delay_ms(), [this, &machine, &process] {
    process.has_data = true;
    if (machine.id == 3) machine.cluster->voters = 3;
    if (machine.id == 1) step(machine, LeadershipChanged{2});
  });
}

}  // namespace dqlite::extension::formation::sim
