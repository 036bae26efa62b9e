// Keeps the fragments of large transactions on the disk until their closing entry, as vfs/commit/transaction_stage.h
// does on a node. One thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "codec/command.h"
#include "vfs/os/files.h"

namespace dqlite::extension::archive {

// Creates a file without a name in `directory`.
Result<std::shared_ptr<vfs::DataFile>> create_scratch_file(const std::string& directory);

class FragmentSpool {
 public:
  explicit FragmentSpool(std::string directory) : directory_(std::move(directory)) {}

  // Counts a fragment, and keeps its `command` unless that is empty.
  Status add(const codec::TransactionFragment& fragment, ByteView command);
  // Visits, in their order, the kept fragments that `transaction` has in `database`. kCorrupt: some are missing.
  Status replay(const codec::Transaction& transaction, codec::DatabaseId database,
                const std::function<Status(const codec::DatabaseChange&)>& visit);
  void end(uint64_t set) { sets_.erase(set); }
  void end_all() { sets_.clear(); }

 private:
  struct Kept {
    codec::DatabaseId database = 0;
    uint64_t offset = 0;
    size_t size_bytes = 0;
  };
  struct Set {
    uint32_t count = 0;
    std::vector<Kept> kept;
  };

  const std::string directory_;
  std::shared_ptr<vfs::DataFile> file_;  // created when it is needed
  uint64_t size_bytes_ = 0;
  std::map<uint64_t, Set> sets_;  // the open ones
};

}  // namespace dqlite::extension::archive
