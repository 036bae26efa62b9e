// Finds the directories that a waiting machine shares with another one. One thread; calls block on the disk and the cluster.
//
// The waiter creates a file with a random name in each directory that may be shared, and lists its key in the table `probe`. The holder
// deletes that file if it has it, and then the row. So a file that is gone proves the sharing. The holder's own rows, which end with a
// slash, name its run, and the directories that may be shared from its side. A second slash marks a mount that is read-only there,
// or is a file.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// Called by the holder before it publishes its run.
Status list_own_mounts(const Tree& tree, Store& store, const RunId& run);
// Returns the prefixes of the mount points below the selected directories that were read-only or files at that call.
Result<std::set<std::string>> unstored_mounts_of_holder(Store& store);
// Called by the holder about once a second.
Status answer_probes(const Tree& tree, Store& store);

class SharingProbe {
 public:
  SharingProbe(const Tree& tree, Store& store) : tree_(tree), store_(store) {}
  ~SharingProbe();
  SharingProbe(const SharingProbe&) = delete;
  SharingProbe& operator=(const SharingProbe&) = delete;

  // Called before each update. Returns false while the holder's answer is awaited, and the update must wait.
  // No program writes to the storage once the run has ended.
  Result<bool> advance(const RunId& run, const std::function<Result<bool>()>& has_run_ended);
  // Returns the prefixes of the shared directories.
  [[nodiscard]] const std::set<std::string>& shared() const { return shared_; }

 private:
  Result<std::set<std::string>> candidates(const RunId& run);
  Status ask(const std::set<std::string>& prefixes);
  // Returns true if the file was still there.
  bool withdraw(const std::string& key);

  const Tree& tree_;
  Store& store_;

  RunId run_;
  std::set<std::string> asked_;    // the prefixes, for that run
  std::set<std::string> pending_;  // the keys of the files
  std::set<std::string> shared_;
};

}  // namespace dqlite::launcher::files
