// The rows of dqlite_history: replays one database of an archive, and counts the rows that each transaction changes.
//
// It replays no further than is needed for the next row. One thread. After an error only the destructor may be called.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "extension/archive/history/row_counter.h"
#include "extension/archive/replay.h"

namespace dqlite::extension::archive {

struct HistoryRow {
  UtcTime time;
  Position position;
  TableChange change;
};

class HistoryReader : private ReplayObserver {
 public:
  // `options` must name the database and a scratch directory. The reader sets `open_image`.
  explicit HistoryReader(ReplayOptions options);

  // Restores the state at `plan.from`. `objects` must outlive the reader.
  Status begin(ObjectStore& objects, const RestorePlan& plan);
  // Returns nothing at the end of the plan.
  Result<std::optional<HistoryRow>> next();
  // True if the database has existed at any time since `plan.from`.
  [[nodiscard]] bool has_found_database() const { return has_found_database_; }
  [[nodiscard]] const Replay& replay() const { return *replay_; }

 private:
  Status page_changing(uint32_t number, ByteView previous) override;
  Status committed(DatabaseImage& image, UtcTime time) override;
  Status dropping(DatabaseImage& image, UtcTime time) override;
  Status add_rows(DatabaseImage& image, uint32_t page_count, UtcTime time);
  bool is_cancelled();

  ReplayOptions options_;
  RowCounter counter_;
  std::unique_ptr<Replay> replay_;
  std::deque<HistoryRow> rows_;
  uint64_t cancel_checks_ = 0;
  bool has_found_database_ = false;
};

}  // namespace dqlite::extension::archive
