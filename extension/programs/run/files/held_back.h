// The holder's files whose changes are left out of the store, which keeps their former versions. A directory is held back with all that it
// contains, and a database with its side files. One thread.
#pragma once

#include <map>
#include <set>
#include <string>

#include "extension/programs/run/files/run_record.h"
#include "extension/programs/run/files/store_writer.h"
#include "extension/programs/run/files/unprotected.h"

namespace dqlite::launcher::files {

class HeldBack {
 public:
  enum class Scope : uint8_t { kFile, kTree };
  struct Hold {
    Cause cause = Cause::kUnreadable;
    bool is_directory = false;
    Deadline since{};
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

  // Mapped files are stored, but changes may be missed, so they are recorded and listed too.
  [[nodiscard]] const std::set<std::string>& mapped() const { return mapped_; }
  void set_mapped(const std::set<std::string>& keys);

  // Updates the RunRecord. Called after each publication.
  Status save(const Batch& published);
  void add_to(UnprotectedList& list, Deadline now) const;

 private:
  [[nodiscard]] std::string database_or_file(const std::string& key) const;
  [[nodiscard]] bool has_changed_in_run(const std::string& key) const;
  Result<HeldFiles> records_for(const std::string& main_file);

  const Tree& tree_;
  Store& store_;
  RunRecord record_;
  const int64_t began_ns_ = file_clock_ns();

  std::map<std::string, Hold> holds_;  // by key
  std::set<std::string> mapped_;
  HeldFiles recorded_;
  std::set<std::string> unsaved_;  // the main files whose records may be out of date
};

}  // namespace dqlite::launcher::files
