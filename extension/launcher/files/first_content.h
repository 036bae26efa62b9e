// Tells the other launchers which files this machine has while the store has none, and learns whose files it will get. One thread; calls
// block on the disk and the cluster. After a failure, the object must be replaced.
#pragma once

#include <optional>

#include "codec/base/clock.h"
#include "codec/file_store.h"
#include "extension/launcher/files/store.h"
#include "extension/launcher/files/tree.h"

namespace dqlite::launcher::files {

class FirstContent {
 public:
  FirstContent(Tree& tree, Store& store) : tree_(tree), store_(store) {}

  // Called repeatedly, until the store has content.
  Result<Source> advance(const codec::FilesFacts& facts, bool has_brought_data);

 private:
  Status for_each_file(const std::function<void(const std::string&, const Tree::Found&)>& take);
  Status scan();
  Status compute_digest();
  Status answer(const codec::FilesFacts& facts);

  Tree& tree_;
  Store& store_;

  Offer offer_;
  std::optional<Offer> sent_offer_;
  std::optional<uint64_t> sent_epoch_;
  uint64_t signature_ = 0;  // of all files at the last scan
  bool needs_digest_ = false;
  Deadline scan_at_{};
  Deadline times_out_at_{};
};

}  // namespace dqlite::launcher::files
