// Tells whether a member may run a version before 0.25, whose launchers store the cluster key among the files of --files.
//
// The consensus knows only the versions that it has heard since its start. So the upgraded members are kept among the remembered
// parameters, and one that is down does not count as older. Any thread. Only `save` waits for the disk.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/node.h"

namespace dqlite::extension {

class MemberVersions {
 public:
  // A member whose version stays unknown for this long counts as older. With a shorter time, each new member would at first.
  static constexpr std::chrono::seconds kHelloTimeout{5};

  void load(const RememberedParameters& remembered);
  // While a version is awaited, returns the previous answer, or kBusy if there is none.
  Result<bool> has_older_members(const raft::NodeStatus& status, Deadline now);
  // Stores what `status` shows, if that is new. After a failure, the next call retries.
  void save(const raft::NodeStatus& status, ParameterWriter& writer);

 private:
  // Returns the answer of `has_older_members`, or nothing while a version is awaited.
  std::optional<bool> observe(const raft::NodeStatus& status, Deadline now) DQLITE_REQUIRES(mutex_);

  Mutex save_mutex_;  // orders the writes; taken before `mutex_`
  std::string saved_ DQLITE_GUARDED_BY(save_mutex_);
  Mutex mutex_;
  std::set<uint64_t> upgraded_ DQLITE_GUARDED_BY(mutex_);  // these two have the members' instances
  std::map<uint64_t, Deadline> unknown_since_ DQLITE_GUARDED_BY(mutex_);
  std::optional<bool> answer_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
