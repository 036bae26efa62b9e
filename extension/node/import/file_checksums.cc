#include "extension/node/import/file_checksums.h"

#include <algorithm>

#include "codec/base/log/log_queue.h"
#include "codec/base/random.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/file_header.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::extension {
namespace {

// Returns the checksum that the database would have in a cluster. Takes no lock, because a change during the read gives the file another version.
Result<uint64_t> read_plain_checksum(const std::string& path, const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const bool is_incomplete, vfs::needs_recovery(path));
  if (is_incomplete)
    return Status(Code::kBusy, "it has a -wal or -journal; close other programs that use it");

  DQLITE_TRY_VALUE(const std::shared_ptr<vfs::DataFile> file, vfs::posix_files().open_database(path, false));
  DQLITE_TRY_VALUE(const vfs::FileHeader header, vfs::read_file_header(*file));
  if (!header.is_sqlite) return Status(Code::kCorrupt, "it is not a SQLite database");
  uint64_t page_count = header.file_size / header.page_size;
  if (header.page_count != 0) page_count = std::min<uint64_t>(page_count, header.page_count);

  uint64_t checksum = 0;
  Bytes page(header.page_size);
  for (uint64_t number = 1; number <= page_count; number++) {
    if (is_cancelled()) return Status::unexplained(Code::kRefused);
    DQLITE_TRY(file->read((number - 1) * page.size(), page));
    if (number == 1) codec::make_canonical_page1(page);
    checksum ^= codec::page_hash(static_cast<uint32_t>(number), page);
  }
  return checksum;
}

}  // namespace

FileChecksums::FileVersion FileChecksums::version_of(const std::string& path) {
  FileVersion version;
  if (const auto file = vfs::posix_files().path_info(path); file.is_ok()) version.file = *file;
  if (const auto wal = vfs::posix_files().path_info(path + "-wal"); wal.is_ok()) version.wal = *wal;
  return version;
}

uint64_t FileChecksums::known(const std::string& path) {
  Checksum checksum;
  {
    const MutexLock lock(mutex_);
    const auto found = checksums_.find(path);
    if (found == checksums_.end()) return 0;
    checksum = found->second;
  }
  return checksum.version == version_of(path) ? checksum.value : 0;
}

bool FileChecksums::compute(const std::string& path, bool may_call_sqlite, const Cancel& is_cancelled) {
  if (is_cancelled() || known(path) != 0) return false;
  if (may_call_sqlite) (void)vfs::recover_with_sqlite(path, is_cancelled);  // the read notices a failure

  const FileVersion version = version_of(path);
  Result<uint64_t> checksum = read_plain_checksum(path, is_cancelled);
  if (is_cancelled() || version != version_of(path)) return false;

  if (!checksum.is_ok()) {
    base::queue_log(checksum.status().in("cannot compare " + path + " with other machines").message());
    checksum = base::random_number();
  }
  if (!checksum.is_ok()) return false;

  const MutexLock lock(mutex_);
  checksums_[path] = {version, std::max<uint64_t>(*checksum, 1)};
  return true;
}

}  // namespace dqlite::extension
