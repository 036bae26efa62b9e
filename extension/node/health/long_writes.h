// Judges the write transactions that are open on a node. Pure.
//
// A transaction may hold the write lock without a limit, as on a plain file, so a forgotten one must be found by an operator. It never
// affects readiness, because a probe would then kill a long migration.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/node/advice/advice.h"

namespace dqlite::extension {

// From these times on, a write lock is mentioned, is a warning, and makes `dqlite-ctl status` fail.
constexpr std::chrono::seconds kWriteNoticeTime{1};
constexpr std::chrono::seconds kWriteWarningTime{10};
constexpr std::chrono::seconds kWriteFailureTime{60};

struct OpenWrite {
  std::string database;
  std::string holder;  // such as "process 4711"
  Clock::duration held_for{};
  size_t waiters = 0;  // another process or member counts as one
};

// Returns at most one warning and one notice. Each names the oldest writes first.
std::vector<Advice> advise_on_writes(std::vector<OpenWrite> writes);

// Returns zero if there is no write.
Clock::duration longest_hold(const std::vector<OpenWrite>& writes);

}  // namespace dqlite::extension
