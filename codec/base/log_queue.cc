#include "codec/base/log_queue.h"

#include <atomic>
#include <deque>
#include <iterator>
#include <mutex>
#include <utility>

#include "codec/base/fork.h"

namespace dqlite::base {
namespace {

constexpr size_t kLogLimit = 256;

struct LogQueue {
  std::mutex mutex;
  std::deque<std::string> lines;
};

std::atomic<bool> lines_wait{false};

LogQueue& log_queue() {
  static constinit ProcessLocal<LogQueue> instance;
  return instance.get();
}

}  // namespace

void queue_log(std::string line, Level level) {
  log_event(level, line);
  std::lock_guard lock(log_queue().mutex);
  if (log_queue().lines.size() == kLogLimit) log_queue().lines.pop_front();
  log_queue().lines.push_back(std::move(line));
  lines_wait.store(true, std::memory_order_release);
}

std::vector<std::string> take_log() {
  if (!lines_wait.load(std::memory_order_acquire)) return {};
  std::lock_guard lock(log_queue().mutex);
  std::deque<std::string> lines = std::exchange(log_queue().lines, {});
  lines_wait.store(false, std::memory_order_release);
  return {std::move_iterator(lines.begin()), std::move_iterator(lines.end())};
}

}  // namespace dqlite::base
