// Follows the commits of other processes to a plain SQLite file, and reads the pages that they change. It never writes, and takes no
// lock. One thread; calls block on the disk.
//
// The reader passes pages to an *image*, which its caller keeps. ▶ After `look`, each page of the image that is not *unread* has the
// content of the commit that `look` has found. A page that was read during a checkpoint or a restart of the WAL may be wrong, but the next
// look finds a frame for it, or the restart, and it becomes unread again. Likewise, the next look finds in a hot journal each page that
// its transaction has overwritten. If frames may have been missed, all pages become unread.
#pragma once

#include <functional>
#include <set>
#include <string_view>
#include <unordered_map>

#include "codec/base/clock.h"
#include "extension/programs/files/tree/sqlite_files.h"

namespace dqlite::launcher::files {

class DatabaseReader {
 public:
  using TakePage = std::function<Status(uint32_t number, ByteView page)>;
  enum class State : uint8_t {
    kAtCommit,
    kBusy,        // the files show no commit now, for example during a transaction without a journal
    kNoDatabase,  // the main file has no header
    kLost,        // the files were replaced, are unreadable, or are too large; this state is final
  };

  struct Settings {
    std::function<Result<Place>()> locate;  // finds the main file
    std::function<void()> drain;            // must pass all queued events to `note_event`
    uint64_t max_bytes = 0;
    Clock::duration old_wal_age_per_byte{};  // see PageSettings
  };

  // The image has the size `stored`, and the content of the main file unless that size is empty.
  DatabaseReader(Settings settings, ino_t inode, const DatabaseSize& stored)
      : settings_(std::move(settings)), inode_(inode), size_(stored), first_unread_(stored.pages + 1) {}

  // Takes an event of inotify. `ending` is empty for the main file, and otherwise such as "-wal".
  void note_event(std::string_view ending, uint32_t mask);
  void forget_image();

  // False if no commit can become visible before the next event.
  [[nodiscard]] bool needs_look() const { return has_event_ || has_writer_ || state_ != State::kAtCommit; }
  // Finds the last commit. Returns false if nothing has changed since the previous look.
  bool look();

  [[nodiscard]] State state() const { return state_; }
  [[nodiscard]] const DatabaseSize& size() const { return size_; }
  [[nodiscard]] bool is_too_large() const { return is_too_large_; }
  // Returns nothing if the main file cannot be opened.
  // Returns the entry of the main file without its content, or nothing after a failure.
  std::optional<Entry> main_file_attributes();
  MainLock main_lock();
  [[nodiscard]] bool has_rollback_journal() const { return has_rollback_journal_; }
  [[nodiscard]] uint64_t unread_pages() const { return unread_.size() + (size_.pages + 1 - first_unread_); }
  [[nodiscard]] bool is_unread(uint32_t page) const {
    return page >= first_unread_ || unread_.contains(page);
  }
  // Returns how often all pages have become unread.
  [[nodiscard]] uint64_t comparisons() const { return comparisons_; }

  // Reads up to `count` unread pages.
  Status read_some(uint64_t count, const TakePage& take);
  // Reads all unread pages. Returns true if the image now is the commit of the last look, and false if that needs a further look.
  Result<bool> read_rest(const TakePage& take);
  // Reads up to `count` pages from `first` on, without changing which are unread.
  Status read_again(uint64_t first, uint64_t count, const TakePage& take);

 private:
  // The frames between two restarts of the WAL, up to the last commit that was found.
  struct Run {
    WalCommit commit{};
    FrameHeader last_frame{};
    std::unordered_map<uint32_t, uint32_t> frame_of{};  // by page
  };

  class OpenMainFile;

  void note_restore(std::string_view ending, uint32_t mask);
  bool try_look();
  bool open_side_files();
  std::optional<WalCommit> last_commit();
  [[nodiscard]] std::optional<WalCommit> commit_without_index() const;
  [[nodiscard]] bool has_last_frame() const;
  bool add_frames(const WalCommit& commit);
  void begin_run(uint64_t salt, bool may_have_remainder);
  bool add_remainder();
  bool examine_main_file();
  bool follow_hot_journal();
  [[nodiscard]] bool is_between_transactions(const MainHeader& header) const;
  void resize(const DatabaseSize& size);
  void mark_unread(uint32_t page);
  [[nodiscard]] uint32_t next_unread() const;
  [[nodiscard]] bool is_in_side_file(uint32_t page) const;
  Result<bool> read_page(uint32_t number);
  Result<bool> read_next(const TakePage& take);

  const Settings settings_;
  const ino_t inode_;
  // Between the calls, the directory, the main file and the index are open only while there is a WAL or a hot journal. A program may have thousands of closed databases.
  Place place_;
  Descriptor main_;
  WalIndex index_;
  WalFile wal_;
  std::optional<HotJournal> journal_;

  State state_ = State::kBusy;
  Run run_;
  DatabaseSize size_;
  uint64_t first_unread_;      // this page and all after it are unread
  std::set<uint32_t> unread_;  // the others
  uint64_t changes_ = 0;       // counts what makes `look` return true
  uint64_t comparisons_ = 0;
  Bytes page_;

  bool has_event_ = false;
  bool has_writer_ = false;
  bool is_wal_deleted_ = false;
  bool is_written_without_wal_ = false;  // true if the main file was written after that deletion
  bool is_main_written_ = false;         // since the WAL was last read to its end
  // True if the last write to the main file was a checkpoint of frames that are known.
  bool is_write_explained_ = true;
  bool is_main_examined_ = false;  // true if the main file was between transactions after that write
  bool is_journal_newer_ = true;   // true if the journal has changed after that write
  bool is_journal_used_ = false;   // true if it has changed since the main file was last at a commit
  bool has_rollback_journal_ = false;
  bool is_too_large_ = false;
  // True if the main file was written after the last deletion of a WAL or journal.
  bool may_be_restored_ = false;
  std::optional<Deadline> wal_created_at_;  // unset if that was before this object
};

}  // namespace dqlite::launcher::files
