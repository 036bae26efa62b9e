// Simulation of raft/bootstrap/founding.h: new machines that were given one list become one cluster. Each seed has
// its own starts, delays, repetitions, partitions, crashes and lost disks.
//
// After every event, the disks of all machines, running or not, hold at most one cluster. Once all machines
// run and reach each other, all are members of it. DQLITE_SEEDS sets how many seeds are tried.
//
// Machines may have files. Whenever a node decides to found, `check_founder` compares what it knows with their disks.
#include "raft/bootstrap/founding.h"

// clang-format off
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <numeric>
#include <set>

#include "raft/core/random.h"

#include <CppUTest/TestHarness.h>
// clang-format on

using namespace dqlite;
using namespace dqlite::raft;

namespace {

constexpr uint64_t kAnswerTimeoutMs = 1000;

using PlainFiles = std::map<std::string, uint64_t>;  // checksums by name

class FoundingWorld {
 public:
  FoundingWorld(uint64_t seed, size_t count) : random_(seed), machines_(count) {
    for (size_t i = 0; i < count; i++) {
      machines_[i].address = "db" + std::to_string(i + 1) + ":9001";
      machines_[i].disk = new_disk();
    }
    std::vector<size_t> all(count);
    std::iota(all.begin(), all.end(), 0);
    for (size_t i = 0; i < count; i++) set_list(i, all);
  }

  // Sets the list that the machine gets at its next start, by index.
  void set_list(size_t at, const std::vector<size_t>& places) { machines_[at].list = places; }

  void set_files(size_t at, PlainFiles files) {
    machines_[at].disk.files = std::move(files);
    if (machines_[at].founding != nullptr) summarize(at);
  }
  void open(size_t at, const std::string& name) { machines_[at].requests.opened.push_back(name); }
  void import_all(size_t at) { machines_[at].requests.imports_all = true; }
  void make_standby(size_t at) { machines_[at].is_standby = true; }

  void start(size_t at) {
    Machine& machine = machines_[at];
    if (machine.founding != nullptr) return;
    machine.generation = ++generations_;
    machine.founding = std::make_unique<Founding>(machine.disk.instance, machine.address,
                                                  machine.disk.promise, machine.is_standby);
    machine.founding->set_summary(nullptr);
    later(at, delay(), [this, at] { summarize(at); });
    machine.places = machine.list;
    std::vector<std::string> addresses;
    for (size_t position : machine.places) addresses.push_back(machines_[position].address);
    machine.founding->set_list(addresses, 2);
    if (machine.disk.cluster == 0) ask(at);
  }
  void crash(size_t at) { machines_[at].founding.reset(); }
  void lose_disk(size_t at) {
    crash(at);
    machines_[at].disk = new_disk();
  }
  void force(size_t at) { machines_[at].founding->force(); }
  void cut(size_t a, size_t b) { cuts_.insert({std::min(a, b), std::max(a, b)}); }
  void heal() { cuts_.clear(); }
  void set_unrest(bool unrest) { unrest_ = unrest; }
  void keep_disks() { loses_disks_ = false; }

  void at(uint64_t time, std::function<void()> job) { events_.emplace(time, std::move(job)); }
  void run_until(uint64_t time) {
    while (!events_.empty() && events_.begin()->first <= time) {
      now_ = events_.begin()->first;
      const std::function<void()> job = std::move(events_.begin()->second);
      events_.erase(events_.begin());
      job();
      most_clusters_ = std::max(most_clusters_, clusters().size());
    }
    now_ = time;
  }

  // Clusters on the disks of all machines.
  [[nodiscard]] std::set<uint64_t> clusters() const {
    std::set<uint64_t> all;
    for (const Machine& machine : machines_) {
      if (machine.disk.cluster != 0) all.insert(machine.disk.cluster);
    }
    return all;
  }
  [[nodiscard]] size_t members() const {
    size_t count = 0;
    for (const Machine& machine : machines_) count += machine.disk.cluster != 0 ? 1 : 0;
    return count;
  }
  [[nodiscard]] size_t most_clusters() const { return most_clusters_; }
  [[nodiscard]] size_t founded() const { return founded_; }
  [[nodiscard]] std::string problem(size_t at) const { return machines_[at].founding->problem(); }
  [[nodiscard]] size_t founder() const { return founder_; }
  [[nodiscard]] const std::string& violation() const { return violation_; }
  uint64_t below(uint64_t limit) { return random_.below(limit); }

