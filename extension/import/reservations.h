// The names under which machines had plain files with data at the founding (raft/bootstrap/local_data.h), or at a later
// start or adoption (holder_notices.h).
//
// A reservation ends when the cluster has the database, when the file is gone, or when its machine has left the cluster. Each
// member finds that out by itself, and keeps the rest in the node file `reserved`. The Raft log cannot hold them, because older
// members must be able to read it. The body of the file, and of JoinReply::reservations, is the list of the holders.
// A holder lists a name twice if the founding has decided for its file. The other holders then count only if that file is lost.
//
// Any thread. Only `load` and `save` block on the disk.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "codec/base/mutex.h"
#include "raft/bootstrap/data_summary.h"
#include "raft/node.h"

namespace dqlite::extension {

class Reservations {
 public:
  struct Machine {
    uint64_t instance = 0;
    std::string address;
  };

  explicit Reservations(std::string node_directory) : node_directory_(std::move(node_directory)) {}

  Status load();
  // Does nothing if nothing has changed.
  Status save();
  // Returns null if there are no reservations.
  [[nodiscard]] SharedBytes encode();

  void replace(const std::vector<raft::MachineData>& machines);
  Status replace(const SharedBytes& encoded);
  // Adds files that the founding did not cover. A complete list replaces a partial one.
  void add(const raft::MachineData& machine);

  // Returns a number that grows with each change.
  [[nodiscard]] uint64_t version();
  [[nodiscard]] bool is_empty();
  [[nodiscard]] bool has_holder(uint64_t instance);
  // True if the machine had too many files to list, so that every name is reserved for it.
  [[nodiscard]] bool is_partial(uint64_t instance);
  [[nodiscard]] std::vector<std::string> names();
  // Returns the machines whose file may become the database. If there are several, their files must be compared.
  [[nodiscard]] std::vector<Machine> holders_of(const std::string& name);

  // Called when that machine has no such file.
  void release(const std::string& name, uint64_t instance);
  void release_names(const std::function<bool(const std::string& name)>& is_replicated);
  // Releases the names of machines that were removed or replaced.
  void follow_members(const std::vector<raft::MemberStatus>& members);
  // Releases the names of machines that have never joined. Returns true if there were any.
  bool release_missing_machines();

 private:
  struct Holder {
    Machine machine;
    bool has_joined = false;
    bool is_partial = false;           // true if it may have any name
    std::vector<std::string> names{};  // sorted
    std::set<std::string> absent{};    // names that a partial holder lacks; not stored
    static void fields(auto& m, auto& each) {
      each(m.machine.instance, m.machine.address, m.has_joined, m.is_partial, m.names);
    }
  };

  static Holder holder_for(const raft::MachineData& machine);
  void changed() DQLITE_REQUIRES(mutex_);

  const std::string node_directory_;
  Mutex saving_;  // held over disk calls; taken before `mutex_`
  uint64_t saved_version_ DQLITE_GUARDED_BY(saving_) = 0;
  bool has_file_ DQLITE_GUARDED_BY(saving_) = false;

  Mutex mutex_;
  std::vector<Holder> holders_ DQLITE_GUARDED_BY(mutex_);
  uint64_t version_ DQLITE_GUARDED_BY(mutex_) = 0;
};

}  // namespace dqlite::extension
