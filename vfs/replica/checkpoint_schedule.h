// Decides when checkpoints are due [B3]. Pure: the caller brings the time. Used by the checkpointer, under its mutex.
//
// A checkpoint is due when the writes pause. The required pause is a second. Each node applies this rule to each
// database, which it then updates without a Raft log entry. The leader also applies it to the whole cluster, but at
// most every five seconds.
//
// A checkpoint of the cluster is also due in these cases:
//
// - 64 MB of frames are due at once, or fewer under a memory limit. Any frame is due after 30 s.
// - 1000 frames are due, but not more than once a second. A checkpoint costs as much as distinct pages were
//   changed, so one for each few hundred transactions would write the same pages again and again.
// - Where the disk is nearly full, 1000 frames are due at once. What they take is a small part of what a
//   checkpoint frees: the log before it.
//
// An update of one file can also be requested, because programs test the size of the file to decide whether to create
// their tables, and copy it after they have closed it:
//
// - The first commit of a database is due at once.
// - The close of the last connection that wrote is due at once, but only once a second. Otherwise a program
//   with a connection for each request would pay for a checkpoint each time.
//
// A checkpoint costs several times as many syncs as a commit, so `file_delay` allows two kinds of backoff. The required
// pause doubles whenever a commit follows its checkpoint, and the interval for closes doubles after a few updates. Both
// end at `file_delay`, and start over after 30 s without a commit or a close.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/system/memory_budget.h"

namespace dqlite::vfs {

struct PendingFrames {
  uint64_t frames = 0;
  uint64_t bytes = 0;
};

enum class FileUpdate : uint8_t { kFirstContent, kLastClose };

class CheckpointSchedule {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // By name: the log index of the last commit of each database whose file lacks it.
  using Sample = std::map<std::string, uint64_t>;

  static constexpr uint64_t kDueFrames = 1000;
  static constexpr uint64_t kDueBytes = 64 << 20;
  // Less free disk space than this is tight.
  static constexpr uint64_t kTightBytes = 4 * kDueBytes;
  static constexpr std::chrono::seconds kShortestInterval{1};
  static constexpr std::chrono::seconds kLongestDelay{30};
  static constexpr std::chrono::seconds kQuiet{1};

  // True if there are so many frames that it is worth reading the clock.
  static bool are_many(const PendingFrames& pending) {
    return pending.frames >= kDueFrames || pending.bytes >= base::memory_share(kDueBytes);
  }

  // Replaces kQuiet, for tests that look at what is not in the files yet.
  void set_quiet(Time::duration quiet) { quiet_ = quiet; }
  // Sets the end of the backoff, from kQuiet (no backoff) to kLongestDelay.
  void set_file_delay(Time::duration delay) { file_delay_ = delay; }

  // --- checkpoints of the cluster ---
  void frames_wait_since(Time now);
  // `newest`: index of the entry that was applied last.
  void note_applied(uint64_t newest, Time now);
  void proposed(Time now);
  void set_free_bytes(uint64_t bytes) {
    interval_ = bytes < kTightBytes ? std::chrono::seconds(0) : kShortestInterval;
  }

  [[nodiscard]] bool is_due(const PendingFrames& pending, Time now) const;
  // Returns when to check again.
  [[nodiscard]] Time next_check(bool many, Time now) const;

  // --- updates of one file ---
  // Returns when the update is due. Requests for one database that are not served yet share an update.
  Time request(const std::string& name, FileUpdate cause, Time now);
  // True if the requested update of `name` that was due at `due` has not ended.
  [[nodiscard]] bool is_pending(const std::string& name, Time due) const;
  // Finds the databases whose writes have paused. The caller samples them, so that a commit costs nothing here.
  void note_sample(const Sample& sample, Time now);
  [[nodiscard]] Time next_sample() const { return next_sample_; }

  // These two return the database that has been due longest, if there is one. The caller updates it, and calls
  // `end_update`. A file that still lags afterward is due again after kQuiet.
  std::optional<std::string> begin_requested(Time now);
  std::optional<std::string> begin_paused(Time now);
  void end_update() { running_.reset(); }

  // Returns when to call `begin_requested`.
  [[nodiscard]] Time next_requested() const;
  // Returns when to call `note_sample` or `begin_paused`.
  [[nodiscard]] Time next_paused() const;

 private:
  // The pause in the writes, to one database or to all, after which a checkpoint is due.
  class Pause {
   public:
    void note_commit(Time now, Time::duration quiet);
    void note_checkpoint(Time now, Time::duration quiet, Time::duration longest) {
      has_elapsed_ = now >= end(quiet, longest);
    }
    [[nodiscard]] Time end(Time::duration quiet, Time::duration longest) const;
    [[nodiscard]] Time last_commit() const { return last_commit_; }

   private:
    Time last_commit_{};
    int doublings_ = 0;
    bool has_elapsed_ = false;  // true if a checkpoint has followed the whole pause
  };

  struct File {
    Pause pause;
    uint64_t index = 0;      // of the last commit in a sample
    bool lags = false;       // true if the last sample had it
    Time updated_at{};       // when the last update began
    Time due = Time::max();  // of the requested update that has not begun
    bool lacks_content = false;
    bool is_closed = false;  // true if a close has requested that update
    Time closed_at{};
    int close_updates = 0;
    Time next_close_update{};
  };

  struct Update {
    std::string name;
    Time began{};
    bool is_first_content = false;
  };

  using Queue = std::set<std::pair<Time, std::string>>;

  [[nodiscard]] Time latest() const;
  std::string begin_update(std::string name, Time now);
  void forget_idle_files(Time now);

  Time::duration quiet_ = kQuiet;
  Time::duration file_delay_ = kQuiet;

  Pause pause_;
  Time first_frame_at_{};
  uint64_t newest_ = 0;
  Time proposed_at_{};
  std::chrono::seconds interval_ = kShortestInterval;

  std::map<std::string, File> files_;
  Queue requested_;  // has each file whose `due` is set
  Queue paused_;     // as of the last sample
  Time next_sample_{};
  std::optional<Update> running_;
};

}  // namespace dqlite::vfs
