// What the writer of an archive shares with other threads: its progress, its problems, and requests to hurry.
//
// The lag and the warnings are computed by whoever asks, so they are right while the writer waits for its store. Any
// thread; no call blocks, except `await`.
#pragma once

#include <chrono>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "extension/archive/format.h"
#include "raft/core/types.h"

namespace dqlite::extension::archive {

// What a node knows of its archive, for dqlite_status and the metrics.
struct ArchiveState {
  raft::Index index = 0;               // the last entry that is known to be restorable; 0: none
  std::chrono::milliseconds lag{0};    // age of the oldest transaction that is not known to be
  std::optional<UtcTime> base_time{};  // of the newest base
  // The position of the parent that has the state of `index`, while the cluster has written nothing to the store.
  std::optional<Position> inherited{};
  // What has failed and has not succeeded since, with the store's own error; empty: nothing.
  std::string problem{};
  // The problems that need attention. A store that fails is among them only when the lag or a base is overdue.
  std::vector<std::string> warnings{};
  // The one of them that reports transactions that overlap=successor has discarded, as the user has chosen. It is the only one
  // that does not make `dqlite-ctl status` fail.
  std::string overlap{};
  bool has_fork = false;  // true if one of them is about a fork that an operator must end
};

struct WriterStatus {
  bool has_data = true;
  // True if the store has done what this member needs of it, at least once since the start of the node.
  bool has_store_worked = false;
  std::chrono::milliseconds every{0};
  raft::Index hold_after = 0;  // the entries after it may still be needed
  raft::Index restorable = 0;  // the last entry that is known to be in the store, after a base
  std::optional<UtcTime> base_time{};
  std::optional<UtcTime> base_due_since{};
  std::string failure{};        // of the last attempt to use the store
  std::string drill_problem{};  // of the last drill, or of the deletion after it
  std::string incident{};       // such as a gap; it is a warning for a day
  UtcTime incident_time{};
  std::optional<Position> inherited{};  // see ArchiveState
  std::string rivalry{};                // with another cluster that writes to the store
  bool has_fork = false;                // see ArchiveState
};

class ArchiveMonitor {
 public:
  void publish(const WriterStatus& status);
  // An empty text ends the problem.
  void set_settings_problem(const std::string& problem);
  [[nodiscard]] raft::Index hold_after() const;
  // Notes that the node has applied the change `newest_change` by `now`, and returns the state then.
  ArchiveState sample(raft::Index newest_change, UtcTime now);

  // Requests are numbered from 1, and an answer is also one to all earlier requests.
  struct Request {
    uint64_t number = 0;
    bool checks_store = false;
    bool chooses = false;
    uint64_t base_number = 0;  // that of the newest request for a base; 0 if that has its answer
  };
  enum class Order : uint8_t {
    kFlush,   // write the pieces
    kCheck,   // inspect the store first
    kChoose,  // also abandon all other histories
    kBase,    // also write a base
  };
  uint64_t request(Order order);
  [[nodiscard]] std::optional<Request> open_request() const;
  void answer(uint64_t number, const Status& status);
  // Returns the answer to a request, or nothing if there is none by `deadline`.
  std::optional<Status> await(uint64_t number, Deadline deadline);

 private:
  struct Sample {
    raft::Index newest_change = 0;
    UtcTime time;
  };

  [[nodiscard]] std::vector<std::string> warnings(const ArchiveState& state, UtcTime now) const
      DQLITE_REQUIRES(mutex_);

  mutable Mutex mutex_;
  Condition answered_;
  WriterStatus status_ DQLITE_GUARDED_BY(mutex_);
  std::string settings_problem_ DQLITE_GUARDED_BY(mutex_);
  std::deque<Sample> unarchived_ DQLITE_GUARDED_BY(mutex_);
  uint64_t requested_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t check_requested_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t choice_requested_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t base_requested_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t answered_number_ DQLITE_GUARDED_BY(mutex_) = 0;
  Status answer_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension::archive