 private:
  struct DiskState {
    uint64_t instance = 0;
    FoundingPromise promise;
    uint64_t cluster = 0;  // 0: new
    PlainFiles files{};
  };
  struct Machine {
    std::string address;
    DiskState disk;
    uint64_t generation = 0;
    std::vector<size_t> list;            // for its next start
    std::vector<size_t> places;          // for the present one
    std::unique_ptr<Founding> founding;  // null: down
    bool is_standby = false;
    DataRequests requests;
    std::map<uint64_t, PlainFiles>
        promised_with;  // by the asker's instance: the files when its counted promise was given
  };
  using Sighting = Founding::Sighting;

  DiskState new_disk() { return {1 + random_.below(1ULL << 40), {}, 0}; }

  void summarize(size_t at) {
    Machine& machine = machines_[at];
    std::vector<SummarizedFile> files;
    for (const auto& [name, checksum] : machine.disk.files)
      files.push_back(
          {name, true, machine.founding->comparison().shared_names.contains(name) ? checksum : 0});
    machine.founding->set_summary(DataSummary::of(files, machine.requests));
  }

  void check_founder(size_t at) {
    const Machine& founder = machines_[at];
    const bool is_forced = founder.founding->is_forced();
    std::set<std::pair<std::string, std::string>> reserved;
    for (const MachineData& machine : founder.founding->machines_with_data()) {
      for (const SummarizedFile& file : machine.summary->files())
        reserved.emplace(machine.address, file.name);
    }

    const bool has_program =
        std::ranges::any_of(machines_, [](const Machine& each) { return !each.requests.opened.empty(); });
    PlainFiles chosen = founder.disk.files;
    for (Machine& machine : machines_) {
      const PlainFiles& files =
          &machine == &founder ? machine.disk.files : machine.promised_with[founder.disk.instance];
      for (const auto& [name, checksum] : files) {
        const bool differs = chosen.try_emplace(name, checksum).first->second != checksum;
        if (!reserved.contains({machine.address, name})) violation_ = "a file is not reserved";
        const bool is_deferred = has_program && founder.founding->comparison().undecided.contains(name);
        if (differs && !is_deferred && !(is_forced && founder.disk.files.contains(name)))
          violation_ = "a file is replaced without an order";
        if (founder.disk.files.empty() && !machine.is_standby && !is_forced)
          violation_ = "a machine without data founds";
      }
    }
    founder_ = at;
  }

  // Runs the job on the machine, unless the process of now has ended by then.
  void later(size_t at, uint64_t delay, std::function<void()> job) {
    this->at(now_ + delay, [this, at, generation = machines_[at].generation, job = std::move(job)] {
      if (machines_[at].founding != nullptr && machines_[at].generation == generation) job();
    });
  }
  uint64_t delay() { return 1 + random_.below(unrest_ && random_.below(10) == 0 ? 3000 : 20); }
  [[nodiscard]] bool is_cut(size_t a, size_t b) const {
    return cuts_.contains({std::min(a, b), std::max(a, b)});
  }
  // Delivers to whichever process of the machine runs on arrival.
  void deliver(size_t from, size_t to, const std::function<void()>& job) {
    const int copies = unrest_ && random_.below(10) == 0 ? 2 : 1;
    for (int copy = 0; copy < copies; copy++) {
      at(now_ + delay(), [this, from, to, job] {
        if (machines_[to].founding != nullptr && !is_cut(from, to)) job();
      });
    }
  }

  void ask(size_t at) {
    Founding& founding = *machines_[at].founding;
    const std::vector<Founding::Question> questions = founding.begin_round();
    const uint64_t round = founding.round();
    for (const Founding::Question& question : questions) {
      const size_t position = question.position;
      const size_t to = machines_[at].places[position];
      deliver(at, to, [this, at, to, round, question, generation = machines_[at].generation] {
        respond(at, to, generation, round, question);
      });
      later(at, kAnswerTimeoutMs, [this, at, round, position] {
        heard(at, round, position, {Sighting::Kind::kSilent, "no answer"});
      });
    }
    if (questions.empty()) start_next_round(at);
  }

