// Builds databases from a base and the entries after it. The result is right or refused: the base must add up to its
// checksums, each transaction must match those before and after it, and the finished files are added up again.
//
// A cluster that starts from the archive gives its databases the IDs from 1 in the order of their names, and its Raft log
// begins after `start_entry`. The replay does the same where its line passes from one cluster to the next.
//
// It runs on the calling thread, in bounded memory, and needs no node. After an error only the destructor may be called.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/threads/worker.h"
#include "extension/archive/database_image.h"
#include "extension/archive/restore_plan.h"

namespace dqlite::extension::archive {

inline raft::EntryId start_entry(size_t databases) {
  return {std::max<size_t>(databases, 1), 1};
}

// Creates a file without a name in `directory`.
Result<std::shared_ptr<vfs::DataFile>> create_scratch_file(const std::string& directory);

// Told about the changes of the wanted databases, from the call of `Replay::observe` on.
class ReplayObserver {
 public:
  virtual ~ReplayObserver() = default;
  // Called once for each page that a transaction replaces, adds or cuts off, before it does.
  virtual Status page_changing(uint32_t number, ByteView previous) = 0;
  // Called after a transaction, and before the database is dropped.
  virtual Status committed(DatabaseImage& image, UtcTime time) = 0;
  virtual Status dropping(DatabaseImage& image, UtcTime time) = 0;
};

struct ReplayOptions {
  std::optional<std::string> database{};  // the name of the only one that is wanted; unset: all
  // Unset: nothing is written to the disk. Every object is still read, and the checksums must form a chain.
  OpenImage open_image{};
  std::string
      scratch_directory{};  // for a file without a name, which holds the fragments of large transactions
  bool may_use_older_base = true;  // if the newest one is damaged, or lacks a wanted database
  Cancel is_cancelled{};
  // Called now and then with the bytes that were fetched so far, and those that are needed in all.
  std::function<void(uint64_t done, uint64_t total)> progress{};
};

class Replay {
 public:
  // Loads the newest base that `plan` allows. `objects` must outlive the replay.
  static Result<std::unique_ptr<Replay>> begin(ObjectStore& objects, RestorePlan plan, ReplayOptions options);
  ~Replay();

  // The last entry that was replayed.
  [[nodiscard]] Place place() const;
  [[nodiscard]] const Line& line() const;
  [[nodiscard]] bool is_at_end() const;
  // Replays entries until `place` or the end of the line is reached.
  Status advance_to(Place place);
  void observe(ReplayObserver& observer);
  // Replays the rest of the plan, and completes the files of `images()`. Files of other names are left empty.
  Status finish();

  // The wanted databases that exist now. An empty one has no pages.
  [[nodiscard]] std::vector<DatabaseImage*> images() const;
  // The names of all databases that exist now, sorted.
  [[nodiscard]] std::vector<std::string> names() const;
  // The databases that exist now, and that the base names as missing. If `database` is one, `advance_to` fails.
  [[nodiscard]] std::vector<std::string> missing() const;
  // The time of the last transaction that was replayed, in any database.
  [[nodiscard]] std::optional<UtcTime> time() const;
  // True if the newest base that the plan allows was of no use.
  [[nodiscard]] bool has_used_older_base() const;
  // Returns the header of a base of the present state, whose pages are those of `images()`. Returns nothing if that base
  // could not be continued, because a database is missing or a large transaction has begun.
  [[nodiscard]] std::optional<vfs::SnapshotHeader> base_header() const;

 private:
  struct State;
  explicit Replay(std::unique_ptr<State> state);
  const std::unique_ptr<State> state_;
};

}  // namespace dqlite::extension::archive
