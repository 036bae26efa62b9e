#include "tests/sim/formation/world.h"

#include "extension/node/formation/formation_driver.h"

namespace dqlite::extension::formation::sim {

using raft::NodeState;
using raft::sim::kMillisecond;
using raft::sim::kSecond;
using Kind = Request::Kind;

World::World(uint64_t seed)
    : random_(seed),
      data_(static_cast<Data>(seed % 5)),
      has_list_(seed % 3 != 0),
      has_orders_(seed % 4 == 0) {
  for (size_t i = 0; i < machines_.size(); i++) {
    machines_[i].address = "db" + std::to_string(i) + ":9001";
    machines_[i].instance = 1 + random_.below(1ULL << 40);
    if (i != 0) machines_[i].join = "db0:9001";
    if (has_list_) machines_[i].join = "db0:9001,db1:9001,db2:9001";
  }
  machines_[0].has_file = data_ == Data::kFile;
}

std::string World::run() {
  for (Machine& machine : machines_)
    timeline_.after(random_.below(5 * kSecond), [this, &machine] { keep_running(machine); });
  while (timeline_.has_event_before(20 * kSecond)) timeline_.run_next();

  has_faults_ = false;
  for (Machine& machine : machines_) machine.commits = 0;
  const bool may_serve = data_ != Data::kIgnoredArchive;
  const auto has_committed = [](const Machine& each) { return each.commits > 0; };
  while (timeline_.has_event_before((may_serve ? 120 : 30) * kSecond) &&
         !std::ranges::all_of(machines_, has_committed))
    timeline_.run_next();

  if (may_serve && clusters_.size() <= 1)
    require(std::ranges::all_of(machines_, has_committed), "every machine serves in the end");
  return violation_;
}

void World::require(bool condition, const std::string& rule) {
  if (!condition && violation_.empty())
    violation_ = rule + " (at " + std::to_string(timeline_.now() / kMillisecond) + " ms)";
}

void World::later(Machine& machine, uint64_t delay_ms, Job job) {
  timeline_.after(delay_ms * kMillisecond, [process = std::weak_ptr(machine.process), job = std::move(job)] {
    if (!process.expired()) job();
  });
}

void World::store(Machine& machine, const Job& change, const Done& done) {
  later(machine, delay_ms(), [this, &machine, change, done] {
    if (is_fault(12)) return machine.process.reset();
    if (is_fault(5)) return done({Code::kFull, "the disk is full"});

    change();
    if (is_fault(12)) return machine.process.reset();
    done(Status::ok());
  });
}

// --- processes ---

// The application's first open may lack join=. The job is scheduled once the application has been started with it.
void World::keep_running(Machine& machine) {
  timeline_.after(random_.below(kSecond), [this, &machine] { keep_running(machine); });
  if (is_fault(25)) machine.process.reset();
  if (machine.process != nullptr) return;

  vfs::OpenParameters parameters;
  if (data_ >= Data::kEmptyArchive) parameters.archive = "/store";
  if (data_ == Data::kRestoredArchive) parameters.restore = "latest";
  if (machine.was_started_with_join && is_fault(2)) return start(machine, parameters);

  parameters.listen = machine.address;
  if (!machine.join.empty() && (machine.was_started_with_join || !is_fault(2)))
    parameters.join = machine.join;
  start(machine, parameters);
}

// Each write of a start may fail.
void World::start(Machine& machine, const vfs::OpenParameters& parameters) {
  StartFacts facts{.node = StartFacts::Node::kNew,
                   .listen = machine.listen,
                   .join_target = machine.target,
                   .must_join = machine.must_join,
                   .members = StartFacts::Members::kSeveral};
  if (!machine.target.empty() && !machine.listen.empty()) facts.node = StartFacts::Node::kJoining;
  if (machine.cluster != nullptr) facts.node = StartFacts::Node::kMember;
  const Result<StartPlan> plan = plan_start(facts, parameters);
  if (!plan.is_ok() || is_fault(8)) return;

  machine.target = plan->join_target.value_or(machine.target);
  if (plan->begins_join()) machine.listen.clear();
  if (parameters.join) {
    machine.was_started_with_join = true;
    machine.was_refused = false;
  }
  const auto process =
      std::make_shared<Process>(Start{.plan = *plan,
                                      .voters = 3,
                                      .awaited_machines = machine.awaited,
                                      .join = addresses_in(parameters.join.value_or("")),
                                      .target = addresses_in(machine.target),
                                      .has_address = parameters.listen || !machine.listen.empty()});
  if (is_fault(8)) return;
  machine.must_join = plan->must_join;
  machine.awaited = process->formation.awaited_machines();
  if (is_fault(8)) return;
  machine.listen = parameters.listen.value_or(machine.listen);

  machine.process = process;
  process->must_join = machine.was_started_with_join;
  process->is_first_join = facts.node == StartFacts::Node::kNew;
  if (machine.cluster != nullptr) become_member(machine);
  if (!machine.target.empty() && !machine.listen.empty()) begin_asking(machine);
  tick(machine);
  later(machine, delay_ms(), [this, &machine] { open(machine, false); });

  // The application cannot use a node without an address, and waits until the job has ended.
  if (machine.listen.empty()) return later(machine, 2000, [&machine] { machine.process.reset(); });
  later(machine, delay_ms(), [this, &machine] { open(machine, true); });
  later(machine, delay_ms(), [this, &machine] { operate(machine); });
}

void World::tick(Machine& machine) {
  observe(machine);
  perform(machine, step(machine, Tick()), {}, [](const Status&) {});
  later(machine, 1000, [this, &machine] { tick(machine); });

  const std::multiset<Deadline>& requests = machine.process->requests;
  require(requests.empty() || now() - *requests.begin() < std::chrono::seconds(25), "every request ends");
}

// --- callers ---

void World::open(Machine& machine, bool is_application) {
  const Job again = [this, &machine, is_application] {
    later(machine, random_.below(600), [this, &machine, is_application] { open(machine, is_application); });
  };
  Process& process = *machine.process;
  if (!is_application && !machine.join.empty() && !process.must_join) return again();

  Request first{.kind = Kind::kOpen, .name = kDatabase};
  const bool has_join = is_application && !machine.join.empty();
  if (has_join) {
    const Kind kind = process.state > NodeState::kJoining ? Kind::kCheckJoin : Kind::kJoin;
    first = {.kind = kind, .targets = addresses_in(machine.join), .is_parameter = true};
    process.must_join = true;
  }

  request(machine, first, [this, &machine, has_join, again](const Status& opened) {
    if (!opened.is_ok() && !has_join) return again();
    machine.has_file ? adopt(machine, has_join, again) : write(machine, again);
  });
}

void World::adopt(Machine& machine, bool has_join, const Job& next) {
  step(machine, FileOpened{kDatabase, has_join});
  request(machine, {.kind = Kind::kOpenFile}, [this, &machine, next](const Status& admitted) {
    if (!admitted.is_ok()) return next();
    if (machine.cluster == nullptr)
      return request(machine, {.kind = Kind::kFound, .file = StartFacts::File::kUnrecorded},
                     [next](const Status&) { next(); });

    const Process* leader = machine.cluster->founder->process.get();
    if (leader != nullptr && leader->formation.commit_term() != 0) {
      machine.cluster->has_data = true;
      machine.has_file = false;
      step(machine, FileAdopted{kDatabase});
    }
    next();
  });
}

// A connection may have read before the node was told to join, so it may try to write although reads wait.
void World::write(Machine& machine, const Job& next) {
  observe(machine);
  Process& process = *machine.process;
  const Cluster* cluster = machine.cluster;
  const bool shows_data = cluster != nullptr && process.has_data && cluster->has_data;
  const bool is_reserved = !shows_data && !process.reservations.holders_of(kDatabase).empty();
  const bool reads =
      process.formation.admit({.kind = Kind::kRead}).kind == Verdict::Kind::kProceed && !is_reserved;
  if (reads) {
    require(process.has_data || !process.must_join || was_ordered_,
            "a node that is to join shows no database");
    require(shows_data || !has_data() || was_ordered_, "no empty database takes the place of one with data");
  }
  if (cluster == nullptr) return request(machine, {.kind = Kind::kFound}, [next](const Status&) { next(); });

  const Process* leader = cluster->founder->process.get();
  if (reads && leader != nullptr && leader->formation.commit_term() != 0) {
    require(cluster->voters == 3 || !has_list_ || was_ordered_, "the founder of a list awaits its voters");
    machine.commits++;
  }
  next();
}

void World::operate(Machine& machine) {
  const Done again = [this, &machine](const Status&) {
    later(machine, delay_ms() * 4, [this, &machine] { operate(machine); });
  };
  if (has_orders_ && is_fault(4)) {
    was_ordered_ = true;
    return request(machine, {.kind = Kind::kForce}, again);
  }

  if (!machine.join.empty() && is_fault(6))
    return request(machine, {.kind = Kind::kJoin, .targets = addresses_in(machine.join)}, again);
  request(machine, {.kind = random_.below(2) == 0 ? Kind::kRead : Kind::kCommit}, again);
}

// --- the driver ---

Effect World::step(Machine& machine, Event event) {
  Process& process = *machine.process;
  Effect effect = process.formation.step(std::move(event), now());
  phases_.insert(process.formation.phase());
  if (process.checks.has_failed()) require(false, process.checks.failure().message());
  return effect;
}

void World::request(Machine& machine, Request request, const Done& done) {
  request.began = now();
  const auto entry = machine.process->requests.insert(now());
  repeat(machine, std::move(request), [&machine, entry, done](const Status& result) {
    machine.process->requests.erase(entry);
    done(result);
  });
}

void World::repeat(Machine& machine, Request request, const Done& done) {
  observe(machine);
  request.has_timed_out = now() >= request.began + std::chrono::milliseconds(kTimeoutMs);
  if (const Effect effect = step(machine, request); effect.kind != Effect::Kind::kNone) {
    return perform(machine, effect, request, [this, &machine, effect, request, done](const Status& result) {
      effect.ends_request(result) ? done(result) : repeat(machine, request, done);
    });
  }

  const Verdict verdict = machine.process->formation.admit(request);
  if (verdict.kind == Verdict::Kind::kProceed) return done(Status::ok());
  require(!verdict.cause.message().empty(), "every wait and refusal has a cause");
  if (!verdict.delays(request)) return done(verdict.cause);
  later(machine, 100, [this, &machine, request, done] { repeat(machine, request, done); });
}

void World::perform(Machine& machine, const Effect& effect, const Request& request, const Done& done) {
  Process& process = *machine.process;
  const Done end = [this, &machine, kind = effect.kind, done](const Status& result) {
    observe(machine);
    step(machine, Ended{kind, result});
    done(result);
  };

  switch (effect.kind) {
    case Effect::Kind::kAskArchive:
      ask_archive(machine, effect);
      [[fallthrough]];
    case Effect::Kind::kNone:
      return done(Status::ok());
    case Effect::Kind::kStoreMachines:
      return store(
          machine, [&machine, effect] { machine.awaited = effect.machines; }, end);
    case Effect::Kind::kJoin:
      return join(machine, end);
    case Effect::Kind::kFound:
      require(!process.is_saving_target && (!machine.was_started_with_join || machine.was_refused),
              "no founding overtakes a join");
      require(!process.must_join || request.kind == Kind::kForce || was_ordered_,
              "a node that is to join never founds by itself");
      process.failure = {};
      if (!process.is_founding) found(machine);
      return await_membership(machine, deadline(), end);
    case Effect::Kind::kForce:
      if (process.founding == nullptr || machine.cluster != nullptr)
        return end({Code::kRefused, "there is no list"});
      process.founding->force();
      return await_membership(machine, deadline(), end);
    default:
      return later(machine, delay_ms(), [end] { end(Status::ok()); });
  }
}

void World::ask_archive(Machine& machine, const Effect& effect) {
  later(machine, delay_ms(), [this, &machine, effect] {
    const auto answer = [this, &machine](Result<raft::Index> outcome) {
      step(machine, ArchiveAnswered{std::move(outcome)});
    };
    if (is_fault(3)) return answer(archive_unanswered("/store", "it is down"));
    if (!has_data()) return answer(raft::Index{0});
    if (!effect.restore.wants_data()) return answer(Status(Code::kNotLeader, "the archive has a cluster"));

    step(machine, RestoreProgressed{"restoring"});
    store(
        machine, [] {},
        [answer](const Status& stored) { answer(stored.is_ok() ? Result<raft::Index>(1) : stored); });
  });
}

}  // namespace dqlite::extension::formation::sim
