// Simulation of extension/node/import/reservations.h in a running cluster. Each seed has its own announcements, adoptions, drops,
// deleted files, removal, crashes, partitions, leaders, and lost or late messages. Members apply a shared Raft log with any lag,
// or skip it as with a snapshot. The callers of the class are models of those in extension/node/import.
//
// Safety: no creation of an empty database begins and succeeds after a majority has stored the reservation of a file.
// Liveness: a drop that a running member has seen ends the reservation everywhere, even if the holder stays down. Once all members
// run, the use of a name ends every wait for it. DQLITE_SEEDS sets how many seeds are tried.
#include "extension/node/import/reservations.h"

// clang-format off
#include <algorithm>
#include <cstdlib>
#include <tuple>

#include "raft/core/random.h"

#include <CppUTest/TestHarness.h>
// clang-format on

namespace dqlite::extension {
namespace {

class ReservationWorld {
 public:
  explicit ReservationWorld(uint64_t seed) : seed_(seed), random_(seed), hosts_(seed % 4 == 0 ? 5 : 3) {
    for (size_t i = 0; i < hosts_.size(); i++) hosts_[i].id = i + 1;
    for (Host& host : hosts_) start(host);
  }

  void run(int steps) {
    for (int i = 0; i < steps; i++) {
      Host& host = any_host();
      const std::string name = kNames[random_.below(kNames.size())];
      if (host.is_running()) {
        act(host, name);
      } else if (one_in(4)) {
        start(host);
      }
      while (!messages_.empty() && !one_in(4)) deliver(/*may_lose=*/true);
    }
  }

  void check_drops_have_ended_reservations() {
    settle();
    for (const Host& witness : hosts_) {
      for (const auto& [name, instance, edition] : witness.dropped) {
        for (Host& host : hosts_) {
          if (!host.is_running()) continue;
          for (const Reservations::Machine& holder : host.lists->holders_of(name))
            require(holder.instance != instance || holder.edition > edition,
                    "a drop has not ended a reservation");
        }
      }
    }
  }

  void check_waits_end() {
    for (Host& host : hosts_) start(host);
    settle();
    for (Host& host : hosts_) {
      if (!host.is_running()) continue;
      for (const char* name : kNames) ask_holders(host, name);
    }

    settle();
    for (Host& host : hosts_) require(!host.is_running() || host.stored == nullptr, "a wait has no cause");
  }

  [[nodiscard]] int refusals() const { return refusals_; }

 private:
  static constexpr std::array kNames{"a.db", "b.db"};

  struct Change {
    std::string name;  // empty for the removal of a member
    bool is_drop = false;
  };
  struct PlainFile {
    uint64_t edition = 0;  // the first that has listed it
    std::set<uint64_t> stored_by{};
    bool is_superseded = false;  // true if the cluster has got a database of its name
  };
  struct Host {
    uint64_t id = 0;
    uint64_t boots = 0;
    raft::Index applied = 0;
    raft::Index last_drop = 0;
    raft::Index removed_at = UINT64_MAX;
    bool is_cut_off = false;
    std::map<std::string, PlainFile> files;
    SharedBytes stored;
    std::unique_ptr<Reservations> lists;
    std::set<std::tuple<std::string, uint64_t, uint64_t>>
        dropped;  // the reservations whose drop this process has applied

    [[nodiscard]] bool is_running() const { return lists != nullptr; }
  };

  void require(bool holds, const char* failure) const {
    if (!holds) FAIL(("seed " + std::to_string(seed_) + ": " + failure).c_str());
  }
  bool one_in(uint64_t count) { return random_.below(count) == 0; }
  Host& any_host() { return hosts_[random_.below(hosts_.size())]; }

  void act(Host& host, const std::string& name) {
    const uint64_t draw = random_.below(100);
    if (draw < 25) return work(host);
    if (draw < 37) return apply(host, host.applied + 1);
    if (draw < 40) return install_snapshot(host);
    if (draw < 55) return bring_file(host, name);
    if (draw < 62) return ask_holders(host, name);
    if (draw < 72) return lead_and_create(host, name);
    if (draw < 87) return drop(name);
    if (draw < 91) return crash(host);
    if (draw < 92) return remove(host);
    if (draw < 94) host.files.erase(name);
    host.is_cut_off = one_in(3);
  }

  // --- the Raft log ---

  [[nodiscard]] bool has_database(const std::string& name, raft::Index index) const {
    while (index > 0 && log_[index - 1].name != name) index--;
    return index > 0 && !log_[index - 1].is_drop;
  }

  void commit_database(const std::string& name) {
    log_.push_back({name});
    for (Host& host : hosts_) {
      if (host.files.contains(name)) host.files[name].is_superseded = true;
    }
  }

