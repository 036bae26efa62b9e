// Reads one committed state of a database while commits and checkpoints continue. For backups (vfs/database/backup.h),
// for `verify_copy` (vfs/replica/verification.h), and for other members (vfs/replica/state_export.h).
//
// Pages that are newer than the file are taken from the memory WAL at the beginning. The others are read from a pinned
// version of the file, for which checkpoints keep the pages that they overwrite (vfs/file/file_versions.h). No
// checkpoint waits for a StateReader, however slow it is [C7]. If a checkpoint finds the disk full while old pages are
// kept on it, the database takes the pin away, and the reader fails.
//
// One thread at a time. The database must outlive the reader.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "vfs/database/database.h"

namespace dqlite::vfs {

class StateReader {
 public:
  // A caller that reads all pages checks for its cancellation after this many.
  static constexpr uint32_t kPagesBetweenChecks = 64;

  // Takes the newest committed state.
  explicit StateReader(Database& database);
  ~StateReader() { database_.remove_reader(reader_); }
  StateReader(const StateReader&) = delete;
  StateReader& operator=(const StateReader&) = delete;

  // Describes the state as a checkpoint of it would. Its `database` is 0 if that is not created yet.
  [[nodiscard]] const CheckpointRecord& state() const { return state_; }
  // True if the page is read from the file, in which another member can repair it.
  [[nodiscard]] bool is_in_file(uint32_t page_number) const;
  // Reads a page in canonical form. kBusy: another copy of the database has replaced this one. kFull: a checkpoint
  // needed the space that the old pages took.
  Status read(uint32_t page_number, std::span<uint8_t> out);
  // Reads consecutive pages, as many as `out` has room for. Fails like `read`.
  Status read_run(uint32_t first_page, std::span<uint8_t> out);
  // Like `read_run`, but returns false, and reports no corruption, if the pages must be read one by one.
  bool try_read_run(uint32_t first_page, std::span<uint8_t> out);
  // Fills `out` with the hashes of consecutive pages of the state. Fails like `read`.
  Status read_hashes(uint32_t first_page, std::span<uint64_t> out);

 private:
  // Returns null once the pin is gone. Checkpoints then keep no pages for this reader, so a read checks it afterwards, too.
  [[nodiscard]] PinnedVersion pinned_file() const;
  Status read_file(const std::function<Status(const FileVersion&)>& read);
  // Returns null if the page has not changed since the last checkpoint.
  [[nodiscard]] const PageImage* find_change(uint32_t page_number) const;

  Database& database_;
  ReadSnapshot reader_;
  CheckpointRecord state_;
  uint32_t file_page_count_ = 0;
  std::vector<PageImage> changes_;  // pages that are newer than the file's, ascending
};

}  // namespace dqlite::vfs
