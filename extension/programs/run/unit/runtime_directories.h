// Removes what a run has left in the unit's RuntimeDirectory=, such as a socket, as systemd does when it stops a service.
//
// The files of ExecStartPre= stay, because that command does not run again. Another unit may share the directory, so a file is removed
// only at the start of the next run, and only if it has not changed since. One thread. Failures are ignored, and no link is followed.
#pragma once

#include <sys/stat.h>

#include <map>
#include <set>
#include <string>
#include <tuple>
#include <vector>

namespace dqlite::launcher {

class RuntimeDirectories {
 public:
  // Takes the directories from $RUNTIME_DIRECTORY. With `are_preserved`, the calls do nothing.
  explicit RuntimeDirectories(bool are_preserved);

  void begin_run();
  // Called when no process of the run is left.
  void end_run();

 private:
  using Identity = std::tuple<ino_t, time_t, int64_t>;

  static Identity identity_of(const struct stat& file);

  std::vector<std::string> directories_;
  std::set<std::string> before_run_;
  std::map<std::string, Identity> leftovers_;  // by path
};

}  // namespace dqlite::launcher