  void drop(const std::string& name) {
    if (has_database(name, log_.size())) log_.push_back({name, true});
  }

  // After a second removal, a majority need not include a member of a former majority.
  void remove(Host& host) {
    if (std::exchange(has_removed_, true)) return;
    log_.emplace_back();
    host.removed_at = log_.size();
    host.files.clear();
    crash(host);
  }

  void apply(Host& host, raft::Index end, bool sees_drops = true) {
    while (host.applied < std::min<raft::Index>(end, log_.size())) {
      const Change& change = log_[host.applied++];
      host.files.erase(change.name);
      if (!change.is_drop) continue;

      host.last_drop = host.applied;
      if (!sees_drops) continue;
      for (const Reservations::Machine& holder : host.lists->holders_of(change.name)) {
        if (announced_at_[{holder.instance, holder.edition}] < host.applied)
          host.dropped.emplace(change.name, holder.instance, holder.edition);
      }
      host.lists->release_dropped(change.name, host.applied);
    }
  }

  void install_snapshot(Host& host) {
    const raft::Index known_drop = host.last_drop;
    apply(host, log_.size(), /*sees_drops=*/false);
    if (host.last_drop != known_drop) host.lists->suspect_stale();
  }

  [[nodiscard]] raft::NodeStatus status_of(const Host& host) const {
    raft::NodeStatus status;
    status.identity.instance = host.id;
    status.identity.boot_counter = host.boots;
    status.commit_index = host.applied;
    status.members.reserve(hosts_.size());
    for (const Host& each : hosts_) {
      if (each.removed_at <= host.applied) continue;
      raft::MemberStatus& peer = status.members.emplace_back();
      peer.member.id = peer.member.instance = each.id;
      peer.member.role = raft::MemberRole::kVoter;
      peer.is_self = each.id == host.id;
      peer.boot_counter = each.boots;
    }
    return status;
  }

  // --- processes and the network ---

  void start(Host& host) {
    if (host.is_running() || host.removed_at != UINT64_MAX) return;
    host.boots++;
    host.lists = std::make_unique<Reservations>();
    require(host.lists->replace(host.stored).is_ok(), "a stored list is malformed");
    host.lists->follow_members(status_of(host));
    if (one_in(2)) return;  // its files are selected by name

    for (const char* name : kNames) has_file(host, name);
    announce(host, {});
  }

  static void crash(Host& host) {
    host.lists = nullptr;
    host.dropped.clear();
  }

  void send(const Host& from, Host& to, uint64_t boots, const std::function<void()>& receive) {
    if (from.is_cut_off) return;
    messages_.emplace_back([&to, boots, receive] {
      if (to.is_running() && to.boots == boots && !to.is_cut_off) receive();
    });
  }

  // `answer` runs on `to`, and returns what `from` does with the reply.
  void inquire(Host& from, Host& to, const std::function<std::function<void()>()>& answer) {
    send(from, to, to.boots,
         [this, &from, &to, boots = from.boots, answer] { send(to, from, boots, answer()); });
  }

  void deliver(bool may_lose) {
    std::swap(messages_[random_.below(messages_.size())], messages_.back());
    std::function<void()> message = std::move(messages_.back());
    messages_.pop_back();
    if (may_lose && one_in(8)) {
      if (!held_ || one_in(2)) std::swap(message, held_);
      if (!message || one_in(2)) return;
    }
    message();
  }

  void settle() {
    for (Host& host : hosts_) host.is_cut_off = false;
    for (int round = 0; round < 20; round++) {
      while (!messages_.empty()) deliver(/*may_lose=*/false);
      bool is_quiet = true;
      for (Host& host : hosts_) {
        if (!host.is_running()) continue;
        apply(host, log_.size());
        work(host);
        for (const raft::MemberStatus& peer : host.lists->uninformed(status_of(host)))
          is_quiet &= !hosts_[peer.member.id - 1].is_running();
      }
      if (is_quiet) return;
    }
    require(false, "the exchanges do not end");
  }

  // --- the callers of Reservations ---

  void merge(Host& host, const Bytes& lists) const {
    require(host.lists->merge(lists).is_ok(), "a list is malformed");
  }

  void save(Host& host) {
    host.stored = host.lists->encode();
    for (const char* name : kNames) {
      for (const Reservations::Machine& holder : host.lists->holders_of(name)) {
        auto& files = hosts_[holder.instance - 1].files;
        if (files.contains(name) && holder.edition >= files[name].edition)
          files[name].stored_by.insert(host.id);
      }
    }
  }

