// The steps that change a machine, and the driver that carries them out. Main thread; calls block.
//
// The plans of a setup and of its undo decide which steps there are, and in which order. Each step can be repeated.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/setup/record/setup_files.h"

namespace dqlite::ctl {

enum class Action : uint8_t {
  kStopService,
  kStartService,
  kEnable,   // the units in `names`
  kDisable,  // also stops them
  kReload,
  kWriteFile,
  kRemoveFile,  // the path in `names`
  kClearWarning,
  kRaiseLimits,
  kSwitchToWal,
  kRenameDatabases,
  kRestoreDatabases,
  kRetireNodeDirectory,
  kWarn,  // prints the text in `names`
  kStopNode,
  kDisableNode,
  kCheckNotJoined,
  kStartNode,  // returns when the node answers, which it does long before it is ready
  // These need an earlier kStartNode.
  kCatchUp,
  kRetireService,  // of the lock in `names`
  kCheckpoint,
  kRemoveMember,  // with the ID in `names`
  kCheckNodeStopped,
};

struct Step {
  Action action;
  std::vector<std::string> names{};
  Service service{};  // for kStopService and kStartService
  SetupFile file{};   // for kWriteFile
};
using Steps = std::vector<Step>;

class StepRunner {
 public:
  explicit StepRunner(const Setup& setup) : setup_(setup) {}

  // Stops at the first failure. `activity` is shown meanwhile.
  Status run(const Steps& steps, const std::string& activity = "");
  // Requires kStartNode.
  Target& node() { return *node_; }
  // True if kRetireNodeDirectory has found that this machine's files of --files may be behind the store.
  [[nodiscard]] bool lacks_files() const { return lacks_files_; }

 private:
  Status carry_out(const Step& step);
  Status start_node();
  Status retire_node_directory();

  const Setup& setup_;
  std::optional<Target> node_;
  bool lacks_files_ = false;
};

}  // namespace dqlite::ctl
