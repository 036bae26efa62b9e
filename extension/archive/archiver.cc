#include "extension/archive/archiver.h"

#include <algorithm>
#include <utility>

#include "codec/base/log/event_log.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "codec/options/settings.h"
#include "extension/archive/archive_writer.h"
#include "extension/archive/settings/variable_names.h"
#include "vfs/options/environment.h"

namespace dqlite::extension::archive {
namespace {

constexpr std::chrono::milliseconds kLongestStep{1000};
constexpr std::chrono::milliseconds kRequestCheck{50};  // how soon a request notices that it is cancelled
constexpr std::chrono::milliseconds kEndTime{300};
constexpr std::chrono::seconds kCatchUpTime{5};
// A bucket that denies access will not recover during an exit. All other failures are retried until exit_wait=.
constexpr int kMaxFlushRefusals = 3;
constexpr std::chrono::milliseconds kFlushPause{500};
// Shorter than the time after which container engines send SIGKILL.
constexpr std::chrono::seconds kFlushWarningDelay{2};

Result<std::unique_ptr<ObjectStore>> open_for_writing(const std::string& location,
                                                      const std::vector<std::string>& required) {
  DQLITE_TRY_VALUE(auto objects, ObjectStore::open(location, ObjectStore::kBriefRetries));
  for (const std::string& name : required) {
    if (objects->settings().given.contains(name)) continue;
    return Status(
        Code::kInvalid,
        codec::variable_of(std::string(kSettingPrefix) + name) +
            " is not set, although the node was started with it before; set it for every program that may run the node");
  }
  return objects;
}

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

// The node may be catching up, and a COMMIT returns a moment before its entry counts as applied. In both cases the
// request is repeated when the node has applied the entry.
Result<raft::Index> Archiver::archive_now(const Cancel& is_cancelled, Order order) {
  const raft::Index wanted = source_.newest_change();
  const Deadline caught_up = Clock::now() + kCatchUpTime;
  Result<raft::Index> archived = ask_writer(order, wanted, is_cancelled);
  if (archived.status().code() != Code::kNoQuorum) return archived;
  while (Clock::now() < caught_up && !is_stopping_ && !is_cancelled() &&
         source_.wait_applied(wanted, Clock::now() + kRequestCheck).code() == Code::kTimeout) {
  }
  return ask_writer(order, wanted, is_cancelled);
}

Result<raft::Index> Archiver::ask_writer(Order order, raft::Index wanted, const Cancel& is_cancelled) {
  const uint64_t number = monitor_.request(order);
  wakeup_.wake();
  std::optional<Status> answer;
  while (!answer) {
    if (is_cancelled()) return interrupted();
    if (is_stopping_) return Status(Code::kBusy, "cannot archive now: the node is stopping");
    answer = monitor_.await(number, Clock::now() + kRequestCheck);
  }
  DQLITE_TRY(answer->in("cannot archive now"));
  if (const raft::Index index = state().index; index >= wanted) return index;
  return Status(Code::kNoQuorum, "cannot archive now: this node is still applying transactions");
}

// While the index is 0, the node may not know its newest change yet.
Status Archiver::flush(Deadline began, raft::Index required) {
  const raft::Index archived = state().index;
  if (archived != 0 && archived >= required && !is_behind()) return Status::ok();

  const auto end = [&] { return began + exit_wait_.load(); };
  const Deadline warning_due = Clock::now() + kFlushWarningDelay;
  bool has_warned = false;
  const auto has_timed_out = [&] {
    const Deadline now = Clock::now();
    if (now >= warning_due && now < end() && !std::exchange(has_warned, true)) warn_of_slow_flush();
    return now >= end();
  };

  std::string problem;
  for (int refusals = 0; !has_timed_out();) {
    Status status = archive_now(has_timed_out, Order::kFlush).status();
    if (status.is_ok() || is_stopping_) return status;
    if (has_timed_out()) break;

    const bool is_refusal = status.code() == Code::kRefused || status.code() == Code::kInvalid;
    if (is_refusal && ++refusals == kMaxFlushRefusals) return status;
    problem = status.message();
    const auto pause = status.code() == Code::kNoQuorum ? kRequestCheck : kFlushPause;
    std::this_thread::sleep_until(std::min(end(), Clock::now() + pause));
  }

  if (problem.empty()) problem = state().problem;
  return {Code::kTimeout, "timed out waiting for the store (exit_wait= in the archive's settings)" +
                              (problem.empty() ? "" : " (" + problem + ")")};
}

void Archiver::warn_of_slow_flush() {
  const std::string problem = state().problem;
  const std::string message =
      "still waiting for the archive " + location_ + (problem.empty() ? "" : " (" + problem + ")") +
      "; if this process is killed now, keep its data directory, because the last transactions are not archived yet";
  base::queue_log(message);

  const bool is_under_launcher = vfs::environment_variables().contains("extension");
  if (is_under_launcher) base::print_error(message, Clock::now() + kEndTime);
}

void Archiver::run() {
  base::have_thread_data();
  while (!is_stopping_) {
    try {
      write_until_stopped();
    } catch (const std::exception&) {
      wait(kLongestStep);  // out of memory; a new writer begins with an inspection
    }
  }
  ended_.complete(true);
}

void Archiver::write_until_stopped() {
  ArchiveWriter writer(source_, monitor_, [this] { return is_stopping_.load(); });
  std::shared_ptr<ObjectStore> objects;
  raft::Index held_after = 0;
  while (!is_stopping_) {
    // The request is read first, so that it is answered with the settings that its caller has just written.
    const std::optional<ArchiveMonitor::Request> open = monitor_.open_request();
    if (objects == nullptr || objects->is_outdated()) {
      Result<std::unique_ptr<ObjectStore>> opened = open_for_writing(location_, required_);
      monitor_.set_settings_problem(opened.status().in("nothing is archived").message());
      objects = opened ? std::move(*opened) : nullptr;
      if (opened) objects->store().set_node_directory(node_directory_);
      if (opened) writer.use(objects);
      if (opened) exit_wait_ = objects->settings().exit_wait;
      if (!opened) writer.abandon_base();
      if (!opened && open) monitor_.answer(open->number, opened.status());
    }
    const bool has_more = objects != nullptr && writer.step(open);
    if (const raft::Index now = hold_after(); std::exchange(held_after, now) != now) source_.hold_moved();
    if (!has_more)
      wait(objects != nullptr ? std::min(objects->settings().every, kLongestStep) : kLongestStep);
  }
}

void Archiver::wait(std::chrono::milliseconds longest) {
  if (!is_stopping_) wakeup_.wait_until(Clock::now() + longest);
}

}  // namespace dqlite::extension::archive