  void announce(Host& host, const std::vector<raft::SummarizedFile>& files) {
    host.lists->announce(status_of(host), raft::DataSummary::of(files), host.last_drop);
    for (const char* name : kNames) {
      const auto own = host.lists->own_reservation(name);
      if (!own) continue;
      announced_at_[{host.id, own->edition}] = host.applied;
      if (!files.empty() && files[0].name == name) host.files[name] = {own->edition};
    }
    work(host);
  }

  void bring_file(Host& host, const std::string& name) {
    if (has_database(name, log_.size()) || host.files.contains(name)) return;
    apply(host, log_.size());
    announce(host, {{name}});
  }

  void work(Host& host) {
    const raft::NodeStatus status = status_of(host);
    host.lists->follow_members(status);
    host.lists->release_names([&](const std::string& name) { return has_database(name, host.applied); },
                              host.applied);
    save(host);

    for (const raft::MemberStatus& peer : host.lists->uninformed(status)) {
      exchange(host, hosts_[peer.member.id - 1], host.lists->offer(),
               [&host, peer, round = host.lists->round()] { host.lists->note_informed(peer, round); });
    }
  }

  void exchange(Host& from, Host& to, const Bytes& lists, const std::function<void()>& done) {
    inquire(from, to, [this, &from, &to, lists, done, digest = from.lists->digest()] {
      merge(to, lists);
      return [this, &from, done, answer = to.lists->offer(digest)] {
        merge(from, answer);
        done();
      };
    });
  }

  static bool has_file(Host& host, const std::string& name) {
    const auto own = host.lists->own_reservation(name);
    if (own && !host.files.contains(name)) host.lists->release(name, *own);
    return host.files.contains(name);
  }

  // A holder that has the file adopts it.
  void ask_holders(Host& host, const std::string& name) {
    for (const Reservations::Machine& machine : host.lists->holders_of(name)) {
      Host& holder = hosts_[machine.instance - 1];
      inquire(host, holder, [this, &host, &holder, name, machine] {
        const bool is_there = has_file(holder, name);
        if (is_there && !holder.files[name].is_superseded) commit_database(name);
        return [&host, name, machine, is_there] {
          if (!is_there) host.lists->release(name, machine);
        };
      });
    }
  }

  // Returns the holders and editions of the files whose reservation a majority has stored.
  std::set<std::pair<uint64_t, uint64_t>> protected_files(const std::string& name) {
    std::set<std::pair<uint64_t, uint64_t>> found;
    for (Host& host : hosts_) {
      if (!host.files.contains(name)) continue;
      const PlainFile& file = host.files[name];
      if (!file.is_superseded && file.stored_by.size() > hosts_.size() / 2)
        found.emplace(host.id, file.edition);
    }
    return found;
  }

  void lead_and_create(Host& host, const std::string& name) {
    leader_ = host.id;
    apply(host, log_.size());
    if (has_database(name, log_.size()) || !host.lists->holders_of(name).empty()) return;

    const auto answered = std::make_shared<std::set<raft::NodeId>>();
    const auto create = [this, &host, name, answered, before = protected_files(name), base = log_.size()] {
      if (leader_ != host.id || log_.size() != base ||
          !Reservations::has_majority(status_of(host), *answered))
        return;
      if (!host.lists->holders_of(name).empty()) {
        refusals_++;
        return;
      }
      for (const auto& file : protected_files(name))
        require(!before.contains(file), "an empty database has replaced a file");
      commit_database(name);
    };

    create();
    for (Host& peer : hosts_) {
      if (peer.id == host.id) continue;
      exchange(host, peer, {}, [answered, create, id = peer.id] {
        answered->insert(id);
        create();
      });
    }
  }

  const uint64_t seed_;
  raft::Random random_;
  std::vector<Host> hosts_;
  std::vector<Change> log_;
  std::vector<std::function<void()>> messages_;
  std::function<void()> held_;                                         // a message that arrives much later
  std::map<std::pair<uint64_t, uint64_t>, raft::Index> announced_at_;  // by holder and edition
  uint64_t leader_ = 0;
  bool has_removed_ = false;
  int refusals_ = 0;  // of creations, because of a reservation that the leader had missed
};

}  // namespace

TEST_GROUP(ReservationSimulation){};

TEST(ReservationSimulation, no_empty_database_replaces_a_file_and_every_wait_ends_with_its_cause) {
  const char* given = std::getenv("DQLITE_SEEDS");
  const uint64_t seeds = given == nullptr ? 300 : std::strtoull(given, nullptr, 10);
  int refusals = 0;
  for (uint64_t seed = 1; seed <= seeds; seed++) {
    ReservationWorld world(seed);
    for (int phase = 0; phase < 3; phase++) {
      world.run(60);
      world.check_drops_have_ended_reservations();
    }
    world.check_waits_end();
    refusals += world.refusals();
  }
  CHECK(refusals > 0);
}

}  // namespace dqlite::extension
