// Tells the other processes of this machine that the program of a lock runs here, and with which fence.
//
// The file `dqlite-node/run-LOCK` has the fence. It counts only while the program's parent holds locks on its bytes, so a crash leaves nothing
// to clean up. The launchers of further units and of tools, or *followers*, lock another byte. Each run has a new file. Calls block on the disk.
#pragma once

#include <optional>
#include <string>

#include "codec/base/status.h"
#include "codec/fence.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {

struct RunDetails {
  std::string directory;  // of the node
  std::string lock;
  codec::Fence fence{};
  bool has_files = false;  // true with --files
};

std::string run_path(const std::string& directory, const std::string& lock);
// Gives this process and its children the variables of a run.
void export_run(const RunDetails& run);

class ActiveRun {
 public:
  // The run is active until `end` is called, or this process exits.
  static Result<ActiveRun> announce(const RunDetails& details);
  // Returns nothing unless a run is active.
  static std::optional<ActiveRun> find(const std::string& directory, const std::string& lock);

  [[nodiscard]] const RunDetails& details() const { return details_; }

  // For the result of `announce`. After `end`, followers stop their programs, and after `expire` they kill them.
  void end() const;
  void expire() const;
  // Deletes the file, unless it is that of a later run.
  void remove() const;
  [[nodiscard]] bool has_followers() const;

  // For the result of `find`. This process counts as a follower as long as the object exists.
  void follow() const;
  [[nodiscard]] bool is_active() const;
  [[nodiscard]] bool has_expired() const;

 private:
  ActiveRun(RunDetails details, int file) : details_(std::move(details)), file_(file) {}

  RunDetails details_;
  Descriptor file_;
};

}  // namespace dqlite::launcher
