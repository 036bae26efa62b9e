// Remembers which named transactions were committed, for a borrower that got no answer to its COMMIT.
//
// A name stands in the log right before its transaction, as the preface of the proposal: a TransactionAbort
// whose set has `kNameBit`. No real set has that, so versions that know no names pass over it, and the log
// keeps its format. The next entry is the transaction if it has the same term.
//
// The applier thread tells what it applies; any thread asks.
#pragma once

#include <cstdint>
#include <deque>
#include <mutex>

#include "codec/base/status.h"

namespace dqlite::vfs {

class Outcomes {
 public:
  static constexpr uint64_t kNameBit = uint64_t{1} << 63;
  static constexpr size_t kRemembered = 1 << 16;

  // Called for the preface at `index`.
  void announced(uint64_t name, uint64_t index, uint64_t term) { announced_ = {name, index + 1, term}; }
  // Called for each command, before it takes effect.
  void applying(uint64_t index, uint64_t term);
  // Called for each entry, also for one without a command.
  void applied(uint64_t index) {
    if (!has_begun_) skipped_to(index - 1);
  }
  // Called when the log goes on after `index`, whose entries were not applied here.
  void skipped_to(uint64_t index);

  // True if any transaction had a name. Applier thread.
  [[nodiscard]] bool has_seen_names() const { return announced_.name != 0; }

  // Returns the log index of the transaction, whose preface is above `after` if it has one. kNotFound: it is
  // not among the entries that were applied. kUnknown: not all of these are remembered [G13].
  Result<uint64_t> find(uint64_t name, uint64_t after);

 private:
  struct Named {
    uint64_t name = 0;
    uint64_t index = 0;
    uint64_t term = 0;
  };

  Named announced_;  // these two belong to the applier thread
  bool has_begun_ = false;
  std::mutex mutex_;  // guards what follows
  std::deque<Named> committed_;
  uint64_t horizon_ = UINT64_MAX;  // all prefaces above this index are known
};

}  // namespace dqlite::vfs
