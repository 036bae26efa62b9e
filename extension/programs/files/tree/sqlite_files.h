// Reads the files of another process's SQLite database without SQLite, as sqlite.org/fileformat2.html and walformat.html describe
// them. Nothing here writes or takes a lock. The files may have any content, and may change during a call. One thread.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <unordered_map>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

struct DatabaseSize {
  uint32_t page_size = 0;
  uint64_t pages = 0;

  [[nodiscard]] uint64_t bytes() const { return pages * page_size; }
  bool operator==(const DatabaseSize&) const = default;
};

struct MainHeader {
  DatabaseSize size;  // of the file
  bool uses_wal = false;
  bool is_complete = false;  // false if the file has fewer pages than its header says
  bool has_surplus = false;  // true if it has more
};

// Returns nothing if the file is no database.
std::optional<MainHeader> read_main_header(const Descriptor& main);

// The strongest lock that any connection has on the main file.
enum class MainLock : uint8_t { kNone, kShared, kReserved, kExclusive };
MainLock main_lock_of(const Descriptor& main);

// A hot journal has the pages that undo a transaction.
enum class Journal : uint8_t { kMissing, kCold, kHot };
// Returns kHot for a journal that cannot be read.
Journal journal_of(const Place& main);

// The journal of one transaction that is open, or awaits its rollback. The last commit is the main file with these pages and this size.
class HotJournal {
 public:
  // Returns nothing if the journal is not hot, or if its transaction creates the database.
  static std::optional<HotJournal> open(const Place& main);

  [[nodiscard]] const DatabaseSize& size() const { return size_; }
  // Finds the pages that have been added, and passes their numbers. SQLite adds a page before it overwrites it in the main file.
  void find_pages(const std::function<void(uint32_t)>& take = [](uint32_t) {});
  [[nodiscard]] bool has_page(uint32_t number) const { return offset_of_.contains(number); }
  [[nodiscard]] bool read_page(uint32_t number, std::span<uint8_t> page) const;
  // False once the transaction has ended. Also false if the journal names a super-journal, on which the outcome then depends.
  [[nodiscard]] bool is_pending() const;

 private:
  HotJournal() = default;

  Descriptor file_;
  DatabaseSize size_;
  uint32_t nonce_ = 0;
  uint32_t sector_bytes_ = 0;
  uint64_t segment_ = 0;                              // the offset of the last header that was found
  uint32_t records_ = 0;                              // that were found after it
  std::unordered_map<uint32_t, uint64_t> offset_of_;  // by page
};

// The last commit in a WAL. The salt changes when SQLite restarts the WAL, which adds one to its upper half.
struct WalCommit {
  uint64_t salt = 0;
  uint32_t frames = 0;
  DatabaseSize size{};  // has no meaning without frames
};

struct FrameHeader {
  uint32_t page = 0;
  uint32_t commit_pages = 0;  // 0 unless the frame ends a transaction
  uint64_t salt = 0;
  uint64_t checksum = 0;

  bool operator==(const FrameHeader&) const = default;
};

// Frames are counted from 0. An object without a descriptor is an empty WAL.
class WalFile {
 public:
  explicit WalFile(Descriptor file = Descriptor()) : file_(std::move(file)) {}

  [[nodiscard]] bool is_open() const { return file_.is_open(); }
  // Returns nothing if the header is missing or invalid.
  [[nodiscard]] std::optional<uint64_t> salt() const;
  [[nodiscard]] std::optional<FrameHeader> frame(uint32_t page_size, uint32_t index) const;
  // Returns false if the frame is incomplete.
  [[nodiscard]] bool read_page(uint32_t index, std::span<uint8_t> page) const;
  // True if the file ends within this frame.
  [[nodiscard]] bool ends_within(uint32_t page_size, uint32_t index) const;
  // Follows the checksums, as SQLite's recovery does. Takes the frames of `known` for valid if it has the present salt.
  [[nodiscard]] WalCommit recover(const WalCommit& known = {}) const;
  // True if the frames after the first `count` have a commit that such a recovery would miss for lack of checksums.
  [[nodiscard]] bool has_commit_without_checksums(uint32_t count) const;

 private:
  Descriptor file_;
};

// The -shm file, which has the index of the WAL. Its content counts only while a process holds it.
class WalIndex {
 public:
  explicit WalIndex(Descriptor file = Descriptor()) : file_(std::move(file)) {}

  [[nodiscard]] bool is_held() const;
  [[nodiscard]] bool has_writer() const;
  // Returns nothing while the header is being written or rebuilt.
  [[nodiscard]] std::optional<WalCommit> last_commit() const;

 private:
  Descriptor file_;
};

// Returns a descriptor that is not open if there is no such file. `ending` is such as "-wal".
Result<Descriptor> open_side_file(const Place& main, const char* ending);

}  // namespace dqlite::launcher::files
