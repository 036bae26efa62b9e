// When a Claimant reports and replaces a program that does not serve.
#include <CppUTest/TestHarness.h>

#include "extension/programs/run/single/claimant.h"

namespace dqlite::launcher {

TEST_GROUP(ClaimantHealth) {
  using Service = codec::RunReport::Service;
  static constexpr codec::Fence kFence{20, 7};
  static constexpr HealthLimits kLimits{std::chrono::seconds(30), std::chrono::seconds(100)};

  std::optional<Claimant> claimant;
  int second = 0;
  codec::LockAnswer answer{.lock = {"app", kFence}, .is_ready = true, .applied_index = kFence.epoch};

  [[nodiscard]] Deadline now() const {
    return Deadline(std::chrono::hours(1) + std::chrono::seconds(second));
  }
  [[nodiscard]] const codec::RunReport& report() const {
    return claimant->service().report();
  }

  void claim(const ServiceRecord& record) {
    claimant.emplace(codec::LockRequest{.name = "app", .fence = {0, kFence.claim}, .takeover_ms = 100000},
                     now(), std::nullopt, record);
  }
  Claimant::Action exchange(const codec::LockAnswer& given) {
    CHECK(claimant->take_request(now()).has_value());
    return claimant->handle_answer(given, now());
  }
  void start() {
    CHECK(exchange(answer) == Claimant::Action::kStartProgram);
    claimant->program_started(now());
  }
  void start(const ServiceRecord& record) {
    claim(record);
    start();
  }
  // Renews and checks each second. Returns the seconds until the program gets SIGTERM, or -1.
  int run_for(int seconds, const std::string& failure) {
    for (int passed = 1; passed <= seconds; passed++) {
      second++;
      claimant->note_check(failure, now());
      if (exchange(answer) == Claimant::Action::kTerminateProgram) return passed;
    }
    return -1;
  }
};

TEST(ClaimantHealth, failures_are_reported_after_half_the_timeout_and_move_the_program_after_all_of_it) {
  start({kLimits, false});
  LONGS_EQUAL(-1, run_for(1, ""));
  LONGS_EQUAL(-1, run_for(14, "refused"));
  CHECK(report().service == Service::kServing);
  LONGS_EQUAL(-1, run_for(1, "refused"));
  STRCMP_CONTAINS("fails (refused)", report().problem.c_str());
  LONGS_EQUAL(15, run_for(100, "refused"));

  second += 29;
  CHECK(claimant->advance(now()) == Claimant::Action::kNone);
  second++;
  CHECK(claimant->advance(now()) == Claimant::Action::kKillProgram);
  claimant->program_ended(now());
  CHECK(claimant->take_request(now()).value().comes_last);
}

TEST(ClaimantHealth, a_program_serves_only_while_its_port_is_open_and_its_forwarder_listens) {
  start({std::nullopt, true});
  claimant->note_open_port(now());
  claimant->note_forwarder(false);
  run_for(1, "");
  CHECK(report().service == Service::kStarting);

  claimant->note_forwarder(true);
  run_for(1, "");
  CHECK(report().service == Service::kServing);
  run_for(15, "");
  CHECK(report().service == Service::kStarting);
}

TEST(ClaimantHealth, one_success_within_each_timeout_keeps_the_program) {
  start({kLimits, false});
  for (int round = 0; round < 10; round++) {
    LONGS_EQUAL(-1, run_for(1, ""));
    LONGS_EQUAL(-1, run_for(29, "overloaded"));
  }
}

TEST(ClaimantHealth, the_start_period_ends_with_the_first_success) {
  start({kLimits, false});
  LONGS_EQUAL(130, run_for(1000, "refused"));

  start({kLimits, false});
  LONGS_EQUAL(-1, run_for(10, "refused"));
  CHECK(report().service == Service::kStarting);
  LONGS_EQUAL(-1, run_for(1, ""));
  LONGS_EQUAL(30, run_for(1000, "refused"));
}

TEST(ClaimantHealth, each_failed_run_doubles_the_timeout_until_one_is_stable) {
  start({kLimits, false});
  for (const int timeout : {30, 60, 120, 240, 480, 960, 960}) {
    run_for(1, "");
    LONGS_EQUAL(timeout, run_for(2000, "overloaded"));
    start(claimant->service().for_next_claim());
  }

  LONGS_EQUAL(-1, run_for(601, ""));
  LONGS_EQUAL(30, run_for(2000, "refused"));
}

TEST(ClaimantHealth, a_waiter_continues_the_count_of_the_holder) {
  claim({kLimits, false});
  codec::LockAnswer other{.lock = {"app", {10, 8}}, .is_ready = true};
  other.lock.report = {.service = Service::kFailing, .has_health_check = true, .failed_runs = 2};
  exchange(other);

  second++;
  start();
  run_for(1, "");
  LONGS_EQUAL(240, run_for(2000, "refused"));
}

TEST(ClaimantHealth, time_without_the_cluster_does_not_count) {
  start({kLimits, false});
  run_for(1, "");
  second += 70;
  LONGS_EQUAL(31, run_for(100, "status 500"));
}

TEST(ClaimantHealth, a_program_that_is_stopping_is_not_judged) {
  start({kLimits, false});
  run_for(1, "");
  claimant->program_stopping(now());
  LONGS_EQUAL(-1, run_for(200, "refused"));
  CHECK(report().service == Service::kServing);
}

TEST(ClaimantHealth, a_switchover_does_not_wait_for_ever_for_a_checked_program) {
  start({kLimits, false});
  answer.lock.is_switching = true;
  LONGS_EQUAL(1, run_for(1, ""));
  second += 30;
  CHECK(claimant->advance(now()) == Claimant::Action::kKillProgram);
}

TEST(ClaimantHealth, closed_ports_are_reported_and_move_nothing) {
  start({std::nullopt, true});
  LONGS_EQUAL(-1, run_for(44, ""));
  CHECK(report().service == Service::kStarting);
  LONGS_EQUAL(-1, run_for(1, ""));
  CHECK(report().service == Service::kFailing);
  LONGS_EQUAL(-1, run_for(5000, ""));

  claimant->note_open_port(now());
  run_for(1, "");
  CHECK(report().service == Service::kServing);
}

}  // namespace dqlite::launcher
