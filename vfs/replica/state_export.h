// One committed state of a database, exported to another member that has to replace its copy
// (vfs/replica/resync.h).
//
// The state stays as it is while commits and checkpoints continue, as that of a snapshot does [B2]. The other
// member gets the hash of every page first, and then asks for the pages that it does not have. All exports
// belong to the thread that answers questions (vfs/replica/verifier.h). One that was not used for a while is
// dropped.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <vector>

#include "codec/base/clock.h"
#include "vfs/database/state_reader.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class StateExport {
 public:
  // Exports the newest state. kNotFound: it does not reach entry `at_least` yet. kBusy: a checkpoint is under
  // way.
  static Result<std::unique_ptr<StateExport>> open(Database& database, uint64_t at_least);

  // The hash of each page, from page 1. The XOR of all is the checksum that the cluster agreed on.
  [[nodiscard]] const StateSums& sums() const { return sums_; }
  // Returns the content of these pages, one after the other.
  Result<Bytes> read(const std::vector<uint32_t>& page_numbers);

 private:
  explicit StateExport(Database& database) : database_(database.shared_from_this()), reader_(database) {}
  Status begin(uint64_t at_least);

  const SharedDatabase database_;
  StateReader reader_;
  StateSums sums_;
};

// The states that this member has exported. One thread.
class StateExports {
 public:
  static constexpr std::chrono::seconds kIdleTime{20};

  // Exports a state, and returns its id and hashes as an answer to the other member.
  Result<Bytes> begin_export(Database& database, uint64_t at_least);
  Result<Bytes> read(const ExportedPages& pages);
  // Drops exports that were not used for kIdleTime.
  void tidy();
  [[nodiscard]] bool empty() const { return states_.empty(); }

 private:
  struct Export {
    std::unique_ptr<StateExport> state;
    Deadline used_at;
  };
  std::map<uint64_t, Export> states_;
};

}  // namespace dqlite::vfs
