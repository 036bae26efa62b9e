#include "extension/import/import_progress.h"

#include "vfs/os/launcher.h"

namespace dqlite::extension {

void ImportProgress::set(const char* verb, size_t done, size_t total) {
  const std::string text =
      std::string(verb) + " " + std::to_string(done) + " of " + std::to_string(total) + " databases";
  {
    const MutexLock lock(mutex_);
    text_ = text;
    if (!prints_ || Clock::now() < printed_at_ + kPrintInterval) return;
    printed_at_ = Clock::now();
  }
  vfs::report_progress_to_launcher(text);
}

std::string ImportProgress::text() {
  const MutexLock lock(mutex_);
  return text_;
}

}  // namespace dqlite::extension
