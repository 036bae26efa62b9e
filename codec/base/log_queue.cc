#include "codec/base/log_queue.h"

#include <atomic>
#include <deque>
#include <iterator>
#include <mutex>
#include <utility>

namespace dqlite::base {
namespace {

constexpr size_t kLogLimit = 256;

struct LogQueue {
  std::mutex mutex;
  std::deque<std::string> lines;
  std::atomic<bool> waiting{false};
};

// The queue is leaked on purpose: threads may still add lines while the host's static objects are destroyed.
LogQueue& log_queue() {
  static LogQueue& instance = *new LogQueue;
  return instance;
}

}  // namespace

void queue_log(std::string line) {
  std::lock_guard lock(log_queue().mutex);
  if (log_queue().lines.size() == kLogLimit) log_queue().lines.pop_front();
  log_queue().lines.push_back(std::move(line));
  log_queue().waiting.store(true, std::memory_order_release);
}

std::vector<std::string> take_log() {
  if (!log_queue().waiting.load(std::memory_order_acquire)) return {};
  std::lock_guard lock(log_queue().mutex);
  std::deque<std::string> lines = std::exchange(log_queue().lines, {});
  log_queue().waiting.store(false, std::memory_order_release);
  return {std::move_iterator(lines.begin()), std::move_iterator(lines.end())};
}

}  // namespace dqlite::base
