#include "extension/node/import/import_progress.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"
#include "codec/base/text/amount_text.h"
#include "codec/base/text/megabytes.h"
#include "vfs/os/launcher.h"

namespace dqlite::extension {
namespace {

// Returns 0 if the thread has ended, or if the kernel does not count.
uint64_t bytes_read_by(pid_t thread) {
  const std::string path = "/proc/self/task/" + std::to_string(thread) + "/io";
  return base::number_after(base::read_text_file(path).value_or(""), "rchar:").value_or(0);
}

}  // namespace

void ImportProgress::begin(uint64_t total_bytes, uint64_t log_bytes) {
  const MutexLock lock(mutex_);
  text_.clear();
  total_bytes_ = total_bytes;
  first_log_bytes_ = log_bytes;
  read_bytes_ = 0;
  thread_ = 0;
}

void ImportProgress::set(const char* verb, size_t done, size_t total) {
  const std::string text = formatted("{} {} of {} databases", verb, done, total);
  const auto thread = static_cast<pid_t>(::syscall(SYS_gettid));
  {
    const MutexLock lock(mutex_);
    text_ = text;
    if (thread != thread_) {
      count_reads();
      thread_ = thread;
      thread_bytes_ = bytes_read_by(thread);
    }

    if (!prints_ || Clock::now() < printed_at_ + kPrintInterval) return;
    printed_at_ = Clock::now();
  }
  vfs::report_progress_to_launcher(text);
}

void ImportProgress::count_reads() {
  if (thread_ == 0) return;

  const uint64_t bytes = std::max(thread_bytes_, bytes_read_by(thread_));
  read_bytes_ += bytes - thread_bytes_;
  thread_bytes_ = bytes;
}

std::string ImportProgress::text(uint64_t log_bytes) {
  const MutexLock lock(mutex_);
  if (text_.empty() || total_bytes_ == 0) return text_;

  count_reads();
  std::string amounts;
  if (read_bytes_ >= base::kBytesPerMb) amounts = ": " + base::megabytes_text(read_bytes_) + " read";

  // Other transactions also add to the Raft log.
  const uint64_t replicated = std::min(total_bytes_, log_bytes - std::min(log_bytes, first_log_bytes_));
  if (replicated >= base::kBytesPerMb)
    amounts += (amounts.empty() ? ": " : ", ") + base::megabytes_text(replicated) + " replicated";

  return text_ + " (" + base::amount_text(total_bytes_) + ")" + amounts;
}

}  // namespace dqlite::extension
