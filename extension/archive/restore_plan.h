// Turns what a user asks for, such as a time, into one entry of one branch. It refuses rather than guesses.
//
// All functions block on the store. Any thread.
#pragma once

#include <string>
#include <vector>

#include "codec/base/worker.h"
#include "extension/archive/listing.h"
#include "extension/archive/store/object_store.h"
#include "extension/client/log_position.h"

namespace dqlite::extension::archive {

struct RestorePlan {
  Branch branch;
  raft::Index end = 0;   // the last entry to replay
  raft::Index from = 0;  // the base must not be newer than this entry
};

// `at` is 'latest', a position with or without "/term", or a time (utc_time.h). `from` is `end`.
//
// `own_cluster` is the id of a cluster that is known to be running, or empty. Its history lasts until now, however long it
// has been idle.
//
// kInvalid: `at` is none of these. kNotFound: the store has no archive. kRefused: the archive does not have that state,
// or has several; the message says what can be had.
Result<RestorePlan> plan_restore(ObjectStore& objects, const std::string& at, const Cancel& is_cancelled,
                                 const std::string& own_cluster = "");
// Plans a replay of the transactions after `from` up to `to`, which are texts like `at`. A time before the archive
// begins means its beginning. Refuses to pass over a gap.
Result<RestorePlan> plan_history(ObjectStore& objects, const std::string& from, const std::string& to,
                                 const Cancel& is_cancelled, const std::string& own_cluster = "");

// A branch that can be restored.
struct Span {
  raft::ClusterId cluster;
  UtcTime first_time;
  UtcTime last_time;
  std::string position;  // of its last entry, as `at` accepts it
  uint64_t size_bytes = 0;
  std::optional<UtcTime> drill_time{};  // of the cluster's newest drill
  std::string drill_problem{};          // empty if that has passed
};

// Returns the spans of all clusters, oldest first.
Result<std::vector<Span>> list_spans(ObjectStore& objects, const Cancel& is_cancelled);

}  // namespace dqlite::extension::archive
