// The holder's databases that are stored page by page, each with its reader. One thread; calls block on the disk.
//
// A round of the Recorder calls `read_ahead` and then `fix_moment`, and reads the other files afterwards.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/files/holder/change_watch.h"
#include "extension/programs/files/holder/database_reader.h"
#include "extension/programs/files/holder/open_files.h"
#include "extension/programs/files/holder/store_writer.h"

namespace dqlite::launcher::files {

struct PageSettings {
  // The key of the --database of a program that the library cannot reach. It is stored page by page at any size, and is never held back
  // because it is busy.
  std::string program_database{};
  // Called before a database first takes that form. After a failure it is called again later.
  std::function<Status()> enable{};
  // True for a database that the node is to adopt. It never takes that form, which would prevent the adoption.
  std::function<bool(const std::string& key)> is_for_node = [](const std::string&) { return false; };
  // Other databases take that form when they are open above this size.
  uint64_t large_bytes = kLargeFileBytes;
  // Any other large file is held back if it gives no consistent read for this long.
  Clock::duration read_timeout = std::chrono::seconds(2);
  // A large file that grows is compared whole after this many times the duration of its last such comparison.
  int whole_read_spacing = 20;
  // All pages are compared when a WAL is deleted that has lived this long for each byte of its database. A comparison takes about half a
  // nanosecond for each byte, so this costs at most a twentieth of the time.
  Clock::duration old_wal_age_per_byte = std::chrono::nanoseconds(10);
};

class FollowedDatabases {
 public:
  // How the program uses a database. A closed one is kLarge only if it exceeds the limit of ordinary files.
  enum class Use : uint8_t { kClosed, kSmallAndOpen, kLarge };
  // How a database is stored. With kTooLarge, it is not.
  enum class Form : uint8_t { kOrdinary, kPaged, kTooLarge };
  using TakeEntry = std::function<void(const std::string& key, Entry entry)>;

  // `drain` must pass all queued events to `note_event`.
  FollowedDatabases(const Tree& tree, Store& store, StoreWriter& writer, const ChangeWatch& watch,
                    OpenFiles& open_files, std::function<void()> drain)
      : tree_(tree),
        store_(store),
        writer_(writer),
        watch_(watch),
        open_files_(open_files),
        drain_(std::move(drain)) {}

  void configure(PageSettings settings) { settings_ = std::move(settings); }
  [[nodiscard]] const PageSettings& settings() const { return settings_; }

  // True for the main file and the side files of a followed database.
  [[nodiscard]] bool covers(const std::string& key) const {
    return !followed_.empty() && followed_.contains(main_file_of(key));
  }
  [[nodiscard]] bool is_at_commit(const std::string& key) const;
  // True if the cluster needs pages anyway, so that small databases may take that form too.
  [[nodiscard]] bool are_pages_in_use() const {
    return !followed_.empty() || !settings_.program_database.empty();
  }

  // Follows a database whose main file has the stored content, and which has no side files. Returns false if that is impossible.
  Result<bool> resume(const std::string& key);
  // Follows a database if it is to be stored page by page, and if it is whole or in use. Returns kPaged if it does so now.
  Result<Form> maybe_follow(const std::string& key, Use use);
  // Returns true if the database is followed and small. It then stays an ordinary file until it is large.
  bool make_ordinary(const std::string& key);
  // Does nothing if the database is not followed.
  void stop_following(const std::string& key);
  // Returns the databases that can no longer be followed. After the end of the program, those include the ones that are in a transaction.
  [[nodiscard]] std::vector<std::string> lost_keys(bool has_program_ended) const;

  // Returns true if the event concerns a followed database.
  bool note_event(const std::string& key, uint32_t mask);
  // Finds new commits. The sooner this follows their events, the less often all pages must be compared.
  void keep_up();
  [[nodiscard]] bool has_changes() const;
  // Called every few seconds. Compares a part of the databases with their stored checksums, and so all of them about once a day.
  Status compare_some(Deadline now);

  // Reads most of what has changed. Large changes wait on the local disk if the program may write, and are otherwise written ahead.
  Status read_ahead(bool may_program_write);
  // Passes to `take` the commits that all databases had at one moment, at which the other files had the changes that are drained on
  // return, and the sizes that OpenFiles has taken. Returns the keys of the databases for which that has failed.
  Result<std::set<std::string>> fix_moment(const TakeEntry& take);

  // Returns the keys of the large databases that must be compared whole at each change.
  [[nodiscard]] std::vector<std::string> with_rollback_journal() const;
  // Returns how often all pages of a database had to be compared.
  [[nodiscard]] uint64_t comparisons() const;

 private:
  struct Followed {
    std::unique_ptr<DatabaseReader> reader;
    PageChanges* changes = nullptr;
    bool is_changed = false;  // since its entry was last put into a batch
    Deadline compare_at{};
    uint64_t compared_pages = 0;  // since then
    // True while it may still be read as ordinary files, which then need their events.
    bool is_on_trial = false;
  };

  struct Candidate {
    ino_t inode = 0;
    uint64_t bytes = 0;
  };

  [[nodiscard]] std::optional<Candidate> examine(const std::string& key) const;
  [[nodiscard]] bool is_small(const std::string& key) const;
  [[nodiscard]] uint64_t room_beside(const std::optional<Entry>& stored) const;
  Followed& add(const std::string& key, const Candidate& candidate, const DatabaseSize& image,
                uint64_t max_bytes);
  Status open_pages(const std::string& key);
  bool is_enabled();
  std::set<std::string> look_at_all();
  std::set<std::string> find_moment();
  Result<bool> complete(const std::string& key, Followed& followed, const TakeEntry& take);

  const Tree& tree_;
  Store& store_;
  StoreWriter& writer_;
  const ChangeWatch& watch_;
  OpenFiles& open_files_;
  const std::function<void()> drain_;
  PageSettings settings_;

  std::map<std::string, Followed> followed_;  // by the key of the main file
  std::set<std::string> ordinary_;            // the keys that were given to `make_ordinary`
  uint64_t other_events_ = 0;
  bool is_enabled_ = false;
  Deadline enable_at_{};
};

}  // namespace dqlite::launcher::files
