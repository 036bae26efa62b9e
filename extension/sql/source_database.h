// A plain SQLite file that dqlite_replace() checks and copies. Used on an application thread.
//
// It is read through the application's SQLite, because the close of any other descriptor would drop the locks that this process has
// on the file [V-C6]. Nothing is written, and no file is created beside it. A failure gives the cause, and the caller names the file.
// Its code is kBusy if a writer holds the file's lock, and otherwise one of the caller's mistakes, because the node is not affected.
#pragma once

#include <memory>
#include <span>

#include "codec/base/threads/worker.h"
#include "extension/sql/restore_file.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

class SourceDatabase {
 public:
  // The path has no links, because a WAL is beside the target of a link. Refuses a file that needs its WAL or its journal.
  static Result<SourceDatabase> open(RestoreFile file);

  [[nodiscard]] uint32_t page_size() const { return page_size_; }
  [[nodiscard]] uint32_t page_count() const { return page_count_; }

  // Fails if the file would fail the check of an import.
  Status check_pages(const Cancel& is_cancelled);
  // The read of the last page fails if the file has changed since it was inspected.
  Status read_page(uint32_t number, std::span<uint8_t> out);

 private:
  struct Close {
    void operator()(sqlite3* handle) const { sqlite3_close(handle); }
  };

  explicit SourceDatabase(RestoreFile file) : file_(std::move(file)) {}
  Status connect();
  Status read_header();
  Status read(uint64_t offset, std::span<uint8_t> out);

  RestoreFile file_;
  std::unique_ptr<sqlite3, Close> handle_;
  sqlite3_file* opened_ = nullptr;  // belongs to `handle_`
  uint32_t page_size_ = 0;
  uint32_t page_count_ = 0;
};

}  // namespace dqlite::extension
