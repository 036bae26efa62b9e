#include "extension/node/health/long_writes.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "codec/base/formatted.h"
#include "extension/node/health/node_condition.h"

namespace dqlite::extension {
namespace {

std::string blocking_text(std::vector<std::string> writes) {
  return "a long write transaction is blocking other writers: " + joined(abridged(std::move(writes)));
}

}  // namespace

std::vector<Advice> advise_on_writes(std::vector<OpenWrite> writes) {
  std::ranges::stable_sort(writes, std::greater(), &OpenWrite::held_for);

  std::vector<std::string> warned;
  std::vector<std::string> noticed;
  for (const OpenWrite& each : writes) {
    if (each.held_for < kWriteNoticeTime) break;

    (each.held_for >= kWriteWarningTime ? warned : noticed)
        .push_back(formatted("{}: {}, for {} s, with {} waiting", each.database, each.holder,
                             each.held_for / std::chrono::seconds(1), each.waiters));
  }

  std::vector<Advice> advice;
  if (!warned.empty()) {
    advice.push_back(
        {.text = blocking_text(std::move(warned)) +
                 "; unless it is meant to take this long, commit it, roll it back, or end its process",
         .is_failure = writes.front().held_for >= kWriteFailureTime});
  }
  if (!noticed.empty()) advice.push_back({.text = blocking_text(std::move(noticed)), .is_warning = false});
  return advice;
}

Clock::duration longest_hold(const std::vector<OpenWrite>& writes) {
  const auto oldest = std::ranges::max_element(writes, {}, &OpenWrite::held_for);
  return oldest == writes.end() ? Clock::duration::zero() : oldest->held_for;
}

}  // namespace dqlite::extension