  void respond(size_t asker, size_t self, uint64_t generation, uint64_t round,
               const Founding::Question& question) {
    Machine& machine = machines_[self];
    Sighting seen{Sighting::Kind::kNew, "", machine.disk.instance, machine.address};
    uint64_t disk_ms = 0;
    std::optional<FoundingPromise> promise;
    if (machine.disk.cluster != 0) {
      seen.kind = Sighting::Kind::kMember;
      seen.cluster = {0, machine.disk.cluster};
    } else {
      const Founding::Answer answer = machine.founding->answer(question.request);
      seen.reply = answer.reply;
      seen.is_standby = machine.is_standby;
      promise = answer.promise;
      if (promise) disk_ms = delay();
    }
    const size_t position = question.position;
    later(self, disk_ms,
          [this, self, asker, generation, round, position, seen, promise, files = machine.disk.files] {
            if (promise) machines_[self].disk.promise = *promise;
            deliver(self, asker, [this, self, asker, generation, round, position, seen, promise, files] {
              if (machines_[asker].generation != generation) return;
              if (promise && round == machines_[asker].founding->round())
                machines_[self].promised_with[promise->instance] = files;
              heard(asker, round, position, seen);
            });
          });
  }

  void heard(size_t at, uint64_t round, size_t position, const Sighting& sighting) {
    Founding& founding = *machines_[at].founding;
    if (machines_[at].disk.cluster != 0 || round != founding.round() || founding.is_round_over()) return;
    founding.heard(round, position, sighting);
    if (founding.is_round_over()) start_next_round(at);
  }

  void start_next_round(size_t at) {
    const Founding::Step step = machines_[at].founding->next();
    if (step.kind != Founding::Step::Kind::kWait) disturb();
    switch (step.kind) {
      case Founding::Step::Kind::kContinue:
        return ask(at);
      case Founding::Step::Kind::kWait:
      case Founding::Step::Kind::kRefuseForce:
        later(at, delay(), [this, at] { summarize(at); });
        return later(at, 100 + random_.below(200), [this, at] { ask(at); });
      case Founding::Step::Kind::kJoin:
        return join(at, step.position);
      case Founding::Step::Kind::kFound:
        check_founder(at);
        // A crash before the write leaves a node that is new.
        return later(at, delay(), [this, at] { machines_[at].disk.cluster = ++founded_; });
    }
  }

  // Causes trouble now and then when a node decides something: the moments that matter are short.
  void disturb() {
    if (!unrest_ || random_.below(2) == 0) return;
    const size_t who = random_.below(machines_.size());
    const size_t other = random_.below(machines_.size());
    const uint64_t what = random_.below(loses_disks_ ? 4 : 3);
    at(now_ + random_.below(60), [this, who, other, what] {
      if (!unrest_) return;
      if (what == 0) cut(who, other);
      if (what == 3) lose_disk(who);
      if (what == 1) crash(who);
    });
    at(now_ + random_.below(600), [this, who] {
      heal();
      start(who);
    });
  }

  void join(size_t at, size_t position) {
    const size_t member = machines_[at].places[position];
    const auto ended = std::make_shared<bool>(false);
    deliver(at, member, [this, at, member, ended, generation = machines_[at].generation] {
      const uint64_t cluster = machines_[member].disk.cluster;
      if (cluster == 0) return;
      deliver(member, at, [this, at, ended, generation, cluster] {
        if (machines_[at].generation != generation || std::exchange(*ended, true)) return;
        later(at, delay(), [this, at, cluster] { machines_[at].disk.cluster = cluster; });
      });
    });
    later(at, kAnswerTimeoutMs, [this, at, ended] {
      if (!std::exchange(*ended, true)) ask(at);
    });
  }

