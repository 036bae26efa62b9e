#include "extension/archive/history/history_reader.h"

#include <utility>

namespace dqlite::extension::archive {

HistoryReader::HistoryReader(ReplayOptions options)
    : options_(std::move(options)),
      counter_({.create_file = [this] { return create_scratch_file(options_.scratch_directory); },
                .is_cancelled = [this] { return is_cancelled(); }}) {}

Status HistoryReader::begin(ObjectStore& objects, const RestorePlan& plan) {
  const Result<std::shared_ptr<vfs::DataFile>> file = create_scratch_file(options_.scratch_directory);
  DQLITE_TRY(file);
  options_.open_image = [file = *file](const std::string&) { return file; };
  DQLITE_TRY_VALUE(replay_, Replay::begin(objects, plan, options_));
  DQLITE_TRY(replay_->advance_to(plan.from));
  // The counter learns the first state as one transaction, whose rows are not reported.
  for (DatabaseImage* image : replay_->images()) DQLITE_TRY(committed(*image, {}));
  rows_.clear();
  replay_->observe(*this);
  return Status::ok();
}

Result<std::optional<HistoryRow>> HistoryReader::next() {
  while (rows_.empty()) {
    if (replay_->is_at_end()) return std::optional<HistoryRow>();
    if (is_cancelled()) return interrupted();
    DQLITE_TRY(replay_->advance_to({replay_->place().branch, replay_->place().index + 1}));
  }
  std::optional<HistoryRow> row = std::move(rows_.front());
  rows_.pop_front();
  return row;
}

Status HistoryReader::page_changing(uint32_t number, ByteView previous) {
  return counter_.page_changing(number, previous);
}

Status HistoryReader::committed(DatabaseImage& image, UtcTime time) {
  return add_rows(image, image.page_count(), time);
}

Status HistoryReader::dropping(DatabaseImage& image, UtcTime time) {
  return add_rows(image, 0, time);
}

Status HistoryReader::add_rows(DatabaseImage& image, uint32_t page_count, UtcTime time) {
  has_found_database_ = true;
  Result<std::vector<TableChange>> changes =
      counter_.commit(page_count, [&image](uint32_t number) { return image.page(number); });
  if (const Status status = changes.status(); !status) {
    // A malformed database does not mean that the archive is corrupt, and can still be restored.
    return {
        status.code() == Code::kCorrupt ? Code::kRefused : status.code(),
        "cannot count the rows at " + replay_->line().text_at(replay_->place()) + ": " + status.message()};
  }
  const Position position = replay_->line().position_at(replay_->place());
  for (TableChange& change : *changes) rows_.push_back({time, position, std::move(change)});
  return Status::ok();
}

bool HistoryReader::is_cancelled() {
  return ++cancel_checks_ % 256 == 0 && options_.is_cancelled();
}

}  // namespace dqlite::extension::archive
