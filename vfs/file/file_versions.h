// The states that a database file had at its checkpoints, for readers that began before the last one.
//
// A checkpoint overwrites pages in place. A reader whose snapshot is older still needs their old content
// [V-A2]. So readers pin the FileVersion that they began on, and before a page is overwritten, its content is
// kept with the pinned version: in memory, or beyond a limit in a spill file.
//
//   pinned version ──next_──▶ version ──next_──▶ current version
//   old pages                 old pages          the file itself
//
// A page as of a version is the first one that is found along this chain, else that of the file. A pin keeps
// the rest of the chain alive, and the last one to go frees it. Versions that nobody has pinned are merged
// into the one before, so that each page is kept only once for a long reader.
//
// An old page that is corrupt does not stop the checkpoint. Its fault is kept with it, and goes to whoever reads it.
//
// Threads: any thread calls `read`; one thread at a time calls `advance` and `replace`. The locks here come
// last in the lock order of extension/README.md.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <unordered_map>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/system/memory_budget.h"
#include "codec/base/threads/mutex.h"
#include "vfs/file/database_file.h"

namespace dqlite::vfs {

class FileVersion {
 public:
  using Total = std::shared_ptr<std::atomic<uint64_t>>;

  explicit FileVersion(Total kept_total) : kept_total_(std::move(kept_total)) {}
  ~FileVersion();
  FileVersion(const FileVersion&) = delete;
  FileVersion& operator=(const FileVersion&) = delete;

  [[nodiscard]] const CheckpointRecord& record() const { return record_; }

 private:
  friend class FileVersions;
  struct KeptPage {
    PageImage image;
    std::shared_ptr<const Status> fault;  // null if the page was intact
  };

  void forget_kept() {
    kept_total_->fetch_sub(kept_in_memory_);
    kept_in_memory_ = 0;
    kept_.clear();
  }
  // Takes over the pages that `next` has kept, except those that are kept here, too: these are older. Called
  // when nobody has pinned `next`. After an exception nothing has changed.
  void absorb(FileVersion& next);

  Total kept_total_;  // bytes of memory kept by all versions of one file
  CheckpointRecord record_;
  mutable std::atomic<bool> is_replaced_{false};  // the file has left this version, or is about to
  std::shared_ptr<FileVersion> next_;
  std::unordered_map<uint32_t, KeptPage> kept_;  // old content of pages that `next_` overwrote
  uint64_t kept_in_memory_ = 0;                  // the part that is in memory
  bool spills_ = false;                          // the last attempt to keep them exceeded memory_limit
  bool lost_ = false;  // the file was replaced as a whole, and its pages were not kept
};

using PinnedVersion = std::shared_ptr<const FileVersion>;

class FileVersions {
 public:
  // Memory for the old pages that pinned versions need.
  static constexpr uint64_t kMemoryLimit = 64 << 20;
  static uint64_t memory_limit() { return base::memory_share(kMemoryLimit); }

  // A reader of all pages bypasses the page cache, so that it checks the disk and displaces nothing.
  enum class Cache : uint8_t { kUse, kBypass };

  explicit FileVersions(std::unique_ptr<DatabaseFile> file);

  [[nodiscard]] PinnedVersion current() const;
  // The file itself. `read` is what readers use: it knows about pages that are being overwritten.
  [[nodiscard]] DatabaseFile& file() { return *file_; }
  // Makes the state that the file's record describes the current version. Called after every change of the
  // record, with the database's mutex held, in one step with the mark up to which frames are in the file: a
  // reader's hold tells from the two together which old pages it needs.
  void record_changed();

