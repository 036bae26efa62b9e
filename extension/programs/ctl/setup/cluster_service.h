// The service of a setup with --single as the whole cluster knows it: waits for the cluster's answer, and retires the service.
// Calls block for one request.
#pragma once

#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/setup/service_check.h"

namespace dqlite::ctl {

// Follows the answers until one run has served for some time, or until it is clear that none does. Pure.
class ServiceObserver {
 public:
  // The cluster counts a first run at once, so only time shows that the program does not crash soon after each start.
  static constexpr std::chrono::seconds kLastingTime{10};
  // Longer than the cluster takes to call a service failing, so that a failure has its cause.
  static constexpr std::chrono::seconds kLongestWait{60};

  struct Expectation {
    bool is_new_run = true;  // false if the setup has started nothing, so that one answer is enough
    // True if the program may be unable to start until the operator has continued on other machines, or has chosen the files.
    bool may_need_more_steps = false;
  };

  ServiceObserver(const Setup& setup, Expectation expectation, Deadline now)
      : unit_(setup.service), lock_(setup.options.lock_name()), expectation_(expectation), began_at_(now) {}

  void note(const Result<std::vector<LockReport>>& answer, Deadline now);
  [[nodiscard]] bool has_outcome() const { return outcome_ != Outcome::kOpen; }
  // Adds nothing without an outcome.
  void add_outcome(ServiceReport& report) const;

 private:
  enum class Outcome : uint8_t { kOpen, kServes, kUnchecked, kNotStarted, kFailed };

  [[nodiscard]] Outcome outcome_at(Deadline now) const;

  const std::string unit_;
  const std::string lock_;
  const Expectation expectation_;
  const Deadline began_at_;

  LockReport service_;
  std::string description_;
  std::optional<Deadline> works_since_;  // of the run in `service_`
  bool has_run_ = false;
  Outcome outcome_ = Outcome::kOpen;
};

// Makes the cluster forget the service unless it has launchers, and says which has happened. Called when this machine's launcher is gone for good.
void retire_service(Target& node, const std::string& lock);

}  // namespace dqlite::ctl
