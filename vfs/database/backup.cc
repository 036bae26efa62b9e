#include "vfs/database/backup.h"

#include <algorithm>

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/database/state_reader.h"
#include "vfs/file/file_lock.h"

namespace dqlite::vfs {

Status copy_to_backup(BackupFile& file, const CheckpointRecord& state, const PageSource& read,
                      const std::string& subject, const Cancel& is_cancelled) {
  Bytes page(state.page_size);
  uint64_t checksum = 0;
  for (uint32_t done = 0; done < state.page_count; done++) {
    if (done % StateReader::kPagesBetweenChecks == 0 && is_cancelled()) return interrupted();
    const uint32_t number = done + 1;
    if (number == lock_byte_page(state.page_size)) continue;
    DQLITE_TRY(read(number, page));
    checksum ^= codec::page_hash(number, page);
    if (number == 1) codec::stamp_page1(page, codec::stamp_of(state.index));
    if (std::ranges::all_of(page, [](uint8_t byte) { return byte == 0; })) continue;
    DQLITE_TRY(file.write(uint64_t{done} * page.size(), page));
    DQLITE_TRY(file.maybe_sync());
  }
  if (checksum != state.checksum) {
    return {
        Code::kCorrupt,
        formatted(
            "backup not written: checksum mismatch: the pages {} have checksum {} at index {}, expected {}",
            subject, checksum, state.index, state.checksum)};
  }
  return file.finish(uint64_t{state.page_count} * state.page_size);
}

Result<uint64_t> write_backup(Files& files, Database& database, const std::string& path,
                              const Cancel& is_cancelled) {
  BackupFile file(files, path);
  DQLITE_TRY(file.begin());
  DQLITE_TRY(database.availability());
  StateReader reader(database);
  const auto read = [&](uint32_t number, std::span<uint8_t> out) { return reader.read(number, out); };
  DQLITE_TRY(copy_to_backup(file, reader.state(), read, "of " + database.name(), is_cancelled));
  return reader.state().index;
}

}  // namespace dqlite::vfs
