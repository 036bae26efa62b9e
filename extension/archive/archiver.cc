#include "extension/archive/archiver.h"

#include <algorithm>
#include <utility>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"
#include "extension/archive/archive_writer.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::chrono::milliseconds kLongestStep{1000};
constexpr std::chrono::milliseconds kRequestCheck{50};
constexpr std::chrono::milliseconds kEndTime{300};
constexpr std::chrono::seconds kCatchUpTime{5};

}  // namespace

void Archiver::begin() {
  thread_ = base::start_thread("dqlite-archive", [this] { run(); });
}

void Archiver::stop() {
  is_stopping_ = true;
  wakeup_.wake();
}

void Archiver::join() {
  stop();
  if (thread_.joinable()) thread_.join();
}

void Archiver::join_unless_hung() {
  stop();
  if (thread_.joinable() && ended_.wait(Clock::now() + kEndTime)) thread_.join();
}

Result<raft::Index> Archiver::archive_now(const IsCancelled& is_cancelled) {
  for (const Deadline caught_up = Clock::now() + kCatchUpTime;; std::this_thread::sleep_for(kRequestCheck)) {
    const uint64_t request = monitor_.request(true);
    wakeup_.wake();
    std::optional<Status> answer;
    while (!(answer = monitor_.await(request, Clock::now() + kRequestCheck))) {
      if (is_cancelled()) return cancelled();
      if (is_stopping_) return Status(Code::kBusy, "cannot archive now: the node is stopping");
    }
    if (*answer) return state().index;
    if (answer->code() != Code::kNoQuorum || Clock::now() >= caught_up)
      return answer->in("cannot archive now");
  }
}

void Archiver::flush(Deadline deadline) {
  if (is_stopping_ || source_.newest_change() <= state().index) return;
  const uint64_t request = monitor_.request(false);
  wakeup_.wake();
  (void)monitor_.await(request, deadline);
}

void Archiver::run() {
  base::have_thread_data();
  while (!is_stopping_) {
    try {
      write_until_outdated();
    } catch (const std::exception&) {
      wait(kLongestStep);  // there was no memory or no thread; a new writer begins with an inspection
    }
  }
  ended_.complete(true);
}

void Archiver::write_until_outdated() {
  const Result<std::unique_ptr<ObjectStore>> objects = ObjectStore::open(location_);
  monitor_.set_settings_problem(objects.status().in("nothing is archived").message());
  if (!objects) {
    if (const auto request = monitor_.open_request()) monitor_.answer(request->number, objects.status());
    return wait(kLongestStep);
  }
  ArchiveWriter writer(source_, **objects, monitor_, [this] { return is_stopping_.load(); });
  raft::Index held_after = 0;
  do {
    writer.step();
    if (const raft::Index now = hold_after(); std::exchange(held_after, now) != now) source_.hold_moved();
    wait(std::min((*objects)->settings().every, kLongestStep));
  } while (!is_stopping_ && !(*objects)->is_outdated());
}

void Archiver::wait(std::chrono::milliseconds longest) {
  if (!is_stopping_) wakeup_.wait_until(Clock::now() + longest);
}

}  // namespace dqlite::extension::archive
