// Draws the consequences of the holds in FileStates: which other keys they cover, which paths are marked, and what the RunRecord keeps.
// The store keeps the former versions of covered files. One thread; calls block on the disk.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/files/holder/file_states.h"
#include "extension/programs/files/holder/store_writer.h"
#include "extension/programs/files/local/run_record.h"
#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

class HeldBack {
 public:
  HeldBack(const Tree& tree, Store& store, AppliedState& applied, FileStates& states)
      : tree_(tree), store_(store), record_(applied), states_(states) {}

  // Must be called first.
  Status load();

  // Called after each event that holds a key back, and after the event that ends its hold.
  void note_held(const std::string& key, Cause cause);
  void note_released(const std::string& key);
  // True if the key is held back by itself, with a directory above it, or with another file of its database.
  [[nodiscard]] bool covers(const std::string& key) const;
  // True for a file of a SQLite database, also of an encrypted one that has a WAL or a journal.
  [[nodiscard]] bool is_database(const std::string& key) const;

  // Large mapped files and links to the outside are stored, but changes through them are missed. So they are recorded and marked
  // too. The setters return true if the set has changed.
  [[nodiscard]] const std::set<std::string>& mapped() const { return mapped_; }
  bool set_mapped(const std::set<std::string>& keys);
  bool set_links(const std::map<std::string, std::string>& targets);
  // False if the file's ctime proves that it has not been written in this run.
  [[nodiscard]] bool may_be_written_through_mapping(const Tree::Found& found) const {
    return ctime_ns_of(found.info) >= began_ns_ || !sets_ctime_for_mappings(found.place.parent);
  }

  // Called before each publication. The RunRecord has the marked files on return, because they identify the marked machine.
  Result<Marks> prepare_marks(const Batch& batch);
  // Updates the RunRecord. Called after each publication.
  Status save();
  void add_to(UnprotectedList& list) const;
  // Returns the latest ctime among the paths that are held back because they are unreadable, or 0.
  int64_t unreadable_change_ns();

 private:
  [[nodiscard]] std::string database_or_file(const std::string& key) const;
  [[nodiscard]] bool has_changed_in_run(const std::string& key) const;
  [[nodiscard]] bool had_changes(const std::string& key, const Birth& birth) const;
  [[nodiscard]] std::optional<Cause> why_stale(const std::string& key) const;
  Result<HeldFiles> records_for(const std::string& main_file);
  Status save_records(const std::set<std::string>& main_files, bool may_remove);

  const Tree& tree_;
  Store& store_;
  RunRecord record_;
  FileStates& states_;
  const int64_t began_ns_ = file_clock_ns();

  std::set<std::string> mapped_;
  std::map<std::string, std::string> links_;  // by key: the target
  HeldFiles recorded_;
  std::set<std::string> unsaved_;                // the main files whose records may be out of date
  std::optional<int64_t> unreadable_change_ns_;  // unset after a change of the holds
};

}  // namespace dqlite::launcher::files
