// A `dqlite-run --single` and its program, around the real Claimant and Lifecycle. It has no files and no forwarder.
//
// The launcher uses the node of its host, whichever process has that, and outlives it. After each run it waits again, as it would
// under a service manager. The program writes with its fence until it ends, whatever happens to the launcher.
#pragma once

#include <memory>
#include <optional>

#include "extension/programs/run/single/claimant.h"
#include "extension/programs/run/single/lifecycle.h"
#include "tests/sim/sim_host.h"

namespace dqlite::raft::sim {

struct LauncherPlan {
  std::string name = codec::kDefaultLockName;
  uint32_t takeover_ms = 10000;
  uint64_t clock_per_thousand = 1000;
  Micros write_interval = 50 * kMillisecond;  // of the program; 0: it is idle
  Micros shutdown_time = 50 * kMillisecond;   // from SIGTERM until the program exits
  bool resends = false;  // true if some writes are proposed much later, as a COMMIT that is sent again
  std::optional<launcher::HealthLimits> health{};
  bool is_unit = false;
};

class SimLauncher {
 public:
  SimLauncher(SimHost& host, LauncherPlan plan, uint64_t seed);

  // Does nothing if the launcher runs already.
  void start();
  // Sends SIGTERM. The launcher then does not wait again.
  void stop();
  // The program lives on for `orphan_time`.
  void kill(Micros orphan_time);
  void pause();
  void resume();
  void exit_program();
  void crash_program();
  // The present run fails its health checks from now on.
  void hang_program();

  [[nodiscard]] SimHost& host() const { return host_; }
  [[nodiscard]] bool runs_program() const { return program_ != nullptr && program_->is_alive; }
  [[nodiscard]] bool serves() const { return runs_program() && !program_->is_hung; }
  // Returns the fence of the newest run, which may have ended.
  [[nodiscard]] const codec::Fence& fence() const { return newest_fence_; }
  [[nodiscard]] bool awaits_answer() const { return open_request_ != 0; }
  [[nodiscard]] bool has_exited() const { return !claimant_; }

  LauncherPlan plan;
  bool is_program_broken = false;     // true if each new run hangs from its start
  std::optional<Micros> exits_after;  // if set, each new run exits by itself after this time
  bool exits_with_0 = false;          // the status of those exits
  std::string obstacle;               // what this launcher reports about its machine

 private:
  using Claimant = launcher::Claimant;
  using Lifecycle = launcher::Lifecycle;
  struct Program {
    codec::Fence fence;
    bool is_alive = true;
    bool is_hung = false;
    bool fails = false;  // true if its exit status is not 0
  };

  [[nodiscard]] Deadline now() const;
  // Runs the event after `delay`, but not while the launcher is paused, and only for the present claim.
  void schedule(Micros delay, std::function<void()> event);
  void run(uint64_t claim_number, const std::function<void()>& event);
  void step();
  void end_claim();
  void send(const codec::LockRequest& request);
  void handle_answer(uint64_t request, const codec::LockAnswer& answer);
  void perform(Claimant::Action action);
  void handle(Lifecycle::Event event);
  void begin_claim(const launcher::ServiceRecord& service);
  void start_program();
  void end_program(Micros delay);
  void keep_writing(const std::shared_ptr<Program>& program);
  void write(const codec::Fence& fence);

  SimHost& host_;
  World& world_;
  Random random_;
  Lifecycle lifecycle_;
  std::optional<Claimant> claimant_;
  std::shared_ptr<Program> program_;  // of the present claim
  codec::Fence newest_fence_;
  uint64_t claim_number_ = 0;
  uint64_t timer_number_ = 0;
  uint64_t request_number_ = 0;
  uint64_t open_request_ = 0;
  Index applied_index_ = 0;   // of the node, when it gave the newest answer
  bool is_stopping_ = false;  // true if the service manager does not restart the launcher
  bool is_paused_ = false;
  std::vector<std::function<void()>> deferred_;
};

}  // namespace dqlite::raft::sim
