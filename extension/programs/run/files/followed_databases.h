// The holder's databases that are stored page by page, each with its reader. One thread; calls block on the disk.
//
// A round of the Recorder calls `read_ahead` and then `fix_moment`, and reads the other files afterwards.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/run/files/change_watch.h"
#include "extension/programs/run/files/database_reader.h"
#include "extension/programs/run/files/store_writer.h"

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
};

class FollowedDatabases {
 public:
  // `drain` must pass all queued events to `note_event`.
  FollowedDatabases(const Tree& tree, Store& store, StoreWriter& writer, const ChangeWatch& watch,
                    std::function<void()> drain)
      : tree_(tree), store_(store), writer_(writer), watch_(watch), drain_(std::move(drain)) {}

  void configure(PageSettings settings) { settings_ = std::move(settings); }
  [[nodiscard]] const PageSettings& settings() const { return settings_; }

  // True for the main file and the side files of a followed database.
  [[nodiscard]] bool covers(const std::string& key) const {
    return !followed_.empty() && followed_.contains(main_file_of(key));
  }
  // Follows a database whose main file has the stored content, and which has no side files. Returns false if that is impossible.
  Result<bool> resume(const std::string& key);
  // Follows a database if it is to be stored page by page, and if it is whole or in use. Returns true if it does so now.
  Result<bool> maybe_follow(const std::string& key, bool is_large_and_open);
  // Does nothing if the database is not followed.
  void stop_following(const std::string& key);
  // Returns the databases that can no longer be followed. After the end of the program, those include the ones that are in a transaction.
  [[nodiscard]] std::vector<std::string> lost_keys(bool has_program_ended) const;
  [[nodiscard]] std::vector<std::string> keys_below(const std::string& prefix) const {
    return files::keys_below(followed_, prefix);
  }

  // Returns true if the event concerns a followed database.
  bool note_event(const std::string& key, uint32_t mask);
  // Finds new commits. The sooner this follows their events, the less often all pages must be compared.
  void keep_up();
  [[nodiscard]] bool has_changes() const;
  // Called every few seconds.
  void review(Deadline now);

  // Reads most of what has changed, and writes large changes ahead.
  Status read_ahead();
  // Puts into `batch` the commits that all databases had at one moment, at which the other files had the changes that are drained on
  // return. Returns the keys of the databases for which that has failed.
  Result<std::set<std::string>> fix_moment(Batch& batch);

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
    // True while it may still be read as ordinary files, which then need their events.
    bool is_on_trial = false;
  };

  std::unique_ptr<DatabaseReader> open_reader(const std::string& key, const DatabaseSize& stored) const;
  Status add(const std::string& key, std::unique_ptr<DatabaseReader> reader);
  bool is_enabled();
  std::set<std::string> look_at_all();
  std::set<std::string> find_moment();
  Result<bool> complete(const std::string& key, Followed& followed, Batch& batch);

  const Tree& tree_;
  Store& store_;
  StoreWriter& writer_;
  const ChangeWatch& watch_;
  const std::function<void()> drain_;
  PageSettings settings_;

  std::map<std::string, Followed> followed_;  // by the key of the main file
  uint64_t other_events_ = 0;
  bool is_enabled_ = false;
  Deadline enable_at_{};
};

}  // namespace dqlite::launcher::files
