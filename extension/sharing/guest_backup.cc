#include "extension/sharing/guest_backup.h"

#include <algorithm>
#include <unordered_map>
#include <vector>

#include "vfs/database/backup.h"

namespace dqlite::extension {
namespace {

constexpr int kBackupAttempts = 3;

// The newest committed state, held as long as the object lives.
class BackupSnapshot {
 public:
  explicit BackupSnapshot(vfs::StateAccess& state) : state_(state), view_(state.begin_read()) {}
  ~BackupSnapshot() { state_.end_read(view_, false); }
  BackupSnapshot(const BackupSnapshot&) = delete;
  BackupSnapshot& operator=(const BackupSnapshot&) = delete;

  Result<uint64_t> write(const std::string& original, const std::string& path, const Cancel& is_cancelled) {
    vfs::BackupFile file(vfs::posix_files(), path);
    DQLITE_TRY(file.begin(original));
    DQLITE_TRY(find_frames());
    const vfs::CommitMark& mark = view_.mark;
    const vfs::CheckpointRecord state{view_.database, "",        view_.page_size, mark.page_count,
                                      mark.index,     mark.term, mark.checksum};
    const auto source = [this](uint32_t number, std::span<uint8_t> page) { return read(number, page); };
    DQLITE_TRY(vfs::copy_to_backup(file, state, source, "for " + path, is_cancelled));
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

  Status read(uint32_t number, std::span<uint8_t> page) {
    if (const auto newest = newest_frames_.find(number); newest != newest_frames_.end()) {
      const vfs::PageImage frame = state_.frame(newest->second);
      return frame.number == number ? frame.read(page) : lost();
    }
    std::fill(page.begin(), page.end(), uint8_t{0});
    return number > view_.file_page_count ? Status::ok() : state_.read_file(view_, number, page);
  }

  vfs::StateAccess& state_;
  vfs::DatabaseView view_;
  std::unordered_map<uint32_t, uint64_t> newest_frames_;  // sequences, by page number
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
