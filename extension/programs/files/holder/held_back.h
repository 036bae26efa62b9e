// The holder's files whose changes are left out of the store, which keeps their former versions. A directory is held back with all that it
// contains, and a database with its side files. This class also decides which paths are marked. One thread.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/files/holder/store_writer.h"
#include "extension/programs/files/local/run_record.h"
#include "extension/programs/files/local/unprotected.h"

namespace dqlite::launcher::files {

class HeldBack {
 public:
  enum class Scope : uint8_t { kFile, kTree };
  struct Hold {
    Cause cause = Cause::kUnreadable;
    bool is_directory = false;
    Deadline since{};
    bool was_mapped = false;  // true if it may have changes through a mapping that has ended
  };

  HeldBack(const Tree& tree, Store& store, AppliedState& applied)
      : tree_(tree), store_(store), record_(applied) {}

  // Must be called first.
  Status load();

  [[nodiscard]] const std::map<std::string, Hold>& holds() const { return holds_; }
  void hold(const std::string& key, Cause cause, Scope scope);
  void release(const std::string& key);
  // True if the key is held back, by itself or with another one.
  [[nodiscard]] bool covers(const std::string& key) const;

  // Large mapped files and links to outside directories are stored, but changes through them are missed. So they are recorded and marked
  // too. The setters return true if the set has changed.
  [[nodiscard]] const std::set<std::string>& mapped() const { return mapped_; }
  bool set_mapped(const std::set<std::string>& keys);
  bool set_links(const std::map<std::string, std::string>& targets);

  // Called before each publication. The RunRecord has the marked files on return, because they identify the marked machine.
  Result<Marks> prepare_marks(const Batch& batch);
  // Updates the RunRecord. Called after each publication.
  Status save();
  void add_to(UnprotectedList& list, Deadline now) const;

 private:
  [[nodiscard]] std::string database_or_file(const std::string& key) const;
  [[nodiscard]] bool has_changed_in_run(const std::string& key) const;
  [[nodiscard]] bool had_changes(const std::string& key, const Birth& birth) const;
  [[nodiscard]] bool is_open_database(const std::string& key) const;
  [[nodiscard]] std::optional<Cause> why_stale(const std::string& key) const;
  Result<HeldFiles> records_for(const std::string& main_file);
  Status save_records(const std::set<std::string>& main_files, bool may_remove);

  const Tree& tree_;
  Store& store_;
  RunRecord record_;
  const int64_t began_ns_ = file_clock_ns();

  std::map<std::string, Hold> holds_;  // by key
  std::set<std::string> mapped_;
  std::map<std::string, std::string> links_;  // by key: the target
  HeldFiles recorded_;
  std::set<std::string> unsaved_;  // the main files whose records may be out of date
};

}  // namespace dqlite::launcher::files
