// Imports the file of --database if the program has created it without the library, as a static program behind a script does, or a script that
// copies a seed. Without --files, nothing else would take that file to the next machine.
//
// The import runs ten seconds after the file is first seen, and at the end of a run. An earlier import would lock out a static migration tool.
// A child process asks the node, so no call waits for the cluster. Runs on the supervisor's thread, and prints each failure.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/run/supervisor/node_child.h"

namespace dqlite::launcher {

class LateImport {
 public:
  explicit LateImport(const NodeTask& task);

  // Called when the lock is granted.
  void begin_run();
  // Called at least once a second during a run. Fails if the file can be imported only after the program has been stopped.
  Status advance();
  // True if `finish` may have something to import.
  [[nodiscard]] bool is_pending() const;
  // Called when all processes of the program have ended. Makes a last attempt.
  void finish();
  [[nodiscard]] bool is_finishing() const { return is_finishing_ || Clock::now() < keeps_lock_until_; }
  // Ends any attempt. Fails if the file is known to be on this machine only.
  Status end_run();

  [[nodiscard]] pid_t pid() const { return pid_; }
  // Returns true if `child` was the child process.
  bool handle_exit(pid_t child, int status);

 private:
  enum class State : uint8_t { kUnseen, kPlain, kInUse, kReplicated };
  enum class Task : uint8_t { kCheck, kImport, kLastImport };

  [[nodiscard]] bool has_data() const;
  [[nodiscard]] bool stays_in_use() const;
  void spawn(Task task);
  [[nodiscard]] int run_child(Task task) const;
  void handle_outcome(int exit_status);
  void lock_replaced_file() const;

  const std::string path_;  // without links
  const std::string directory_;
  const std::string extension_;

  State state_ = State::kUnseen;
  Deadline seen_at_{};
  Deadline next_attempt_at_{};
  Deadline keeps_lock_until_{};
  bool is_finishing_ = false;
  pid_t pid_ = 0;
  Task task_ = Task::kCheck;  // of `pid_`
  Descriptor file_;           // the plain file, from the first attempt to import it
};

}  // namespace dqlite::launcher
