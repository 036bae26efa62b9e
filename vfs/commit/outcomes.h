// Remembers what became of named transactions: for a lease client that got no answer to its COMMIT, and for
// dqlite_outcome().
//
// A name is in the log as a preface, a fence or an abort record (codec/command.h). A leader that has applied a fence
// proposes no transaction of that name (`admit`), and every later leader applies the fence before it writes.
//
// A transaction is certainly not committed if the log has its abort record, and no preface that counts before it.
//
// The applier thread tells what it applies; any thread asks.
#pragma once

#include <cstdint>
#include <deque>

#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::vfs {

// The name that an application has asked for (dqlite_transaction()). Only such a name can be fenced.
struct TransactionName {
  uint64_t name = 0;   // see codec::transaction_name_of; 0: there is none
  uint64_t after = 0;  // all entries with the name have a higher log index; not 0
  bool operator==(const TransactionName&) const = default;
};

class Outcomes {
 public:
  static constexpr size_t kRemembered = 1 << 16;

  // Each one says more than those before it.
  enum class Outcome : uint8_t { kOpen, kFenced, kClosed, kCommitted };
  struct Finding {
    Outcome outcome = Outcome::kOpen;
    uint64_t index = 0;        // of the entry that says so
    bool is_complete = false;  // false: entries that are not remembered may say more [G13]
  };

  // These three are called for the preface, the fence and the abort record of a name, at `index`.
  void announced(uint64_t name, uint64_t index, uint64_t term);
  void fenced(uint64_t name, uint64_t index) { remember({name, index, Outcome::kFenced}); }
  void closed(uint64_t name, uint64_t index) { remember({name, index, Outcome::kClosed}); }
  // Called for each command, before it takes effect.
  void applying(uint64_t index, uint64_t term);
  // Called for each entry, also for one without a command.
  void applied(uint64_t index) {
    if (!has_begun_) skipped_to(index - 1);
  }
  // Called when the log continues after `index`, whose entries were not applied here.
  void skipped_to(uint64_t index);

  // Returns the name in the preface of this entry, or 0. Applier thread.
  [[nodiscard]] uint64_t name_at(uint64_t index, uint64_t term) const {
    return announced_.index == index && announced_term_ == term ? announced_.name : 0;
  }
  // True if any transaction had a name. Applier thread.
  [[nodiscard]] bool has_seen_names() const { return announced_.name != 0; }

  // Returns what the applied entries above `after` say of a name.
  Finding look_up(uint64_t name, uint64_t after);
  // Returns the log index of the transaction, whose preface is above `after` if it has one. kNotFound: it is
  // not among the entries that were applied. kUnknown: not all of these are remembered [G13].
  Result<uint64_t> find(uint64_t name, uint64_t after);
  // Returns kNotCommitted if the name is fenced, or may be.
  Status admit(const TransactionName& named);

 private:
  struct Named {
    uint64_t name = 0;
    uint64_t index = 0;
    Outcome outcome = Outcome::kCommitted;
  };

  void remember(const Named& named);

  Named announced_;  // these three belong to the applier thread
  uint64_t announced_term_ = 0;
  bool has_begun_ = false;
  Mutex mutex_;
  std::deque<Named> remembered_ DQLITE_GUARDED_BY(mutex_);
  uint64_t horizon_ DQLITE_GUARDED_BY(mutex_) = UINT64_MAX;  // all names above this index are known
};

}  // namespace dqlite::vfs
