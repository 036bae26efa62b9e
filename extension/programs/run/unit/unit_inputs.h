// The files that systemd has read when it started a unit, such as those of EnvironmentFile=. A run may begin long after that, and
// --files may have replaced them meanwhile. Only a restart of the unit reads them again.
//
// One thread. Calls block on the disk. A file that cannot be read is compared by its attributes.
#pragma once

#include <map>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::launcher {

// Follows the name of the lock, in the directory of the state of --files.
inline constexpr const char* kRestartNoteEnding = ".restart";

class UnitInputs {
 public:
  UnitInputs() = default;  // has no files
  // Must be called when the launcher starts. The file at `note_path` takes a note across the restart; it may be empty.
  UnitInputs(const UnitDescription& unit, std::string note_path);

  // True if a file has changed, appeared or vanished, and a restart can help.
  [[nodiscard]] bool needs_restart() const;
  // Like `needs_restart`, but prints the reason, or why the old values stay.
  [[nodiscard]] bool announce_restart() const;
  // Exits so that systemd restarts the unit. The launcher's other processes must have ended.
  [[noreturn]] void exit_for_restart() const;

 private:
  struct State {
    std::map<std::string, uint64_t> digests;  // by path; only of the files in the replicated directories
    std::set<std::string> required;  // the patterns that systemd insists on, as far as they have a file

    [[nodiscard]] std::string text() const;
  };
  struct Change {
    std::string path{};      // empty if nothing has changed
    std::string obstacle{};  // why a restart cannot help
  };

  [[nodiscard]] State read_state() const;
  [[nodiscard]] Change find_change() const;
  [[nodiscard]] bool is_replicated(const std::string& path) const;

  std::vector<UnitDescription::Input> inputs_;
  std::vector<std::string> directories_;
  std::string note_path_;
  Deadline started_at_{};
  State first_;
  std::string
      restarted_for_;  // the State::text() with which the previous launcher has exited, if it did so for a restart
};

}  // namespace dqlite::launcher
