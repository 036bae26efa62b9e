// Stores the changes of the holder's directories, and publishes only states that the directories really had. One thread.
//
// A *round* takes the keys that have changed so far, and reads them. If none of them has changed again by its end, the batch is the
// state at its beginning. Otherwise the next round reads what has changed. A directory that was not watched yet may have changed
// unseen, so a round that has scanned one counts only if nothing at all has changed. Databases that are stored page by page need not
// stay unchanged, because their WAL keeps the commit of that beginning. Nor need files that only grow, which are read up to the size
// that they had then.
//
// FileStates decides what becomes of each file. This class examines the disk, reports events to that table, and carries out its actions.
// ContentReader reads the content of each key.
#pragma once

#include <map>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/files/holder/change_watch.h"
#include "extension/programs/files/holder/content_reader.h"
#include "extension/programs/files/holder/file_states.h"
#include "extension/programs/files/holder/followed_databases.h"
#include "extension/programs/files/holder/held_back.h"
#include "extension/programs/files/holder/link_survey.h"
#include "extension/programs/files/holder/mounted_files.h"
#include "extension/programs/files/holder/open_files.h"
#include "extension/programs/files/holder/store_writer.h"
#include "extension/programs/files/local/applied_state.h"

namespace dqlite::launcher::files {

class Recorder {
 public:
  Recorder(Tree& tree, Store& store, StoreWriter& writer, ChangeWatch& watch, AppliedState& applied)
      : tree_(tree), store_(store), writer_(writer), watch_(watch), applied_(applied) {}

  // Without this call, no further database is stored page by page.
  void use_pages(PageSettings settings) { databases_.configure(std::move(settings)); }
  // Only tests call this.
  void set_boot(uint64_t boot, std::chrono::nanoseconds event_delay) {
    boot_ = boot;
    event_delay_ = event_delay;
  }

  // One of these two is called next: the directories have the stored state except for the keys `kept`, or are to replace it. The
  // comparison must have watched each directory before it examined its files. `unverified` is that of its Plan.
  Status begin(const std::set<std::string>& kept, Changes unverified);
  Status begin_with_own_files();

  // Takes the queued events.
  void notice_changes() { databases_.keep_up(); }
  [[nodiscard]] bool has_changes() const {
    return !changes_.empty() || states_.has_any(FileStates::kInBatch) || must_publish_ ||
           databases_.has_changes();
  }
  // Returns when all changes before the call are published, except those that are held back. Returns kTimeout if files are still
  // changing at `deadline`. After a failure, the next call continues.
  Status flush(Deadline deadline);
  // Called after the first flush, before the program starts. Writes the RunMarker, which each publication then advances.
  Status mark_start(uint64_t lineage);
  // Called when the program has ended, so that no file is open any more.
  void close_files();
  // Makes the next flush read a key.
  void read_again(const std::string& key) { changes_.keys.insert(key); }
  // Takes the keys of the files that are mapped for writing.
  void set_mapped(const std::set<std::string>& keys);
  // Takes the marks of paths that are not tracked.
  void set_other_marks(const Marks& marks);
  // True if some changes cause no event, so that each barrier needs a flush.
  [[nodiscard]] bool needs_polling() const {
    return !small_mapped_.empty() || has_unwritten_mapping_ || links_.needs_polling();
  }
  // Called every few seconds. Notices the changes of unprotected paths that cause no event.
  void review(Deadline now = Clock::now());
  // Returns the keys of the node's secrets, and of their copies in the store.
  Result<std::set<std::string>> secrets_with_stored_copies();
  // Removes those keys from the store. No machine deletes its own for that.
  Status erase_secrets();

  // Deletes some garbage, or shrinks the store. Returns true if more of that is left.
  Result<bool> do_background_work();

  [[nodiscard]] UnprotectedList unprotected() const;
  // True if the last publication had marks, including those whose loss is accepted.
  [[nodiscard]] bool has_marks() const { return has_marks_; }
  int64_t unreadable_change_ns() { return held_.unreadable_change_ns(); }
  [[nodiscard]] const FollowedDatabases& databases() const { return databases_; }

 private:
  using Event = FileStates::Event;

  void handle(const std::string& key, Event event, Changes& to_read);
  void drain();
  void poll();
  Status load_last_run();
  Status resume_databases();
  Status scan(const std::string& prefix, std::set<std::string>& keys);
  bool is_as_compared(const std::string& key);
  [[nodiscard]] bool keeps_stored_version(const std::string& key) const;
  [[nodiscard]] bool is_left_out(const std::string& key) const;
  Result<bool> read_round(bool wants_silence);
  bool is_consistent(const Changes& taken, bool wants_silence);
  Status read_changes(Changes& taken);
  Status scan_trees(Changes& taken);
  Status check_volume(const std::set<std::string>& keys) const;
  Status read_key(const std::string& key);
  Status publish(int64_t flushed_ns);
  Status record_applied(const Batch& published, int64_t flushed_ns);

  Result<FollowedDatabases::Form> maybe_follow(const std::string& key, FollowedDatabases::Use use);
  void hold_back(const std::string& key, Cause cause, Event event);
  Result<bool> maybe_hold_back(const std::string& key, const Tree::Found& found);
  Status review_held_files(Changes& taken);
  void hold_back_unstable_files(std::set<std::string> keys);

  Result<bool> find_unstored_attributes();

  Tree& tree_;
  Store& store_;
  StoreWriter& writer_;
  ChangeWatch& watch_;
  AppliedState& applied_;
  uint64_t boot_ = boot_identity();
  // A write sets the ctime when it begins, and causes its event when it ends.
  std::chrono::nanoseconds event_delay_ = std::chrono::seconds(1);

  FileStates states_;
  Changes changes_;  // those that no round has taken yet
  HeldBack held_{tree_, store_, applied_, states_};
  LinkSurvey links_{tree_};
  MountedFiles mounted_{tree_};
  OpenFiles open_files_{tree_, changes_.keys};
  FollowedDatabases databases_{tree_, store_, writer_, watch_, open_files_, [this] { drain(); }};
  ContentReader reader_{{tree_, store_, writer_, states_, open_files_, links_, held_, changes_.keys,
                         std::bind_front(&Recorder::hold_back, this)}};
  std::set<std::string> mapped_;
  std::set<std::string> small_mapped_;  // those that each flush reads
  bool has_unwritten_mapping_ = false;  // true if a larger one would be marked by its first write
  Marks other_marks_;
  bool has_marks_ = false;
  // True if the store may lack this run or the current marks, even if no file has changed.
  bool must_publish_ = true;
  bool has_published_ = false;
  bool has_program_ended_ = false;
  bool has_new_file_ = false;  // true if this round has begun to follow a database or a large open file
  // By key: since when a large file has given no consistent read. The time outlasts the hold and the release of the file, so that a
  // failed retry holds it back again at once.
  std::map<std::string, Deadline> unstable_since_;
  std::string unstable_key_;  // the last that has changed while it was read
  bool may_have_garbage_ = true;
  std::optional<int64_t> surveyed_row_ = 0;  // unset once `find_unstored_attributes` has seen all entries
};

}  // namespace dqlite::launcher::files
