// Fetches the pages in which this node's databases differ from states that another member has exported
// (vfs/replica/state_export.h). A node that joins, catches up or repairs a copy gets its pages in this way.
//
// A transfer has three passes over its databases:
//
//   1. the hash of each range of pages is compared
//   2. in the ranges that differ, the hash of each page is compared; then the free disk space is checked
//   3. the pages that differ are fetched into the staged copies, and synced
//
// One window limits the requests in flight, and no message grows with the size of a database. The hashes must XOR to the checksum
// in the Raft log, and each page must match its hash. So nothing wrong is accepted, whichever member sends it.
//
// One thread.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <vector>

#include "vfs/commit/replicator.h"
#include "vfs/replica/staged_copy.h"
#include "vfs/replica/verification.h"

namespace dqlite::vfs {

class PageTransfer {
 public:
  struct Source {
    StagedCopy* copy = nullptr;
    uint64_t export_id = 0;
  };
  // Called for each answer, and periodically during a wait. Returns true to cancel the transfer. `missing_bytes` is
  // unset until the hashes have been compared.
  using Observer = std::function<bool(std::optional<uint64_t> missing_bytes)>;

  PageTransfer(DatabaseDirectory& databases, Replicator& replicator, Observer observer)
      : databases_(databases), replicator_(replicator), observer_(std::move(observer)) {}

  // Completes the copies. After a failure they must be opened again. kFull: the disk lacks the space for the pages
  // and their installation. After a success it may be called again, when the same copies have newer targets.
  Status run(uint64_t member, const std::vector<Source>& sources);

 private:
  using Handler = std::function<Status(ByteView answer)>;
  struct Request {
    PendingAnswer answer;
    Handler handle;
  };

  Status ask_shared_entry(const Source& source);
  Status compare_ranges(const Source& source, std::vector<uint32_t>& differing);
  Status compare_pages(const Source& source, const std::vector<uint32_t>& ranges);
  Status fetch_and_measure(const std::vector<Source>& sources, uint64_t needed_bytes);
  Status fetch_all(const std::vector<Source>& sources);
  uint64_t plan_space(const std::vector<Source>& sources);
  [[nodiscard]] bool may_compress() const;
  SpaceEstimate estimate_space(uint64_t needed_bytes);
  [[nodiscard]] Status shortage(const SpaceEstimate& estimate) const;
  Status check_space(uint64_t needed_bytes);
  Status fetch_pages(const Source& source);
  Status request_pages(const Source& source, std::vector<uint32_t> page_numbers);
  Status store_pages(StagedCopy& copy, const std::vector<uint32_t>& page_numbers, ByteView pages);

  // Sends a question as soon as the window has room. The answers are handled in the order of the questions.
  Status request(const Question& question, Handler handle);
  Status finish_oldest();
  Status finish_all();

  DatabaseDirectory& databases_;
  Replicator& replicator_;
  const Observer observer_;
  uint64_t member_ = 0;
  std::deque<Request> window_;
  std::optional<uint64_t> missing_bytes_;
  uint64_t install_bytes_ = 0;
  std::optional<double> compression_ratio_;  // the disk space that a staged byte takes
};

// Waits for an answer, as long as `is_cancelled` allows.
Result<Bytes> await_answer(const PendingAnswer& answer, const Cancel& is_cancelled);

// Returns the time between a failed transfer, which took `duration`, and the next one.
Clock::duration pause_after(const Status& failure, Clock::duration duration);

}  // namespace dqlite::vfs
