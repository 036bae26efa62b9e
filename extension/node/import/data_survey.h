// Keeps the summary of this machine's existing database files up to date, for the other new machines of its list
// (raft/bootstrap/data_summary.h).
//
// The summary has all SQLite files of the node's directory that have data, because a program may open any of them by a URI.
// `refresh` blocks on the disk, and belongs to one thread. Any thread may call the other functions, which wait only if they say so.
#pragma once

#include <atomic>
#include <set>
#include <string>

#include "codec/base/threads/mutex.h"
#include "extension/node/import/file_checksums.h"
#include "raft/bootstrap/data_summary.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {

class DataSurvey {
 public:
  DataSurvey(std::string directory, vfs::IsRecorded is_recorded)
      : directory_(std::move(directory)), is_recorded_(std::move(is_recorded)) {}

  // Selects a file because a program opens it.
  void select(const std::string& name);
  void set_restores(bool restores);
  void request_checksums(const std::set<std::string>& names);
  // Returns null until `refresh` has seen all selected names.
  [[nodiscard]] raft::SharedSummary summary();
  // Returns why the summary lacks the files of a subdirectory, or an empty text.
  [[nodiscard]] std::string unreadable_directory();
  [[nodiscard]] bool imports_all() const { return imports_all_; }

  // True if a selected file has data, and is no store of --files. Blocks on the disk, on any thread.
  [[nodiscard]] bool has_selected_files();
  // Searches the directory. A file that has changed loses its checksum.
  void refresh();
  // Reads the files whose checksums are requested and missing. Returns true if there were any.
  bool compute_checksums(bool may_call_sqlite);
  // Makes `refresh` and `compute_checksums` return soon, now and later.
  void cancel() { is_cancelled_ = true; }

 private:
  [[nodiscard]] raft::DataRequests present_requests() const DQLITE_REQUIRES(mutex_);

  const std::string directory_;
  const bool imports_all_ = vfs::is_import_ordered(directory_);
  const vfs::IsRecorded is_recorded_;
  std::atomic<bool> is_cancelled_{false};
  std::vector<vfs::UnreplicatedFile> files_;
  FileChecksums checksums_;

  Mutex mutex_;
  std::set<std::string> opened_ DQLITE_GUARDED_BY(mutex_);
  std::set<std::string> requested_ DQLITE_GUARDED_BY(mutex_);
  bool restores_ DQLITE_GUARDED_BY(mutex_) = false;
  raft::SharedSummary summary_ DQLITE_GUARDED_BY(mutex_);
  std::string unreadable_directory_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension
