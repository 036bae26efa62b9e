// Notices on the holder that the program writes the file of --database without the library, as a static program behind a script does. That
// file is neither replicated nor stored, and it may lie outside the directories. One thread.
#pragma once

#include "extension/programs/run/files/session.h"

namespace dqlite::launcher::files {

class UnreachedDatabase {
 public:
  UnreachedDatabase(const FilesTask& task, Session& session)
      : task_(task), session_(session), path_(task.database), key_(session.unpaged_database_key()) {}

  // Must be called first. Takes over the mark of an earlier run.
  Status load();
  // True until the cluster replicates the database. Each barrier needs a `poll` until then.
  [[nodiscard]] bool needs_polling() const { return !key_.empty() && !is_unreached_; }
  void poll();
  // Called about once a second. Notices an adoption or a deletion.
  void review();
  [[nodiscard]] Marks marks() const;

 private:
  void save_note() const;
  void forget_note() const;

  const FilesTask& task_;
  Session& session_;
  const std::string path_;
  std::string key_;  // empty if there is nothing to notice
  const int64_t began_ns_ = file_clock_ns();
  bool is_unreached_ = false;
};

// Returns the name of the store if a holder on this machine has found that database written without the library, and otherwise an empty
// text. A node that opened the database at its start would adopt it, and so lock the program out.
std::string store_of_unreached_database(const std::string& node_directory, const std::string& database);

}  // namespace dqlite::launcher::files
