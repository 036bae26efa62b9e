// Reads /proc/PID/status. Any thread.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/common/users.h"

namespace dqlite::launcher {

struct ProcessStatus {
  std::string name;
  std::vector<pid_t> pids;  // in each namespace, beginning with the namespace of /proc
  pid_t parent = 0;         // in the namespace of /proc
  bool has_exited = false;  // true for a zombie that has no running thread
  uint64_t ignored_signals = 0;
  uint64_t caught_signals = 0;
  uid_t real_user = 0;      // who may send it signals
  Credentials credentials;  // those that decide on access to files
};

// `pid` is a name in /proc, such as "812" or "self". Returns nothing if there is no such process.
std::optional<ProcessStatus> read_process_status(const std::string& pid);
// Returns the names of all processes in /proc.
std::vector<std::string> visible_pids();

}  // namespace dqlite::launcher
