#include "vfs/replica/aside_notices.h"

#include "codec/base/log/log_queue.h"

namespace dqlite::vfs {

void AsideNotices::remember(const std::string& aside, std::string message) {
  const MutexLock lock(mutex_);
  notices_[aside] = std::move(message);
}

void AsideNotices::announce(const std::string& path, const std::string& aside, const std::string& message) {
  base::queue_log(message);
  std::function<void(const std::string&)> report;
  {
    const MutexLock lock(mutex_);
    notices_[aside] = message;
    last_aside_[path] = aside;
    if (report_ && report_count_++ < kMostStrayWarnings) report = report_;
  }
  if (report) report(message);
}

void AsideNotices::report_to(std::function<void(const std::string&)> report) {
  const MutexLock lock(mutex_);
  report_ = std::move(report);
}

// Examines only the files that `append_to` depends on, so that the cost does not grow with their number.
void AsideNotices::forget_deleted() {
  MutexLock lock(mutex_);
  std::string aside;
  for (size_t existing = 0; existing <= kMostStrayWarnings;) {
    const auto next = notices_.upper_bound(aside);
    if (next == notices_.end()) return;
    aside = next->first;

    bool is_gone = false;
    {
      const MutexUnlock unlock(mutex_);
      is_gone = files_.path_info(aside).status().code() == Code::kNotFound;
    }
    if (is_gone) {
      notices_.erase(aside);
    } else {
      existing++;
    }
  }
}

std::string AsideNotices::warning_about(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto aside = last_aside_.find(directory_ + "/" + name);
  if (aside == last_aside_.end()) return "";

  const auto notice = notices_.find(aside->second);
  return notice == notices_.end() ? "" : notice->second;
}

void AsideNotices::append_to(std::vector<std::string>& messages) {
  const MutexLock lock(mutex_);
  auto notice = notices_.begin();
  for (size_t count = 0; count < kMostStrayWarnings && notice != notices_.end(); count++, ++notice)
    messages.push_back(notice->second);
  if (notice != notices_.end())
    messages.push_back("more files were moved aside in " + directory_ +
                       "; their names end in .aside-N or .changed-N");
}

}  // namespace dqlite::vfs
