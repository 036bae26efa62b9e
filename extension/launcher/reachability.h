// Decides from a program's or a library's file whether the preloaded library will reach its SQLite.
#pragma once

#include <string>

namespace dqlite::launcher {

enum class Reach {
  kReachable,    // also if the file contains no SQLite
  kUnknown,      // the file cannot be examined; the program is started
  kUncertain,    // the program is started with a warning
  kUnreachable,  // the program is not started
};

struct Reachability {
  Reach reach;
  std::string explanation;      // begins with the file's path, and includes the remedy for a problem
  bool accepts_preload = true;  // false if the preloaded library would keep the program from starting
};

// Returns the file that `command` runs, found in PATH if it has no slash; of a script, the interpreter. Empty if there is
// none.
std::string executable_of(const std::string& command);
Reachability reachability_of(const std::string& file);

}  // namespace dqlite::launcher
