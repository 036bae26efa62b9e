// Tells the other launchers which files this machine has while the store has none, and learns whose files it will get. One thread; calls
// block on the disk and the cluster. After a failure, the object must be replaced.
#pragma once

#include <optional>

#include "codec/base/clock.h"
#include "codec/file_store.h"
#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class FirstContent {
 public:
  // Returns the members that have no launcher, and have brought no database.
  using ListPlainMembers = std::function<std::vector<uint64_t>()>;

  FirstContent(Tree& tree, Store& store, ListPlainMembers list_plain)
      : tree_(tree), store_(store), list_plain_(std::move(list_plain)) {}

  // Called repeatedly, until the store has content.
  Result<Source> advance(const codec::FilesFacts& facts, bool has_brought_data);
  // True if the other machines have had their time to answer.
  [[nodiscard]] bool has_timed_out() const { return Clock::now() >= asked_at_ + kAnswerTime; }

 private:
  // How long a choice that does not need all machines waits for their answers.
  static constexpr std::chrono::seconds kAnswerTime{5};
  // How long the launcher of a plain member is awaited. A machine's node starts before its launcher.
  static constexpr std::chrono::seconds kLauncherTime{15};

  Status for_each_file(const std::function<void(const std::string&, const Tree::Found&)>& take);
  Status scan();
  Status compute_digest();
  Status answer(const codec::FilesFacts& facts);
  void count_plain_members(Answers& answers);

  Tree& tree_;
  Store& store_;
  const ListPlainMembers list_plain_;

  Offer offer_;
  std::optional<Offer> sent_offer_;
  std::optional<uint64_t> sent_epoch_;
  uint64_t signature_ = 0;  // of all files at the last scan
  bool needs_digest_ = false;
  Deadline scan_at_{};
  Deadline asked_at_ = Clock::now();
  std::map<uint64_t, Deadline> plain_since_;  // by member
  Deadline list_plain_at_{};
};

}  // namespace dqlite::launcher::files
