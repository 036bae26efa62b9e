// The state of a DatabaseFile, and the steps that its sources share. Private to database_file*.cc.
#pragma once

#include <atomic>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/checkpoint_recovery.h"
#include "vfs/file/database_file.h"
#include "vfs/file/file_header.h"
#include "vfs/file/file_lock.h"
#include "vfs/file/page_cache.h"
#include "vfs/file/page_sums.h"
#include "vfs/file/rollback_journal.h"

namespace dqlite::vfs {

// How long an open or an adoption waits for other programs to release the file: enough for a rollback that a
// stock connection has begun. A program that keeps the file longer is named in the message.
constexpr auto kOpenTimeout = std::chrono::milliseconds(500);
// Adjacent pages are read and written in runs of up to this many bytes.
constexpr size_t kRunBytes = 256 * 1024;

// The pages that a checkpoint writes.
struct NewPages {
  const PageChanges& changes;
  const std::function<void()>& before_copy;  // called before the first page is overwritten
  bool source_failed = false;                // the copy ended because of the pages' source, not of the disk
};

struct DatabaseFile::State {
  static inline std::atomic<uint64_t> next_cache_number{1};

  State(Files& files_in, std::string directory_in, std::string node_directory_in)
      : files(files_in), directory(std::move(directory_in)), node_directory(std::move(node_directory_in)) {}
  ~State() { page_cache.forget(cache_number); }
  State(const State&) = delete;
  State& operator=(const State&) = delete;

  // Changes the state only if it is `from`.
  void change_state(FileState from, FileState to) { file_state.compare_exchange_strong(from, to); }

  // Opening (database_file_open.cc).
  Status open_recorded(uint64_t database);
  Status open_unrecorded(const std::string& name, bool create);
  void set_paths(const std::string& name);
  Status open_file(const std::string& name, bool create);
  Status recover(const FoundRecords& records_found);
  Status finish_shrinking(const CheckpointRecord& older, const CheckpointRecord& newer);
  Status verify(const StoredRecord& kept, Recovery recovery);
  Status clean_up(const StoredRecord& kept, const FoundRecords& records_found, bool journal_there);
  Status undo_adoption();
  Status read_found();
  Result<bool> wal_holds_something();
  Status remove_empty_wal();
  // Reads the whole file and returns the sums of its pages.
  Result<PageSums> sum_pages(uint32_t page_size, uint32_t page_count);

  // A file that cannot be opened (database_file_unusable.cc).
  std::optional<FileState> diagnose(const Status& refusal, const FoundRecords& stored);
  bool is_newer_than(const CheckpointRecord& newest);
  bool has_pages_of_record();
  Result<std::string> move_aside();
  Status end_loss(const PageChanges& changes);

  // Checkpoint (database_file_checkpoint.cc).
  Status check_next(const CheckpointRecord& next) const;
  Status check_pages(const CheckpointRecord& next, const std::vector<PageImage>& pages) const;
  Status check_page1();
  void check_for_damage(const std::vector<uint32_t>& written);
  Status check_beside();
  Result<size_t> read_old(uint64_t offset, std::span<uint8_t> out, size_t size);
  Result<PageChanges> compare_all(const CheckpointRecord& next, const PageSource& source);
  Status check_total(const CheckpointRecord& next, uint64_t total) const;
  void reserve_sums(uint32_t next_page_count);
  Status carry_out(const CheckpointRecord& next, NewPages& pages, CheckpointCost& cost);
  Status write_journal(const JournalMark& mark, const std::vector<uint32_t>& page_numbers, uint64_t& bytes);
  Status copy_pages(const CheckpointRecord& next, NewPages& pages, CheckpointCost& cost);
  static Status write_page1(DataFile& target, const std::string& name, uint32_t stamp, uint32_t size);
  Status read_new_page(const PageChanges& changes, size_t position, std::span<uint8_t> out) const;
  Status set_size(uint64_t size);
  Status shrink_to(const CheckpointRecord& next);
  Status remove_journal();
  Status undo(const JournalMark& mark, bool copied);
  Status give_up(const Status& reason);
  void moved_to(const CheckpointRecord& next);
  void write_hints(const std::vector<uint32_t>* changed);
  Status begin_repair();