  Random random_;
  std::vector<Machine> machines_;
  std::multimap<uint64_t, std::function<void()>> events_;
  std::set<std::pair<size_t, size_t>> cuts_;
  bool unrest_ = true;
  bool loses_disks_ = true;
  uint64_t now_ = 0;
  uint64_t generations_ = 0;
  uint64_t founded_ = 0;
  size_t most_clusters_ = 0;
  size_t founder_ = 0;
  std::string violation_;
};

uint64_t seeds() {
  const char* given = std::getenv("DQLITE_SEEDS");
  return given == nullptr ? 1000 : std::strtoull(given, nullptr, 10);
}

std::string of_seed(uint64_t seed, const FoundingWorld& world) {
  return "seed " + std::to_string(seed) + ": " + std::to_string(world.most_clusters()) +
         " clusters at once, " + std::to_string(world.members()) + " members; " + world.violation();
}

// Starts the machines in any order, lets faults happen, and then gives all machines time to finish.
void start_with_faults(FoundingWorld& world, size_t count) {
  world.keep_disks();
  for (size_t i = 0; i < count; i++) world.at(world.below(3000), [&world, i] { world.start(i); });
  world.run_until(8000);

  world.heal();
  world.set_unrest(false);
  for (size_t i = 0; i < count; i++) world.start(i);
  world.run_until(15000);
}

void check_one_cluster(uint64_t seed, FoundingWorld& world, size_t count) {
  world.run_until(60000);
  CHECK_TEXT(world.most_clusters() == 1 && world.members() == count && world.violation().empty(),
             of_seed(seed, world).c_str());
}

}  // namespace

TEST_GROUP(FoundingSimulation){};

TEST(FoundingSimulation, never_two_clusters_and_always_one_once_all_are_there) {
  size_t founded_again = 0;
  for (uint64_t seed = 1; seed <= seeds(); seed++) {
    const size_t count = 2 + seed % 4;
    FoundingWorld world(seed, count);
    for (size_t i = 0; i < count; i++) {
      // Machines start all at once, or one after the other.
      world.at(seed % 3 == 0 ? 0 : world.below(5000), [&world, i] { world.start(i); });
    }
    for (size_t i = 0; i < 12; i++) {
      const size_t who = world.below(count);
      const size_t other = world.below(count);
      const uint64_t what = world.below(6);
      world.at(world.below(8000), [&world, who, other, what] {
        if (what <= 1) world.cut(who, other);
        if (what == 2) world.heal();
        if (what == 3) world.crash(who);
        if (what == 4) world.lose_disk(who);
        if (what >= 3) world.start(other);
      });
    }
    world.run_until(10000);
    world.heal();
    world.set_unrest(false);
    for (size_t i = 0; i < count; i++) world.start(i);
    world.run_until(60000);
    founded_again += world.founded() > 1 ? 1 : 0;
    CHECK_TEXT(world.most_clusters() == 1 && world.members() == count, of_seed(seed, world).c_str());
  }
  CHECK(founded_again > 0);  // after the only member lost its disk
}

TEST(FoundingSimulation, founded_by_force_on_any_number_of_machines_at_once_it_is_one_cluster) {
  for (uint64_t seed = 1; seed <= seeds() / 4; seed++) {
    const size_t count = 3 + seed % 3;
    FoundingWorld world(seed, count);
    world.set_unrest(false);
    for (size_t i = 1; i < count; i++) {  // the first one never comes
      world.at(world.below(50), [&world, i] { world.start(i); });
    }
    world.run_until(5000);
    LONGS_EQUAL(0, world.members());
    STRCMP_CONTAINS("waiting for db1:9001", world.problem(1).c_str());
    for (size_t i = 1; i < count; i++) {
      if (i == 1 || world.below(2) == 0) world.at(5000 + world.below(300), [&world, i] { world.force(i); });
    }
    world.run_until(60000);
    CHECK_TEXT(world.most_clusters() == 1 && world.members() == count - 1, of_seed(seed, world).c_str());
  }
}

TEST(FoundingSimulation, a_missing_machine_that_starts_during_the_force_makes_no_second_cluster) {
  for (uint64_t seed = 1; seed <= seeds(); seed++) {
    const size_t count = 3 + seed % 2;
    FoundingWorld world(seed, count);
    world.set_unrest(false);
    for (size_t i = 1; i < count; i++) {
      world.at(world.below(50), [&world, i] { world.start(i); });
    }
    world.at(5000 + world.below(1500), [&world] { world.force(1); });
    world.at(5000 + world.below(3000), [&world] { world.start(0); });
    world.run_until(60000);
    CHECK_TEXT(world.most_clusters() == 1 && world.members() == count, of_seed(seed, world).c_str());
  }
}

