#include "vfs/database/backup.h"

#include <algorithm>

#include "codec/page.h"
#include "vfs/database/state_scan.h"
#include "vfs/file/backup_file.h"

namespace dqlite::vfs {
namespace {

bool is_zero(ByteView page) {
  return std::all_of(page.begin(), page.end(), [](uint8_t byte) { return byte == 0; });
}

}  // namespace

Result<uint64_t> write_backup(Files& files, Database& database, const std::string& path,
                              const Cancel& is_cancelled) {
  BackupFile file(files, path);
  DQLITE_TRY(file.begin(database.versions().file().path()));
  const StateScan* begun = nullptr;
  StateScan scan(database, [&](uint32_t number, ByteView page, const Status& fault) -> Status {
    if (!fault) return fault;
    const uint64_t offset = uint64_t{number - 1} * page.size();
    if (number == 1) {
      Bytes stamped(page.begin(), page.end());
      codec::stamp_page1(stamped, codec::stamp_of(begun->mark().index));
      return file.write(offset, stamped);
    }
    return is_zero(page) ? Status::ok() : file.write(offset, page);
  });
  begun = &scan;
  DQLITE_TRY(scan.begin());
  Status status = scan.run([&]() -> Status {
    DQLITE_TRY(file.maybe_sync());
    return is_cancelled() ? interrupted() : Status::ok();
  });
  if (!status) return status;
  if (scan.checksum() != scan.mark().checksum) {
    return Status(Code::kCorrupt, "backup not written: checksum mismatch: the pages of " + database.name() +
                                      " have checksum " + std::to_string(scan.checksum()) + " at index " +
                                      std::to_string(scan.mark().index) + ", expected " +
                                      std::to_string(scan.mark().checksum));
  }
  status = file.finish(uint64_t{scan.mark().page_count} * scan.page_size());
  if (!status) return status;
  return scan.mark().index;
}

}  // namespace dqlite::vfs
