#include "codec/base/log/log_queue.h"

#include <atomic>
#include <deque>
#include <iterator>
#include <utility>

#include "codec/base/fork.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::base {
namespace {

constexpr size_t kLogLimit = 256;

struct LogQueue {
  Mutex mutex;
  std::deque<std::string> lines DQLITE_GUARDED_BY(mutex);
};

std::atomic<bool> lines_wait{false};
constinit ProcessLocal<LogQueue> log_queue;

}  // namespace

void queue_log(std::string line, Level level) {
  log_event(level, line);
  LogQueue& queue = log_queue.get();
  const MutexLock lock(queue.mutex);
  if (queue.lines.size() == kLogLimit) queue.lines.pop_front();
  queue.lines.push_back(std::move(line));
  lines_wait.store(true, std::memory_order_release);
}

std::vector<std::string> take_log() {
  if (!lines_wait.load(std::memory_order_acquire)) return {};
  LogQueue& queue = log_queue.get();
  const MutexLock lock(queue.mutex);
  std::deque<std::string> lines = std::exchange(queue.lines, {});
  lines_wait.store(false, std::memory_order_release);
  return {std::move_iterator(lines.begin()), std::move_iterator(lines.end())};
}

}  // namespace dqlite::base
