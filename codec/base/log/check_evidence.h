// The form of DQLITE_CHECK that precedes a call that destroys data (docs/contributing/data-destruction.md). It needs no `Checks`, because
// a failure stops only that operation. The failure is returned, and is written to the event log and SQLite's error log.
//
//   DQLITE_TRY(DQLITE_CHECK_EVIDENCE(object.time <= oldest_kept));
//
// A failed check is a bug. If a race, a clock or bad input can make a condition false, refuse it with an ordinary error.
//
// Any thread, also with a mutex held.
#pragma once

#include <string>

#include "codec/base/check.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/status.h"

// Returns a Status, which is kPoisoned if `condition` is false.
#define DQLITE_CHECK_EVIDENCE(condition) \
  ::dqlite::check_evidence((condition), #condition " at " __FILE_NAME__ ":" DQLITE_QUOTE_VALUE(__LINE__))

namespace dqlite {

[[gnu::noinline]] inline Status check_evidence(bool condition, const char* text) {
  if (condition) return Status::ok();

  const std::string message =
      std::string("internal check failed: ") + text + "; the data was kept; report this as a bug";
  base::queue_log(message, base::Level::kError);
  return {Code::kPoisoned, message};
}

}  // namespace dqlite
