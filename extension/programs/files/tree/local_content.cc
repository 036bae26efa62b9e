#include "extension/programs/files/tree/local_content.h"

#include <unistd.h>

#include <unordered_map>

#include "codec/checksum.h"
#include "extension/programs/files/tree/sqlite_files.h"

namespace dqlite::launcher::files {

std::optional<uint64_t> read_digest(const Place& place, const FileInfo& info, int64_t synced_ns) {
  Entry entry{info.st_mode};
  if (entry.is_link()) {
    const Result<std::string> target = place.read_link();
    if (!target.is_ok()) return std::nullopt;
    entry.target = *target;
  }
  if (!entry.is_file()) return entry.digest();

  FileInfo opened{};
  const Result<Descriptor> file = place.open_file(opened);
  if (!file.is_ok()) return std::nullopt;
  if (ctime_ns_of(opened) >= synced_ns && ::fsync(file->get()) != 0) return std::nullopt;

  const Result<uint64_t> size =
      read_chunks(*file, place.path, 0, static_cast<uint64_t>(opened.st_size), [&entry](ByteView chunk) {
        entry.chunks.push_back({0, codec::checksum(chunk)});
        return Status::ok();
      });
  if (!size.is_ok()) return std::nullopt;

  entry.size = *size;
  return entry.digest();
}

SideFiles side_files_of(const Place& main) {
  Result<Descriptor> wal = open_side_file(main, "-wal");
  return {!wal.is_ok() || WalFile(std::move(*wal)).recover().frames != 0, journal_of(main) == Journal::kHot};
}

bool may_have_half_transaction(const Place& main) {
  FileInfo info{};
  const Result<Descriptor> file = main.open_file(info);
  const std::optional<MainHeader> header = file.is_ok() ? read_main_header(*file) : std::nullopt;
  return header && !header->uses_wal && journal_of(main) != Journal::kHot;
}

std::optional<uint64_t> read_paged_digest(const Place& main, uint64_t max_bytes) {
  FileInfo info{};
  const Result<Descriptor> file = main.open_file(info);
  const std::optional<MainHeader> header = file.is_ok() ? read_main_header(*file) : std::nullopt;
  if (!header || ::fsync(file->get()) != 0) return std::nullopt;

  Result<Descriptor> opened = open_side_file(main, "-wal");
  if (!opened.is_ok()) return std::nullopt;

  const WalFile wal(std::move(*opened));
  const WalCommit commit = wal.recover();
  std::optional<HotJournal> journal = HotJournal::open(main);
  if (journal_of(main) == Journal::kHot && (!journal || !journal->is_pending() || commit.frames != 0))
    return std::nullopt;
  if (journal) journal->find_pages();

  const DatabaseSize size = commit.frames != 0 ? commit.size : journal ? journal->size() : header->size;
  if (size.bytes() > max_bytes) return std::nullopt;

  std::unordered_map<uint64_t, uint32_t> frame_of;
  for (uint32_t index = 0; index < commit.frames; index++)
    frame_of[wal.frame(size.page_size, index).value_or(FrameHeader()).page] = index;

  uint64_t sum = 0;
  Bytes page(size.page_size);
  const auto read_page = [&](uint32_t number) {
    if (const auto frame = frame_of.find(number); frame != frame_of.end())
      return wal.read_page(frame->second, page);
    if (journal && journal->has_page(number)) return journal->read_page(number, page);
    return read_padded(*file, main.path, uint64_t{number - 1} * page.size(), page).is_ok();
  };
  for (uint64_t number = 1; number <= size.pages; number++) {
    if (!read_page(static_cast<uint32_t>(number))) return std::nullopt;
    sum += page_checksum(number, page);
  }
  return sum;
}

}  // namespace dqlite::launcher::files