// Machines 1 and 2 are in both lists, and are opened with either one. What they promised under the first list
// holds under the second.
TEST(FoundingSimulation, lists_that_change_and_overlap_make_one_cluster_once_they_agree) {
  for (uint64_t seed = 1; seed <= seeds(); seed++) {
    FoundingWorld world(seed, 4);
    world.keep_disks();
    const std::vector<std::vector<size_t>> lists{{0, 1, 2}, {1, 2, 3}};
    for (size_t i = 0; i < 60; i++) {
      const size_t who = i < 4 ? i : world.below(4);
      size_t which = world.below(2);
      if (who == 0) which = 0;
      if (who == 3) which = 1;
      world.at(world.below(8000), [&world, &lists, who, which] {
        world.crash(who);
        world.set_list(who, lists[which]);
        world.start(who);
      });
    }
    world.run_until(10000);
    world.heal();
    world.set_unrest(false);
    for (size_t i = 0; i < 4; i++) {
      world.crash(i);
      world.set_list(i, {0, 1, 2, 3});
      world.start(i);
    }
    world.run_until(60000);
    CHECK_TEXT(world.most_clusters() == 1 && world.members() == 4, of_seed(seed, world).c_str());
  }
}

TEST(FoundingSimulation, no_file_is_overlooked_with_standbys) {
  const std::vector<PlainFiles> choices{
      {}, {}, {{"app.db", 1}}, {{"other.db", 2}}, {{"app.db", 1}, {"third.db", 3}}};
  for (uint64_t seed = 1; seed <= seeds() / 2; seed++) {
    const size_t count = 2 + seed % 4;
    FoundingWorld world(seed, count);
    for (size_t i = 0; i < count; i++) {
      if (i != 0 && world.below(5) == 0) world.make_standby(i);
      world.set_files(i, choices[world.below(choices.size())]);
    }

    start_with_faults(world, count);
    check_one_cluster(seed, world, count);
  }
}

TEST(FoundingSimulation, a_file_that_appears_before_the_promise_counts) {
  for (uint64_t seed = 1; seed <= seeds() / 2; seed++) {
    FoundingWorld world(seed, 3);
    world.set_unrest(false);
    for (size_t i = 0; i < 3; i++) world.start(i);
    world.at(world.below(300), [&world] { world.set_files(1, {{"app.db", 1}}); });

    check_one_cluster(seed, world, 3);
  }
}

TEST(FoundingSimulation, different_files_of_one_name_wait_for_a_choice) {
  for (uint64_t seed = 1; seed <= seeds() / 20; seed++) {
    FoundingWorld world(seed, 4);
    world.set_files(0, {{"app.db", 1}});
    world.set_files(1, {{"app.db", 2}});
    if (seed % 3 == 0) world.set_files(2, {{"other.db", 3}});
    start_with_faults(world, 4);

    world.force(2);
    world.force(3);
    world.run_until(17000);
    CHECK_TEXT(world.founded() == 0, of_seed(seed, world).c_str());
    for (size_t i = 0; i < 3; i++)
      STRCMP_CONTAINS("existing databases differ: app.db", world.problem(i).c_str());

    world.force(seed % 2);
    check_one_cluster(seed, world, 4);
    LONGS_EQUAL(seed % 2, world.founder());
  }
}

TEST(FoundingSimulation, different_files_delay_another_program_only_if_they_are_opened_or_imported) {
  for (uint64_t seed = 1; seed <= seeds() / 20; seed++) {
    FoundingWorld world(seed, 3);
    world.set_files(0, {{"cache.db", 1}});
    world.set_files(1, {{"cache.db", 2}});
    world.open(world.below(3), "app.db");
    if (seed % 3 == 1) world.open(world.below(3), "cache.db");
    if (seed % 3 == 2) world.import_all(world.below(3));
    start_with_faults(world, 3);

    if (seed % 3 == 0) {
      check_one_cluster(seed, world, 3);
    } else {
      world.run_until(17000);
      CHECK_TEXT(world.founded() == 0, of_seed(seed, world).c_str());
    }
  }
}

TEST(FoundingSimulation, a_forced_machine_without_data_reserves_the_files_of_others) {
  for (uint64_t seed = 1; seed <= seeds() / 10; seed++) {
    FoundingWorld world(seed, 3);
    world.set_unrest(false);
    world.set_files(0, {{"app.db", 1}});
    world.start(0);
    world.start(1);
    world.at(world.below(2000), [&world] { world.force(1); });

    check_one_cluster(seed, world, 2);
  }
}
