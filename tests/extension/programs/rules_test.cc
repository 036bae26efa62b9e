// The decisions of dqlite-run's supervisor. tests/process/run runs them with real processes.
#include "extension/programs/run/supervisor/rules.h"

#include <CppUTest/TestHarness.h>

#include <csignal>
#include <vector>

namespace dqlite::launcher {
namespace {

constexpr uint64_t mask_of(int signal) {
  return uint64_t{1} << (signal - 1);
}

// Returns dqlite-run below these commands, the first of which is process 1.
std::vector<ProcessInfo> lineage_below(std::vector<std::string> commands) {
  commands.emplace_back("dqlite-run");
  std::vector<ProcessInfo> lineage;
  for (const std::string& command : commands) {
    const auto pid = static_cast<pid_t>(lineage.size() + 1);
    lineage.insert(lineage.begin(), {.pid = pid, .group = 1, .command = command});
  }
  return lineage;
}

}  // namespace

TEST_GROUP(SupervisorRules){};

TEST(SupervisorRules, every_signal_of_a_process_is_forwarded) {
  for (int signal = 1; signal <= SIGRTMAX; signal++) {
    const bool controls_job = signal == SIGTSTP || signal == SIGCONT;
    CHECK(route_signal(signal, Sender::kProcess) == (controls_job ? Route::kProgramGroup : Route::kProgram));
  }
}

TEST(SupervisorRules, group_signal_reaches_the_commands_of_shells_but_no_workers) {
  const std::vector<ProcessInfo> members = {
      {.pid = 1, .command = "bash", .caught_signals = mask_of(SIGTERM) | mask_of(SIGHUP)},
      {.pid = 2, .command = "sh", .parent = 1},
      {.pid = 3, .command = "gunicorn", .parent = 2},
      {.pid = 4, .command = "gunicorn", .parent = 3},
      {.pid = 5, .command = "cron", .ignored_signals = mask_of(SIGINT), .parent = 1},
      {.pid = 6, .command = "node", .parent = 1, .reads_null = true},
  };
  using Commands = std::vector<ScriptCommand>;
  CHECK(commands_to_signal(SIGTERM, members) == (Commands{{2}, {3}, {5, true}, {6, true}}));
  CHECK(commands_to_signal(SIGHUP, members) == (Commands{{2}, {3}}));
  CHECK(commands_to_signal(SIGINT, members) == (Commands{{2}, {3}, {6}}));
  CHECK(commands_to_signal(SIGTERM, std::span(members).subspan(2)).empty());
  CHECK(commands_to_signal(SIGTERM, {}).empty());
}

TEST(SupervisorRules, stop_signals_of_images_stop_a_launcher_but_a_resize_or_reload_does_not) {
  for (const int signal : {SIGTERM, SIGINT, SIGQUIT, SIGWINCH, SIGPWR, 37})
    CHECK(stops_launcher(signal, Sender::kProcess, false));
  for (const int signal : {SIGHUP, SIGUSR1, SIGUSR2})
    CHECK_FALSE(stops_launcher(signal, Sender::kProcess, false));

  CHECK(stops_launcher(SIGHUP, Sender::kKernel, false));
  CHECK_FALSE(stops_launcher(SIGWINCH, Sender::kKernel, false));
  CHECK_FALSE(stops_launcher(SIGWINCH, Sender::kProcess, true));
}

TEST(SupervisorRules, terminal_signals_reach_the_group) {
  for (const int signal : {SIGINT, SIGQUIT, SIGTSTP, SIGHUP, SIGWINCH})
    CHECK(route_signal(signal, Sender::kKernel) == Route::kProgramGroup);
  CHECK(route_signal(SIGALRM, Sender::kKernel) == Route::kProgram);
  CHECK(route_signal(SIGTTIN, Sender::kKernel) == Route::kReturnTerminal);
}

TEST(SupervisorRules, signals_about_the_supervisor_are_dropped) {
  CHECK(route_signal(SIGPIPE, Sender::kSupervisor) == Route::kDrop);
  CHECK(route_signal(SIGCHLD, Sender::kKernel) == Route::kDrop);
}

TEST(SupervisorRules, stops_follow_the_terminal) {
  using enum StopAction;
  const struct {
    Foreground foreground;
    StopAction after_access;
    StopAction after_other_stop;
  } rows[] = {
      {Foreground::kNone, kIgnore, kIgnore},
      {Foreground::kCaller, kGiveTerminal, kIgnore},
      {Foreground::kProgram, kGiveTerminal, kStopCallerGroup},
      {Foreground::kOtherJob, kStopCallerGroup, kIgnore},
  };
  for (const auto& row : rows) {
    for (const int signal : {SIGTTIN, SIGTTOU})
      CHECK(react_to_stop(signal, row.foreground, false) == row.after_access);
    for (const int signal : {SIGTSTP, SIGSTOP}) {
      CHECK(react_to_stop(signal, row.foreground, false) == row.after_other_stop);
      CHECK(react_to_stop(signal, row.foreground, true) == kStopSupervisor);
    }
  }
}

TEST(SupervisorRules, shared_terminal_stays_with_the_caller) {
  CHECK(has_terminal_to_itself({.leads_group = true}));
  CHECK(has_terminal_to_itself({.is_child_of_shell = true, .reads_terminal = true}));
  CHECK_FALSE(has_terminal_to_itself({.is_child_of_shell = true}));
  CHECK_FALSE(has_terminal_to_itself({.reads_terminal = true}));
  CHECK_FALSE(has_terminal_to_itself({true, true, true, true}));
}

TEST(SupervisorRules, leftovers_get_one_effective_signal) {
  for (const int signal : {0, SIGINT, SIGQUIT, SIGHUP}) {
    for (int bits = 0; bits < 32; bits++) {
      const auto bit = [bits](int n) { return ((bits >> n) & 1) != 0; };
      const ProgramEnd end{signal, bit(0), bit(1), bit(2)};
      const bool is_in_group = bit(3);
      const ProcessInfo process{.ignored_signals = bit(4) ? ~mask_of(SIGTERM) : 0};
      const LeftoverPlan plan = plan_leftover(end, process, is_in_group);

      const bool is_addressed = signal != 0 && is_in_group && !bit(4);
      const bool has_signal = is_addressed && end.has_reached_group;
      CHECK_EQUAL(end.ends_container || is_addressed, plan.is_awaited);
      CHECK_EQUAL(plan.is_awaited && !has_signal, plan.signal != 0);
      if (plan.signal == 0) continue;

      CHECK(asks_to_end(plan.signal) && !process.ignores(plan.signal));
      CHECK_EQUAL(end.was_handled, plan.delay.count() > 0);
    }
  }
  CHECK_EQUAL(SIGQUIT, plan_leftover({.signal = SIGQUIT}, {}, true).signal);
}

TEST(SupervisorRules, crash_loop_backs_off_and_ends) {
  RestartPolicy policy;
  for (const int pause_ms : {125, 250, 500, 1000, 2000})
    CHECK(policy.after_failure(RestartPolicy::kStableTime / 2) == std::chrono::milliseconds(pause_ms));
  CHECK_FALSE(policy.after_failure({}).has_value());
}

TEST(SupervisorRules, stable_run_resets_the_restarts) {
  RestartPolicy policy;
  for (int i = 0; i < 20; i++) {
    CHECK(policy.after_failure({}).has_value());
    CHECK(policy.after_failure(RestartPolicy::kStableTime) == std::chrono::milliseconds(125));
  }
}

TEST(SupervisorRules, a_killed_program_is_restarted_three_times_in_any_ten_minutes) {
  KillLimit limit;
  const auto admits_at = [&limit](int minute) {
    return limit.admit(Clock::time_point() + std::chrono::minutes(minute));
  };
  for (const int minute : {0, 4, 8}) CHECK(admits_at(minute));
  CHECK_FALSE(admits_at(9));
  CHECK(admits_at(10));
  CHECK_FALSE(admits_at(13));
}

TEST(SupervisorRules, ancestors_identify_a_container) {
  const struct {
    std::vector<std::string> ancestors;
    bool is_main;
    bool is_hidden;
  } rows[] = {
      {{}, true, false},
      {{"docker-init"}, true, false},
      {{"sh"}, false, true},
      {{"sh", "bash"}, false, true},
      {{"tini", "sh"}, false, true},
      {{"systemd"}, false, false},
      {{"systemd", "sh"}, false, false},
      {{"systemd", "tini"}, false, false},
      {{"sh", "python3"}, false, false},
  };
  for (const auto& row : rows) {
    CHECK_EQUAL(row.is_main, is_main_process_of_container(lineage_below(row.ancestors)));
    CHECK_EQUAL(row.is_hidden, is_hidden_behind_shell(lineage_below(row.ancestors)));
  }
}

TEST(SupervisorRules, trap_counts_only_for_a_background_command) {
  std::vector<ProcessInfo> lineage = lineage_below({"bash"});
  lineage[1].caught_signals = mask_of(SIGTERM);
  CHECK(is_hidden_behind_shell(lineage));
  lineage[0].ignored_signals = mask_of(SIGINT);
  CHECK_FALSE(is_hidden_behind_shell(lineage));
}

TEST(SupervisorRules, interactive_shell_and_docker_exec_get_no_warning) {
  std::vector<ProcessInfo> interactive = lineage_below({"bash"});
  interactive[0].group = interactive[0].pid;
  CHECK_FALSE(is_hidden_behind_shell(interactive));

  std::vector<ProcessInfo> entered = lineage_below({"sh", "sh"});
  entered.pop_back();
  CHECK_FALSE(is_hidden_behind_shell(entered));
}

}  // namespace dqlite::launcher
