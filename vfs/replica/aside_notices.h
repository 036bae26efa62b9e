// The warnings about the files that StrayFiles has moved aside. Each lasts as long as its file exists.
//
// Any thread. Only `forget_deleted` blocks on the disk.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// `warning` names this many files of each kind at most. SQLite's error log names all that were moved aside.
constexpr size_t kMostStrayWarnings = 8;

class AsideNotices {
 public:
  AsideNotices(Files& files, std::string directory) : files_(files), directory_(std::move(directory)) {}

  // Adds the warning about a file that was moved before this start.
  void remember(const std::string& aside, std::string message);
  // Adds, logs and reports the warning about a file that has just been moved from `path` to `aside`.
  void announce(const std::string& path, const std::string& aside, const std::string& message);
  void forget_deleted();
  void append_to(std::vector<std::string>& messages);
  // StrayFiles describes these two.
  void report_to(std::function<void(const std::string&)> report);
  [[nodiscard]] std::string warning_about(const std::string& name);

 private:
  Files& files_;
  const std::string directory_;
  Mutex mutex_;                                                              // taken last
  std::map<std::string, std::string> notices_ DQLITE_GUARDED_BY(mutex_);     // by the path of the moved file
  std::map<std::string, std::string> last_aside_ DQLITE_GUARDED_BY(mutex_);  // that path, by the former one
  std::function<void(const std::string&)> report_ DQLITE_GUARDED_BY(mutex_);
  size_t report_count_ DQLITE_GUARDED_BY(mutex_) = 0;
};

}  // namespace dqlite::vfs
