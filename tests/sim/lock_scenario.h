// The base of the scenarios with launchers: three voters, and steps for their programs.
#pragma once

#include "tests/sim/sim_launcher.h"

// clang-format off
#include "tests/sim/scenario.h"
// clang-format on

using dqlite::codec::Fence;
using dqlite::codec::LockAnswer;
using dqlite::codec::LockRequest;

struct LockScenario : SimScenario {
  static constexpr Micros kPeriod = 10 * kSecond;
  static constexpr Micros kIgnoresSigterm = 1000 * kSecond;

  SimNetwork& network = cluster.world.network;
  Counters& counters = cluster.world.counters;
  Timeline& timeline = cluster.world.timeline;
  std::vector<std::unique_ptr<SimLauncher>> launchers;
  SimHost* leader = nullptr;
  std::vector<SimHost*> followers;

  void setup() override {
    cluster.options.log_tail_bytes = 0;
    cluster.form(3);
    leader = cluster.leader();
    for (const auto& [number, host] : cluster.hosts()) {
      if (host.get() != leader) followers.push_back(host.get());
    }
  }
  SimLauncher& launch(SimHost* host, const LauncherPlan& plan) {
    launchers.push_back(std::make_unique<SimLauncher>(*host, plan, launchers.size() + 1));
    launchers.back()->start();
    cluster.run_for(kSecond);
    return *launchers.back();
  }
  SimLauncher& holder_on(SimHost* host, const LauncherPlan& plan = {}) {
    SimLauncher& holder = launch(host, plan);
    await_start(holder);
    return holder;
  }
  SimLauncher& waiter_on(SimHost* host, const LauncherPlan& plan = {}) {
    SimLauncher& waiter = launch(host, plan);
    CHECK_FALSE(waiter.runs_program());
    return waiter;
  }
  // Returns how long it took.
  Micros await_start(const SimLauncher& launcher) {
    const Micros began = timeline.now();
    const bool has_started = cluster.run_until([&] { return launcher.runs_program(); });
    CHECK_TEXT(has_started, cluster.violation().c_str());
    return timeline.now() - began;
  }
  // Stops at the very event that makes the condition true.
  void step_until(const std::function<bool()>& condition) {
    const Micros end = timeline.now() + 3 * kPeriod;
    while (!condition() && timeline.now() < end) timeline.run_next();
    CHECK(condition());
  }
  LockAnswer ask(SimHost* host, const LockRequest& request) {
    const auto answers = std::make_shared<std::vector<LockAnswer>>();
    host->process()->ask_about_lock(request, 3 * kSecond,
                                    [answers](const LockAnswer& answer) { answers->push_back(answer); });
    step_until([&] { return !answers->empty(); });
    return answers->front();
  }
  static LockRequest request_of(const SimLauncher& launcher, LockRequest::Action action) {
    return {action, launcher.plan.name, launcher.fence(), 0, launcher.plan.takeover_ms};
  }
  void cut_power() {
    for (const auto& launcher : launchers) launcher->kill(0);
    for (const auto& [number, host] : cluster.hosts()) host->end(SimHost::End::kPowerLoss, false);
    cluster.run_for(kSecond);
  }
  void stop_all() {
    for (const auto& launcher : launchers) launcher->stop();
    cluster.run_for(kSecond);
    cut_power();
  }
  void boot(SimLauncher& launcher, Micros pause = 0) {
    CHECK(launcher.host().start());
    launcher.start();
    cluster.run_for(pause);
  }
  // Returns the holder, which is the first of `launchers`.
  SimLauncher& launch_everywhere() {
    SimLauncher& holder = holder_on(leader);
    for (SimHost* follower : followers) waiter_on(follower);
    return holder;
  }
  // Returns when the leader has appended the successor's grant, which the slow disks are far from committing.
  void append_next_grant(SimLauncher& holder) {
    holder.pause();
    for (SimHost* follower : followers) follower->plan.disk = 100 * kMillisecond;
    const Core& core = leader->process()->core();
    step_until([&] { return !core.configuration().is_current(holder.fence()); });
    CHECK(core.committed_configuration().is_current(holder.fence()));
  }
};
