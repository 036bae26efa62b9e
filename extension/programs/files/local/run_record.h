// What this machine remembers of its own last run, so that its next run keeps the changes that only its disk has. The record is in the
// database of AppliedState, and each change is durable on return. If it is lost, those files are moved aside. One thread.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "extension/programs/files/local/applied_state.h"
#include "extension/programs/files/local/run_marker.h"

namespace dqlite::launcher::files {

// How the program of this machine's last run has ended.
enum class ProgramEnd : uint8_t {
  kExited,
  kKilled,  // by the launcher, or by the launcher's death while the program was stopping
  kUnseen,  // the program still runs, or has died together with its launcher
};

// The launcher's file with this ending has the ProgramEnd. It is missing for kKilled, because a deletion also works on a full disk.
inline constexpr const char* kNotKilledEnding = ".not-killed";
ProgramEnd read_program_end(const std::string& path);
// A failure leaves a value under which fewer changes count.
void write_program_end(const std::string& path, ProgramEnd end);

// A file, database or directory that was held back.
struct HeldFile {
  Birth birth;
  uint64_t stored_digest = 0;  // of the stored versions of the file and its side files; 0 if there are none
  int64_t not_before_ns =
      0;  // a file with an earlier ctime is older than the stored version, as on a restored disk
  // False for a file that was never stored, and that no run has changed, such as root's private settings. It stays after a failover.
  bool has_changes = false;

  static Result<HeldFile> of(Store& store, const std::string& key, const Tree::Found& found);

  static void fields(auto& m, auto& each) { each(m.birth, m.stored_digest, m.not_before_ns, m.has_changes); }
  bool operator==(const HeldFile&) const = default;
};

using HeldFiles = std::map<std::string, HeldFile>;  // by key

// The last publication of a run that has had no clean stop.
struct Publication {
  uint64_t boot = 0;    // `boot_identity`
  int64_t time_ns = 0;  // all earlier changes are stored, unless they were held back
};

class RunRecord {
 public:
  explicit RunRecord(AppliedState& applied) : database_(applied.database()) {}

  // Returns RunId::tenure, or 0 without a record.
  Result<uint64_t> tenure();
  // Continues the recorded tenure, or begins one.
  Result<RunId> begin_run(uint64_t epoch);
  // Gives the record a tenure that the store does not have.
  Status invalidate();
  Status clear();

  Result<std::optional<RunMarker>> marker();
  Status set_marker(const RunMarker& marker);
  Status remove_marker();

  Result<std::optional<Publication>> last_publication();
  // Must be called in the transaction that records the published versions, and is only as durable as those.
  Status set_last_publication(const Publication& publication);
  // True if the machine has rebooted or the program `was_killed`, and the run has had no clean stop. Any file that differs from its
  // stored version may then be half written.
  Result<bool> may_have_lost_writes(uint64_t boot, bool was_killed);

  Result<HeldFiles> held_files();
  // An unset value removes its key.
  Status change_held_files(const std::map<std::string, std::optional<HeldFile>>& changes);

 private:
  Status write_durably(const std::function<Status()>& work);
  Status run_durably(const char* script);

  SqlDatabase& database_;
};

}  // namespace dqlite::launcher::files
