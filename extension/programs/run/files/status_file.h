// Keeps the files from which the node learns the status of `--files`. Best effort. One thread.
#pragma once

#include <string>
#include <utility>

#include "extension/programs/run/files/session.h"

namespace dqlite::launcher::files {

class StatusFile {
 public:
  explicit StatusFile(const FilesTask& task) : task_(task), status_{task.lock} {}

  void set_head(const Head& head);
  void set_behind(bool is_behind);
  // `is_blocking` is codec::FilesRisks::is_blocked.
  void set_problem(const std::string& problem, bool is_blocking);
  void set_notice(const std::string& notice);
  // Also reads the limit of inotify.
  void set_watch_count(size_t count);
  void set_marked_machine(bool is_marked) { is_marked_ = is_marked; }
  // Returns true if the time differs from the last one.
  bool set_unreadable_change(int64_t ctime_ns) {
    return std::exchange(unreadable_change_ns_, ctime_ns) != ctime_ns;
  }
  // Also prints the paths that are new on the list.
  void set_unprotected(const UnprotectedList& list);
  // Writes the files whose content has changed.
  void save();

 private:
  [[nodiscard]] bool write(const char* ending, const Bytes& content) const;

  const FilesTask& task_;
  codec::FilesStatus status_;
  codec::FilesStatus saved_status_;
  codec::FilesRisks risks_;
  std::optional<codec::FilesRisks> saved_risks_;
  codec::FilesWatches watches_;
  std::optional<codec::FilesWatches> saved_watches_;
  std::optional<bool> is_marked_;  // unset if it is unknown, so that the file stays as it is
  int64_t unreadable_change_ns_ = 0;
  std::string saved_marked_;
};

// Called on the holder's machine, after a flush. Fails if the store lacks the changes of a marked path, or of an unreadable one that has
// changed since `began_ns`, by `file_clock_ns`.
Status check_tool_changes(const FilesTask& task, int64_t began_ns);

}  // namespace dqlite::launcher::files
