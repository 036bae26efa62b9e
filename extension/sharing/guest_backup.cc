#include "extension/sharing/guest_backup.h"

#include <algorithm>
#include <unordered_map>
#include <vector>

#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/backup_file.h"
#include "vfs/file/file_lock.h"

namespace dqlite::extension {
namespace {

constexpr int kBackupAttempts = 3;
constexpr uint32_t kPagesBetweenPauses = 64;

// The newest committed state, held as long as the object lives.
class BackupSnapshot {
 public:
  explicit BackupSnapshot(vfs::StateAccess& state) : state_(state), view_(state.begin_read()) {}
  ~BackupSnapshot() { state_.end_read(view_, false); }
  BackupSnapshot(const BackupSnapshot&) = delete;
  BackupSnapshot& operator=(const BackupSnapshot&) = delete;

  Result<uint64_t> write(const std::string& original, const std::string& path, const Cancel& is_cancelled) {
    vfs::BackupFile file(vfs::posix_files(), path);
    Status status = file.begin(original);
    if (status) status = find_frames();
    Bytes page(view_.page_size);
    for (uint32_t done = 0; status && done < view_.mark.page_count; done++) {
      if (done % kPagesBetweenPauses == 0) status = is_cancelled() ? interrupted() : Status::ok();
      if (status) status = copy(done + 1, page, file);
    }
    if (!status) return status;
    if (checksum_ != view_.mark.checksum) {
      return Status(Code::kCorrupt, "backup not written: checksum mismatch: the pages for " + path +
                                        " have checksum " + std::to_string(checksum_) + " at index " +
                                        std::to_string(view_.mark.index) + ", expected " +
                                        std::to_string(view_.mark.checksum));
    }
    status = file.finish(uint64_t{view_.mark.page_count} * view_.page_size);
    if (!status) return status;
    return view_.mark.index;
  }

 private:
  static Status lost() {
    return {Code::kBusy, "backup failed: the snapshot being copied is no longer available; retry"};
  }

  Status find_frames() {
    std::vector<uint32_t> numbers;
    if (!state_.page_numbers(view_.backfill, view_.mark.sequence, numbers)) return lost();
    uint64_t sequence = view_.backfill;
    for (const uint32_t number : numbers) newest_frames_[number] = ++sequence;
    return Status::ok();
  }

  Status read(uint32_t number, Bytes& page) {
    if (const auto newest = newest_frames_.find(number); newest != newest_frames_.end()) {
      const vfs::PageImage frame = state_.frame(newest->second);
      return frame.number == number ? frame.read(page) : lost();
    }
    std::fill(page.begin(), page.end(), uint8_t{0});
    return number > view_.file_page_count ? Status::ok() : state_.read_file(view_, number, page);
  }

  Status copy(uint32_t number, Bytes& page, vfs::BackupFile& file) {
    if (number == vfs::lock_byte_page(view_.page_size)) return Status::ok();
    DQLITE_TRY(read(number, page));
    checksum_ ^= codec::page_hash(number, page);
    if (number == 1) codec::stamp_page1(page, codec::stamp_of(view_.mark.index));
    if (std::all_of(page.begin(), page.end(), [](uint8_t byte) { return byte == 0; })) return Status::ok();
    DQLITE_TRY(file.write(uint64_t{number - 1} * page.size(), page));
    return file.maybe_sync();
  }

  vfs::StateAccess& state_;
  vfs::DatabaseView view_;
  std::unordered_map<uint32_t, uint64_t> newest_frames_;  // sequences, by page number
  uint64_t checksum_ = 0;                                 // of the pages that were copied
};

}  // namespace

Result<uint64_t> write_guest_backup(vfs::StateAccess& state, const std::string& original,
                                    const std::string& path, const Cancel& is_cancelled) {
  for (int attempt = 1;; attempt++) {
    DQLITE_TRY(state.availability());
    Result<uint64_t> index = BackupSnapshot(state).write(original, path, is_cancelled);
    if (index.status().code() != Code::kBusy || attempt == kBackupAttempts || is_cancelled()) return index;
  }
}

}  // namespace dqlite::extension
