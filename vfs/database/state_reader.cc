#include "vfs/database/state_reader.h"

#include <algorithm>

namespace dqlite::vfs {

// A checkpoint that is already running keeps no pages for this reader. It overwrites only pages that are in `changes_`.
StateReader::StateReader(Database& database) : database_(database) {
  const MutexLock lock(database.mutex());
  const CommitMark& mark = database.wal().newest();
  changes_ = database.wal().changes_until(mark);
  reader_.scanned_file = database.versions().current();
  file_page_count_ = reader_.scanned_file->record().page_count;
  state_ = database.record_at(mark, reader_.scanned_file->record());
  reader_.of_file = true;
  reader_.backfill = UINT64_MAX;
  reader_.sequence = mark.sequence;
  reader_.active = true;
  database.readers().add(reader_);
}

const PageImage* StateReader::find_change(uint32_t page_number) const {
  const auto change = std::ranges::lower_bound(changes_, page_number, {}, &PageImage::number);
  return change != changes_.end() && change->number == page_number ? &*change : nullptr;
}

bool StateReader::is_in_file(uint32_t page_number) const {
  return page_number <= file_page_count_ && find_change(page_number) == nullptr;
}

Status StateReader::read(uint32_t page_number, std::span<uint8_t> out) {
  std::ranges::fill(out, uint8_t{0});
  if (const PageImage* change = find_change(page_number)) return change->read(out);
  if (page_number > file_page_count_) return Status::ok();
  return read_file([&](const FileVersion& file) {
    return database_.versions().read(file, page_number, out, FileVersions::Cache::kBypass);
  });
}

bool StateReader::try_read_run(uint32_t first_page, std::span<uint8_t> out) {
  const uint64_t last_page = uint64_t{first_page} + out.size() / state_.page_size - 1;
  const auto change = std::ranges::lower_bound(changes_, first_page, {}, &PageImage::number);
  if (last_page > file_page_count_ || (change != changes_.end() && change->number <= last_page)) return false;

  const PinnedVersion file = pinned_file();
  return file != nullptr && database_.versions().try_read_run(*file, first_page, out) &&
         pinned_file() != nullptr;
}

Status StateReader::read_run(uint32_t first_page, std::span<uint8_t> out) {
  if (try_read_run(first_page, out)) return Status::ok();

  const size_t size = state_.page_size;
  for (; !out.empty(); out = out.subspan(size)) DQLITE_TRY(read(first_page++, out.first(size)));
  return Status::ok();
}

Status StateReader::read_hashes(uint32_t first_page, std::span<uint64_t> out) {
  std::ranges::fill(out, 0);
  if (first_page <= file_page_count_) {
    const std::span<uint64_t> in_file =
        out.first(std::min<size_t>(out.size(), file_page_count_ - first_page + 1));
    DQLITE_TRY(read_file([&](const FileVersion& file) {
      return database_.versions().read_hashes(file, first_page, in_file);
    }));
  }

  auto change = std::ranges::lower_bound(changes_, first_page, {}, &PageImage::number);
  for (; change != changes_.end() && change->number - first_page < out.size(); ++change)
    out[change->number - first_page] = change->hash();
  return Status::ok();
}

PinnedVersion StateReader::pinned_file() const {
  const MutexLock lock(database_.mutex());
  return reader_.scanned_file;
}

Status StateReader::read_file(const std::function<Status(const FileVersion&)>& read) {
  if (const PinnedVersion file = pinned_file()) {
    Status status = read(*file);
    if (status.code() == Code::kBusy) {
      status = {Code::kBusy, "the copy of " + database_.name() +
                                 " was replaced by a newer one while it was being read; try again"};
    }
    if (pinned_file() != nullptr) return status;
  }
  return {
      Code::kFull,
      "cannot read all of " + database_.name() +
          ": the disk of its node has no space for the pages that were overwritten meanwhile; free some space and try again"};
}

}  // namespace dqlite::vfs