  // Reads one page as of `version`, in canonical form. kBusy: another copy of the database replaced the file.
  Status read(const FileVersion& version, uint32_t page_number, std::span<uint8_t> out,
              Cache cache = Cache::kUse);
  // Returns the page as of `version` if it is at hand in memory, else null.
  SharedPage cached_page(const FileVersion& version, uint32_t page_number);
  // Reads a page of a scan as of `version`. Returns false if `read` is needed.
  bool read_ahead(ReadAhead& ahead, const FileVersion& version, uint32_t page_number, std::span<uint8_t> out);
  // Reads consecutive pages, as many as `out` has room for; faster than one by one.
  Status read_run(const FileVersion& version, uint32_t first_page, std::span<uint8_t> out);
  // Like `read_run`, but returns false, and reports no corruption, if the pages must be read one by one.
  bool try_read_run(const FileVersion& version, uint32_t first_page, std::span<uint8_t> out);
  // Fills `out` with the hashes of consecutive pages as of `version`, which must have these pages. Fails like `read`.
  Status read_hashes(const FileVersion& version, uint32_t first_page, std::span<uint64_t> out);

  // Runs DatabaseFile::checkpoint and keeps the old pages that pinned versions need.
  //
  // `older_pinned`: somebody may read, as of the present version or an older one, a snapshot from before this
  // checkpoint; decided under the database's mutex. `is_present_pinned`: false if all of these pin an older
  // version; then a page that was kept for them before need not be kept again.
  //
  // The present version stays the current one until `record_changed`, which needs no memory after this call.
  Result<CheckpointCost> advance(const CheckpointRecord& next, const std::vector<PageImage>& pages,
                                 bool older_pinned, Deadline deadline, bool is_present_pinned = true);

  // Runs `change`, which moves the file to another copy of the database and calls `before_copy` before it overwrites
  // anything. Pinned versions are lost from then on. The present version stays current until `record_changed`.
  using Change = std::function<Status(const std::function<void()>& before_copy)>;
  Status replace(const Change& change);

  // True if old pages that `version` needs are in a spill file, or could not be written to one.
  [[nodiscard]] bool spills(const FileVersion& version) const;
  // Memory that old pages take.
  [[nodiscard]] uint64_t kept_bytes() const { return kept_total_->load(); }

 private:
  // Returns the old content of a page, from `version` or the next later one that has it. Nothing: it was not
  // overwritten.
  [[nodiscard]] std::optional<FileVersion::KeptPage> find_kept(const FileVersion& version,
                                                               uint32_t page_number) const
      DQLITE_REQUIRES(mutex_);
  // True if the file was replaced as a whole since `version`.
  [[nodiscard]] bool is_lost(const FileVersion& version) const DQLITE_REQUIRES(mutex_);
  [[nodiscard]] Status version_lost() const;
  // True if none of these pages had been overwritten when they were read just before.
  [[nodiscard]] bool were_untouched(const FileVersion& version, uint32_t first_page, size_t count) const;

  // Merges versions that nobody has pinned into the one before: that keeps a page only once, however often it
  // was overwritten since.
  void merge_unpinned() DQLITE_REQUIRES(mutex_);
  // Keeps, with the current version, the old content of the pages that `next` overwrites or truncates.
  Status keep_old_pages(const CheckpointRecord& next, const std::vector<PageImage>& pages,
                        bool is_present_pinned);

  // Returns an empty list for these pages.
  FrameList old_page_list();

  // True if a failed call left the file as it was.
  [[nodiscard]] bool is_untouched() const { return file_->failure().is_ok(); }

  // Allocates what `record_changed` needs: once the file is written, nothing may fail any more.
  void prepare_next(const CheckpointRecord& next);

  std::unique_ptr<DatabaseFile> file_;
  FileVersion::Total kept_total_ = std::make_shared<std::atomic<uint64_t>>(0);
  std::weak_ptr<const SpillFile> last_spill_;  // of old pages; belongs to the thread that calls `advance`
  mutable Mutex mutex_;                        // also guards next_, kept_, spills_ and lost_ of each version
  std::shared_ptr<FileVersion> current_ DQLITE_GUARDED_BY(mutex_);
  std::shared_ptr<FileVersion> prepared_
      DQLITE_GUARDED_BY(mutex_);  // allocated for the next `record_changed`
  // Versions before current_, ascending, as far as somebody has pinned them or one before them.
  std::vector<std::weak_ptr<FileVersion>> older_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
