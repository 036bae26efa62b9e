// The supervisor's side of `--files`: it runs one child process at a time, for a waiter or for the holder. No call waits for the cluster.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/run/files/session.h"

namespace dqlite::launcher::files {

class FilesKeeper {
 public:
  enum class Phase : uint8_t {
    kIdle,  // there is no child process
    kWaiting,
    kPreparing,
    kPrepared,  // the program may run
    kFinishing,
    kSyncing,  // the last changes are stored, so the lock may be released
  };

  explicit FilesKeeper(FilesTask task) : task_(std::move(task)) {}

  [[nodiscard]] const FilesTask& task() const { return task_; }
  [[nodiscard]] Phase phase() const { return phase_; }
  [[nodiscard]] pid_t pid() const { return pid_; }
  // It is readable when `read_reports` has something to do. Negative without a child process.
  [[nodiscard]] int descriptor() const { return socket_.get(); }
  // Returns why the launcher must not get the lock, or an empty text.
  [[nodiscard]] const std::string& obstacle() const { return obstacle_; }
  // True while the first comparison is under way, which may take long.
  [[nodiscard]] bool is_comparing() const { return phase_ == Phase::kWaiting && obstacle_ == kNotCompared; }
  // Returns why the launcher must exit, or an empty text.
  [[nodiscard]] const std::string& refusal() const { return refusal_; }
  [[nodiscard]] codec::FilesReadiness readiness() const;

  // Called with each answer that a majority has confirmed, while the launcher waits.
  void keep_current();
  // Called when the lock is granted. If that fails, the phase is kIdle.
  void prepare(const codec::Fence& fence);
  // Called in kPrepared when all processes of the program have ended. The phase is then kFinishing, kSyncing and kIdle.
  void finish();
  // Called in kPrepared before the program is started again within its run.
  void note_restart() const;
  // True from `finish` until the last changes are stored, or the next run is prepared.
  [[nodiscard]] bool lacks_last_changes() const { return lacks_last_changes_; }
  // True if an order needs a new run on this machine. It stays true until the launcher waits again.
  [[nodiscard]] bool wants_restart() const { return wants_restart_; }
  // Returns true once after each run, and after each update that has changed one of the unit's inputs.
  bool take_input_check() { return std::exchange(is_input_check_due_, false); }
  // Called when the launcher has killed the program. Its changes then count only if `finish` stores them.
  void note_killed_program();
  // Between these two calls, the program counts as killed, because it would die with the launcher in the middle of a save.
  void note_stopping_program() const;
  void note_ended_program() const;
  void kill();
  // Called before the launcher exits.
  void close();

  void read_reports();
  // Returns true if `child` was the child process.
  bool handle_exit(pid_t child, int status);

 private:
  static constexpr const char* kNotCompared = "this machine has not compared its files yet";

  Status lock_directory();
  void spawn(Phase phase, const std::function<void(int)>& run);
  void become_idle(const std::string& obstacle);
  void fail(const std::string& cause, Clock::duration pause);
  void save_status(const std::string& problem, bool is_blocking) const;

  const FilesTask task_;
  // Keeps other launchers on this machine away from the files. The child processes inherit it.
  Descriptor lock_;

  Phase phase_ = Phase::kIdle;
  pid_t pid_ = 0;
  Descriptor socket_;
  std::string obstacle_ = kNotCompared;
  std::string refusal_;
  bool is_source_ = false;
  bool lacks_last_changes_ = false;
  bool wants_restart_ = false;
  bool is_input_check_due_ = false;
  bool has_killed_program_ = false;
  Deadline resume_at_{};
  Clock::duration failure_pause_{};
};

}  // namespace dqlite::launcher::files
