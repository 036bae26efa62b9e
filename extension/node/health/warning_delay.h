// Keeps the conditions of an ordinary start or restart out of the event log, unless they last. The status shows them at once.
//
// All transient conditions share one timer, because their texts change while members appear.
#pragma once

#include <algorithm>
#include <chrono>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/node/health/health.h"

namespace dqlite::extension {

class WarningDelay {
 public:
  // If this were shorter, a start on Kubernetes would cause warnings, because its DNS caches a missing name for 30 s.
  static constexpr std::chrono::seconds kDelay{45};

  // Returns the warnings that belong in the event log. Called with the result of each health check.
  std::vector<std::string> due_warnings(const Health& health, Deadline now) {
    const auto is_transient = [](const Advice& each) { return each.is_warning && each.may_be_transient; };
    due_at_ =
        std::ranges::any_of(health.advice, is_transient) ? std::min(due_at_, now + kDelay) : Deadline::max();

    std::vector<std::string> warnings;
    for (const Advice& each : health.advice) {
      if (each.is_warning && (!each.may_be_transient || now >= due_at_))
        warnings.push_back(advice_text(each, health.context));
    }
    return warnings;
  }

 private:
  Deadline due_at_ = Deadline::max();
};

}  // namespace dqlite::extension
