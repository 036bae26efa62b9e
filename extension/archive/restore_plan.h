// Turns what a user asks for, such as a time, into one entry of one line. It refuses rather than guesses.
//
// All functions block on the store. Any thread.
#pragma once

#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/lineage.h"
#include "extension/client/log_position.h"

namespace dqlite::extension::archive {

struct RestorePlan {
  Line line;   // is replayed to its end
  Place from;  // the base must not be newer than this entry

  explicit RestorePlan(Line whole) : line(std::move(whole)), from(line.end()) {}
};

// Who asks, and when.
struct Asker {
  UtcTime now = utc_now();
  // A cluster that is known to be running, if set. Its history lasts until now, however long it has been idle.
  raft::ClusterId cluster{};
};

class Planner {
 public:
  // Lists the store. The references must outlive the planner.
  static Result<Planner> open(ObjectStore& objects, const Asker& asker, const Cancel& is_cancelled);
  // Returns kInvalid if `plan_restore` would, so that a caller can reject a mistake before it waits for the store.
  static Status check_moment(const std::string& at);
  // True if `at` names one transaction, so that its state does not depend on how far the archive has come.
  static bool is_position(const std::string& at);

  [[nodiscard]] const Lineage& lineage() const { return lineage_; }
  // `at` is 'latest', a position with or without "/term", a time or an age (utc_time.h).
  //
  // kInvalid: `at` is none of these. kNotFound: the store has no archive. kRefused: the archive does not have that state,
  // or has several; the message says what can be had.
  Result<RestorePlan> plan_restore(const std::string& at) const;
  // Plans a replay of the transactions after `from` up to `to`, which are texts like `at`. A time before the archive
  // begins means its beginning. Refuses to pass over a gap.
  Result<RestorePlan> plan_history(const std::string& from, const std::string& to) const;

  // A line that can be restored.
  struct Span {
    raft::ClusterId cluster;  // its newest
    UtcTime first_time;
    UtcTime last_time;
    std::string position;  // of its last entry, as `at` accepts it
    uint64_t size_bytes = 0;
    std::optional<UtcTime> drill_time{};  // of the line's newest drill
    std::string drill_problem{};          // empty if that has passed
  };
  // Returns the oldest first, and the ends last.
  Result<std::vector<Span>> spans() const;

 private:
  struct Moment;
  // An entry of the line that ends at `tip`.
  struct Choice {
    const Tip* tip = nullptr;
    Position position;
  };

  Planner(ObjectStore& objects, const Asker& asker, const Cancel& is_cancelled, Lineage lineage)
      : objects_(objects), asker_(asker), is_cancelled_(is_cancelled), lineage_(std::move(lineage)) {}

  static Result<Moment> parse_moment(std::string text, UtcTime now);
  Status check_past(const Moment& moment) const;
  Result<RestorePlan> plan(const Moment& moment) const;
  Result<Choice> choose_latest() const;
  Result<Choice> choose_position(const Moment& moment) const;
  Result<Choice> choose_time(UtcTime time) const;
  Result<std::vector<Choice>> states_at(UtcTime time) const;
  Result<bool> has_successor(const Tip& tip, const std::vector<Choice>& states) const;
  Result<Place> locate(const Line& line, UtcTime time) const;
  Status check_own(const Moment& moment, const Choice& choice) const;
  Result<Place> begin_of_history(const Line& line, const Moment& from) const;
  Result<Span> span_of(const Line& line) const;
  Result<Choice> only_one(const std::vector<Choice>& choices) const;
  [[nodiscard]] Status refuse(const std::string& cause) const;
  [[nodiscard]] UtcTime last_time() const;

  ObjectStore& objects_;
  const Asker asker_;
  const Cancel& is_cancelled_;
  Lineage lineage_;
};

// These three list the store, and call the planner.
Result<RestorePlan> plan_restore(ObjectStore& objects, const std::string& at, const Cancel& is_cancelled,
                                 const Asker& asker = {});
Result<RestorePlan> plan_history(ObjectStore& objects, const std::string& from, const std::string& to,
                                 const Cancel& is_cancelled, const Asker& asker = {});
Result<std::vector<Planner::Span>> list_spans(ObjectStore& objects, const Cancel& is_cancelled);

}  // namespace dqlite::extension::archive
