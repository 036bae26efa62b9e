// Judges from the results of checks whether a program serves, and when it must be replaced. Part of the Claimant, and pure like it.
//
// Each run that ends without serving doubles the time that the next run gets, on whichever machine. So a program that fails everywhere,
// because it is overloaded or needs another service, is moved ever more rarely.
#pragma once

#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"

namespace dqlite::launcher {

struct HealthLimits {
  std::chrono::milliseconds timeout = std::chrono::seconds(30);
  std::chrono::milliseconds start_period = std::chrono::minutes(10);
};

class ServiceRecord {
 public:
  // A program without an open port is reported after this time. It is never replaced for that.
  static constexpr std::chrono::seconds kClosedPortsTime{45};
  // It no longer counts as serving after this time, which must exceed the interval of the checks of a hidden port.
  static constexpr std::chrono::seconds kSilentPortsTime{14};
  static constexpr uint32_t kMaxDoublings = 5;
  // Earlier failures are forgotten when a run has served for so many times the timeout.
  static constexpr int kTimeoutsUntilStable = 20;

  ServiceRecord() = default;
  // `health` is set with --health-check, `has_ports` with --forward, and `is_unit` with --unit. A unit without checks serves while it runs.
  ServiceRecord(std::optional<HealthLimits> health, bool has_ports, uint32_t failed_runs = 0,
                bool is_unit = false);

  // Returns the record for this launcher's next claim.
  [[nodiscard]] ServiceRecord for_next_claim() const;
  // Called by a waiter with what the holder reports.
  void follow(const codec::RunReport& holder);

  void begin_run(Deadline now);
  // `failure` is empty after a success.
  void note_check(const std::string& failure, Deadline now);
  void note_open_port(Deadline now);
  // Called before each renewal. No client reaches a program whose forwarder cannot listen.
  void note_forwarder(bool listens) { is_forwarder_listening_ = listens; }
  // Called with each confirmed renewal, until the program is asked to stop. Updates the report.
  void judge(Deadline now);

  [[nodiscard]] const codec::RunReport& report() const { return report_; }
  [[nodiscard]] bool must_replace() const { return must_replace_; }

 private:
  struct Success {
    bool has_occurred = false;
    Deadline at{};  // before the first one, the start of the run
  };

  [[nodiscard]] bool is_service() const { return report_.service != codec::RunReport::Service::kUnknown; }
  [[nodiscard]] bool serves(Deadline now) const;
  void exclude_outage(Deadline now);
  [[nodiscard]] Clock::duration allowed_time() const;
  [[nodiscard]] bool fails_check(Deadline now) const;
  [[nodiscard]] std::string check_problem() const;

  std::optional<HealthLimits> health_;
  bool has_ports_ = false;
  bool is_forwarder_listening_ = true;
  codec::RunReport report_;
  bool must_replace_ = false;

  std::optional<Deadline> judged_at_;  // set during a run
  Deadline serves_since_{};
  Success check_;
  Success port_;
  std::string failure_;
};

}  // namespace dqlite::launcher