  // Restoring the name of a file that others deleted or replaced (database_file_path.cc).
  Status sync_name();  // makes the names of the file and of its side files durable
  bool is_at_path(DataFile& opened) const;
  FileState locate_name() const;
  Result<bool> ensure_path();
  Status check_kept();
  Status remove_if_empty();
  Status save_copy(bool restamps = false);
  Status restore_copy();
  [[nodiscard]] Status taken_by_another() const;
  Status finish_restore();

  // Replacing an empty file by another one (database_file_adopt.cc).
  Status prepare(DataFile& arrived, const std::string& arrived_path, const CheckpointRecord& next);
  Status exchange_paths(const CheckpointRecord& next, const std::string& arrived_path,
                        const std::function<void()>& before_copy);

  // The first record (database_file_adopt.cc).
  Status adopt(const CheckpointRecord& first);
  Status write_adoption(const CheckpointRecord& first);
  Status write_first(const CheckpointRecord& first);
  Status normalize_size();
  Status reopen_if_deleted();
  Status check_adopted(const CheckpointRecord& first);

  // Removing a dropped database (database_file_path.cc).
  Status remove_unwritten();
  Status mark_dropped(bool has_name);

  // Reads (database_file.cc).
  std::shared_ptr<DataFile> current_file();  // returns `file` on any thread
  void begin_copy(std::vector<uint32_t> page_numbers);
  void end_copy(uint32_t page_size, uint32_t page_count, PageSums new_sums);
  void end_copy(const PageChanges& changes);
  void show_record(uint32_t page_size, uint32_t page_count) DQLITE_REQUIRES(reads);
  Status read(uint32_t page_number, std::span<uint8_t> out, PageCache* cache = nullptr);
  bool read_run(uint32_t first_page, std::span<uint8_t> out);

  DatabaseFile::CorruptionWatcher corruption_watcher = [](uint32_t, const Status&) {};
  // Taken here, so that the cache exists before the destructor needs it: there, a lack of memory could not be
  // handled.
  PageCache& page_cache = PageCache::shared();
  const uint64_t cache_number = next_cache_number++;
  Files& files;
  const std::string directory;
  const std::string node_directory;
  std::string path;
  std::string journal_path;
  std::string wal_path;

  std::shared_ptr<DataFile> file;  // null if it is unusable
  std::unique_ptr<FileLock> lock;
  std::shared_ptr<DataFile> open_journal;  // during a checkpoint of a file in a subdirectory
  bool are_parents_durable = false;        // true once all directories above `file` were synced
  std::atomic<bool> is_released{false};
  std::atomic<FileState> file_state{FileState::kNoFile};
  std::optional<RecordStore> records;
  CheckpointRecord record;
  RecordSlot slot = RecordSlot::kA;
  FoundFile found;
  std::optional<FileInfo> summed_at;  // of the file when compute_checksum read it
  Status failure;                     // of a checkpoint that was neither finished nor undone
  bool has_copy = false;              // a copy as of `record` waits for the database's name
  bool is_replacing = false;          // the file is known to be overwritten, and gets new content
  // Files that lost their name. Threads may still be reading from them, and find the same pages there.
  std::vector<std::shared_ptr<DataFile>> former_files;

  // What reads need; a checkpoint changes it in two steps. No disk call is made under `reads`. It also guards changes
  // of `file`.
  mutable SharedMutex reads;
  uint32_t page_size DQLITE_GUARDED_BY(reads) = 0;
  uint32_t page_count DQLITE_GUARDED_BY(reads) = 0;
  uint32_t header_stamp DQLITE_GUARDED_BY(reads) = 0;
  PageSums sums DQLITE_GUARDED_BY(reads);
  bool has_sums DQLITE_GUARDED_BY(reads) = false;
  std::vector<uint32_t> copying DQLITE_GUARDED_BY(reads);  // pages that a checkpoint is writing, ascending
  Status copy_failure DQLITE_GUARDED_BY(reads);  // why these pages were left half written; ok: they were not
  uint64_t generation DQLITE_GUARDED_BY(reads) = 0;  // raised with each change of the above
};

}  // namespace dqlite::vfs
