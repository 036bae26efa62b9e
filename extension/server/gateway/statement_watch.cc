#include "extension/server/gateway/statement_watch.h"

#include <chrono>
#include <new>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/threads/thread.h"

namespace dqlite::extension {
namespace {

// A busy client wakes the thread once in this time, and an unwanted statement runs for about as long.
constexpr std::chrono::milliseconds kWatchInterval{10};

}  // namespace

StatementWatch::StatementWatch(sqlite3* handle, std::function<bool()> is_wanted)
    : handle_(handle),
      is_wanted_(std::move(is_wanted)),
      thread_(base::start_thread("dqlite-cancel", [this] { run(); })) {}

StatementWatch::~StatementWatch() {
  {
    const MutexLock lock(mutex_);
    is_closing_ = true;
    woken_.notify_one();
  }
  thread_.join();
}

void StatementWatch::begin_statement() {
  const MutexLock lock(mutex_);
  has_interrupted_ = false;
}

int StatementWatch::step(sqlite3_stmt* statement) {
  set_watching(true);
  const int rc = sqlite3_step(statement);
  set_watching(false);
  return has_cancelled() ? SQLITE_INTERRUPT : rc;
}

bool StatementWatch::has_cancelled() {
  const bool is_outside_transaction = sqlite3_get_autocommit(handle_) != 0;
  const MutexLock lock(mutex_);
  return has_interrupted_ && is_outside_transaction;
}

bool StatementWatch::begin_commit() {
  const MutexLock lock(mutex_);
  is_watching_ = false;
  return !has_interrupted_;
}

bool StatementWatch::set_watching(bool is_watching) {
  const MutexLock lock(mutex_);
  if (is_watching && std::exchange(is_asleep_, false)) woken_.notify_one();
  return std::exchange(is_watching_, is_watching);
}

// The interrupt is repeated, because SQLite forgets one that precedes the first step.
void StatementWatch::run() {
  const MutexLock lock(mutex_);
  while (!is_closing_) {
    is_asleep_ = !is_watching_;
    while (is_asleep_ && !is_closing_) woken_.wait(mutex_);
    if (!is_closing_) woken_.wait_until(mutex_, Clock::now() + kWatchInterval);

    try {
      if (!is_watching_ || is_wanted_()) continue;
    } catch (const std::bad_alloc&) {
      continue;
    }
    has_interrupted_ = true;
    sqlite3_interrupt(handle_);
  }
}

}  // namespace dqlite::extension
