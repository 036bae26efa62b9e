// Three new machines, each with the real `plan_start`, `Formation`, `Founding` and `Reservations`, and with three callers: an
// application, a job that opens the database without parameters, and an operator. Every effect may be slow or fail, and
// the process may crash before or after it.
//
// The driver (world.cc) and the rest of the consensus (consensus.cc) are models. The founder always leads.
#pragma once

#include <array>
#include <deque>
#include <memory>
#include <set>

#include "extension/node/formation/formation.h"
#include "extension/node/import/reservations.h"
#include "raft/bootstrap/founding.h"
#include "raft/core/random.h"
#include "tests/sim/timeline.h"

namespace dqlite::extension::formation::sim {

constexpr const char* kDatabase = "app.db";
constexpr uint64_t kTimeoutMs = 1500;

class World {
 public:
  explicit World(uint64_t seed);

  // Runs with faults, and then without. Returns the first violation of a rule, or an empty text.
  std::string run();
  [[nodiscard]] const std::set<Phase>& phases() const { return phases_; }

 private:
  using Done = std::function<void(const Status&)>;
  using Job = std::function<void()>;
  enum class Data : uint8_t { kNone, kFile, kEmptyArchive, kRestoredArchive, kIgnoredArchive };

  struct Machine;
  struct Cluster {
    Machine* founder;
    bool has_data;  // true if it has the content of the file or of the archive
    raft::NodeId members = 1;
    size_t voters = 1;
  };
  struct Process {
    explicit Process(const Start& start) : formation(start, checks) {}

    Checks checks;
    Formation formation;
    Reservations reservations;
    std::unique_ptr<raft::Founding> founding;
    raft::NodeState state = raft::NodeState::kNew;
    bool must_join = false;  // what the user means, whatever Formation knows
    bool is_first_join = true;
    bool is_saving_target = false;
    bool is_founding = false;
    bool has_data = false;  // true if the cluster's state has arrived
    bool has_asked_listed = false;
    Status failure;  // of the last founding or join
    std::multiset<Deadline> requests;
  };
  struct Machine {
    std::string address;
    std::string join;  // of its application
    std::shared_ptr<Process> process;
    int commits = 0;
    bool was_started_with_join = false;
    bool was_refused = false;
    // Its disk.
    uint64_t instance = 0;
    bool has_file = false;
    bool must_join = false;
    std::string listen;
    std::string target;
    size_t awaited = 0;
    raft::FoundingPromise promise;
    SharedBytes reservations;
    Cluster* cluster = nullptr;
    raft::NodeId id = 0;
  };

  // world.cc
  void keep_running(Machine& machine);
  void start(Machine& machine, const vfs::OpenParameters& parameters);
  void tick(Machine& machine);
  void open(Machine& machine, bool is_application);
  void adopt(Machine& machine, bool has_join, const Job& next);
  void write(Machine& machine, const Job& next);
  void operate(Machine& machine);
  void request(Machine& machine, Request request, const Done& done);
  void repeat(Machine& machine, Request request, const Done& done);
  void perform(Machine& machine, const Effect& effect, const Request& request, const Done& done);
  void ask_archive(Machine& machine, const Effect& effect);
  Effect step(Machine& machine, Event event);

  // consensus.cc
  void observe(Machine& machine);
  void join(Machine& machine, const Done& done);
  void begin_asking(Machine& machine);
  void ask_all(Machine& machine);
  void ask_one(Machine& machine, const raft::Founding::Question& question);
  void end_round(Machine& machine);
  void enter(Machine& machine, Machine& member);
  void found(Machine& machine);
  void become_member(Machine& machine);
  void await_membership(Machine& machine, Deadline deadline, const Done& done);

  // The job does not run if the machine's present process has ended.
  void later(Machine& machine, uint64_t delay_ms, Job job);
  // Runs `change`, unless the write fails or the process crashes first.
  void store(Machine& machine, const Job& change, const Done& done);
  uint64_t delay_ms() { return 1 + random_.below(is_fault(10) ? 2 * kTimeoutMs : 60); }
  bool is_fault(uint64_t one_in) { return has_faults_ && random_.below(one_in) == 0; }
  [[nodiscard]] Deadline now() const { return Deadline() + std::chrono::microseconds(timeline_.now()); }
  [[nodiscard]] Deadline deadline() const { return now() + std::chrono::milliseconds(kTimeoutMs); }
  [[nodiscard]] bool has_data() const { return data_ != Data::kNone && data_ != Data::kEmptyArchive; }
  void require(bool condition, const std::string& rule);

  raft::Random random_;
  raft::sim::Timeline timeline_;
  const Data data_;
  const bool has_list_;  // otherwise the first machine has no join=, and the others have its address
  const bool has_orders_;
  bool has_faults_ = true;
  bool was_ordered_ = false;
  std::array<Machine, 3> machines_;
  std::deque<Cluster> clusters_;
  std::set<Phase> phases_;
  std::string violation_;
};

}  // namespace dqlite::extension::formation::sim
