#include "extension/sql/source_database.h"

#include <array>
#include <string>

#include "codec/base/text/conversions.h"
#include "vfs/file/file_header.h"
#include "vfs/sqlite/default_vfs.h"
#include "vfs/sqlite/sqlite_handle.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::extension {
namespace {

constexpr int kStepsBetweenSourceCancelChecks = 100'000;

}  // namespace

Result<SourceDatabase> SourceDatabase::open(RestoreFile file) {
  SourceDatabase source(std::move(file));
  DQLITE_TRY(source.connect());

  const Result<bool> is_incomplete = vfs::needs_recovery(source.file_.path);
  if (!is_incomplete.is_ok()) return Status(Code::kRefused, is_incomplete.status().message());
  if (*is_incomplete) {
    return Status(
        Code::kRefused,
        "the file is incomplete without its -wal or -journal; make a copy with VACUUM INTO, and give the "
        "path of the copy");
  }

  DQLITE_TRY(source.read_header());
  return source;
}

Status SourceDatabase::connect() {
  const sqlite3_vfs* plain = vfs::plain_vfs();
  sqlite3* handle = nullptr;
  const int rc = sqlite3_open_v2(vfs::immutable_uri(file_.path).c_str(), &handle,
                                 SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_PRIVATECACHE,
                                 plain != nullptr ? plain->zName : nullptr);
  handle_.reset(handle);
  if (rc != SQLITE_OK) {
    const int error = handle != nullptr ? sqlite3_system_errno(handle) : 0;
    return {Code::kRefused, error != 0 ? std::generic_category().message(error) : sqlite3_errmsg(handle)};
  }

  opened_ = vfs::file_of(handle, "main");
  if (opened_ == nullptr || opened_->pMethods == nullptr)
    return {Code::kRefused, "SQLite has not opened the file"};

  // SQLite does not lock an immutable file, and the time of a file is too coarse to show every write. The close releases the lock.
  // Other failures are ignored, because a backup may be on a file system without locks.
  if ((opened_->pMethods->xLock(opened_, SQLITE_LOCK_SHARED) & 0xff) == SQLITE_BUSY)
    return {Code::kBusy, "another connection has locked the file; try again when nothing writes to it"};
  return Status::ok();
}

Status SourceDatabase::read_header() {
  std::array<uint8_t, vfs::kFileHeaderSize> bytes{};
  DQLITE_TRY(read(0, bytes));
  const vfs::FileHeader header = vfs::parse_file_header(bytes, file_.size_bytes);
  if (!header.is_sqlite || !header.is_plain)
    return {Code::kRefused, "the file is not a database; give a plain SQLite file, such as a backup"};

  page_size_ = header.page_size;
  const auto pages_in_file = static_cast<uint32_t>((file_.size_bytes + page_size_ - 1) / page_size_);
  page_count_ = header.page_count != 0 ? header.page_count : pages_in_file;

  // SQLite would read the rest of the last page as zeros, and its check does not look at the content of rows.
  if (uint64_t{page_count_} * page_size_ > file_.size_bytes)
    return {Code::kRefused, "the file is corrupt: it ends before its last page; copy it again"};
  return Status::ok();
}

Status SourceDatabase::check_pages(const Cancel& is_cancelled) {
  // SQLite may have been built without the progress callback.
  const bool can_cancel = sqlite3_progress_handler != nullptr;
  const auto ask = [](void* cancel) { return (*static_cast<const Cancel*>(cancel))() ? 1 : 0; };
  if (can_cancel) {
    sqlite3_progress_handler(handle_.get(), kStepsBetweenSourceCancelChecks, ask,
                             const_cast<Cancel*>(&is_cancelled));
  }
  Status checked = vfs::check_pages(handle_.get());
  if (can_cancel) sqlite3_progress_handler(handle_.get(), 0, nullptr, nullptr);
  if (checked.is_ok()) return checked;

  DQLITE_TRY(file_.check_unchanged());
  return {Code::kRefused, checked.message() + "; copy it again, or repair it with sqlite3's .recover"};
}

Status SourceDatabase::read_page(uint32_t number, std::span<uint8_t> out) {
  DQLITE_TRY(read(uint64_t{number - 1} * page_size_, out));
  return number == page_count_ ? file_.check_unchanged() : Status::ok();
}

Status SourceDatabase::read(uint64_t offset, std::span<uint8_t> out) {
  const int rc = opened_->pMethods->xRead(opened_, out.data(), static_cast<int>(out.size()),
                                          static_cast<sqlite3_int64>(offset));
  if (rc == SQLITE_OK) return Status::ok();

  DQLITE_TRY(file_.check_unchanged());
  return {Code::kRefused, formatted("cannot read the file: {}", sqlite3_errstr(rc))};
}

}  // namespace dqlite::extension
