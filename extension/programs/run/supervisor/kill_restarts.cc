#include "extension/programs/run/supervisor/kill_restarts.h"

#include <sys/stat.h>

#include "codec/base/io/node_names.h"
#include "extension/programs/files/tree/directory.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {

KillRestarts::KillRestarts(const std::string& directory)
    : note_path_(directory + base::kUncheckedCommitNote) {}

// The note is compared with its earlier self and not with a clock, which may be set, or differ from that of the file system.
KillRestarts::NoteStamp KillRestarts::read_note_stamp() const {
  struct stat note {};
  if (::lstat(note_path_.c_str(), &note) != 0) return {};
  return {note.st_ino, files::mtime_ns_of(note)};
}

bool KillRestarts::admit(int status) {
  if (!is_kill_status(status)) return false;

  const NoteStamp note = read_note_stamp();
  if (note == NoteStamp() || note == note_at_start_) return false;

  if (limit_.admit(Clock::now())) {
    print_problem(LOG_WARNING, "restarting the program: it was killed after a failed commit");
    return true;
  }

  print_problem(LOG_ERR,
                formatted("the program is not restarted: it was killed after a failed commit {} times within "
                          "{} minutes; put its writes with RETURNING between BEGIN and COMMIT",
                          KillLimit::kMaxRestarts + 1, KillLimit::kPeriod.count()));
  return false;
}

}  // namespace dqlite::launcher
