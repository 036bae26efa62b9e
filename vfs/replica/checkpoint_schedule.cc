#include "vfs/replica/checkpoint_schedule.h"

#include <algorithm>

namespace dqlite::vfs {
namespace {

using Time = CheckpointSchedule::Time;

// With fewer samples in the quiet time, a file follows later.
constexpr int kSamplesPerQuietTime = 4;
// The interval between updates after a close stays a second for this many. With fewer, a script that runs a few
// commands and then copies the file gets a stale copy.
constexpr int kPromptCloseUpdates = 4;
// The shortest time from a checkpoint of the cluster to one for a pause, in quiet times. With less, occasional commits
// cost more Raft log entries and syncs.
constexpr int kQuietTimesPerCheckpoint = 5;
// Enough for a second to reach kLongestDelay.
constexpr int kMaxDoublings = 5;

Time::duration longest_delay(Time::duration shortest) {
  return std::max<Time::duration>(CheckpointSchedule::kLongestDelay, shortest);
}

Time::duration backed_off(Time::duration shortest, int doublings, Time::duration longest) {
  const int factor = 1 << std::clamp(doublings, 0, kMaxDoublings);
  return std::max(shortest, std::min(shortest * factor, longest));
}

}  // namespace

void CheckpointSchedule::Pause::note_commit(Time now, Time::duration quiet) {
  if (std::exchange(has_elapsed_, false)) doublings_ = std::min(doublings_ + 1, kMaxDoublings);
  if (now >= last_commit_ + longest_delay(quiet)) doublings_ = 0;
  last_commit_ = now;
}

Time CheckpointSchedule::Pause::end(Time::duration quiet, Time::duration longest) const {
  return last_commit_ + backed_off(quiet, doublings_, longest);
}

// --- checkpoints of the cluster ---

void CheckpointSchedule::frames_wait_since(Time now) {
  first_frame_at_ = now;
  pause_.note_commit(now, quiet_);
}

void CheckpointSchedule::note_applied(uint64_t newest, Time now) {
  if (std::exchange(newest_, newest) != newest) pause_.note_commit(now, quiet_);
}

void CheckpointSchedule::proposed(Time now) {
  proposed_at_ = now;
  pause_.note_checkpoint(now, quiet_, file_delay_);
}

bool CheckpointSchedule::is_due(const PendingFrames& pending, Time now) const {
  if (pending.bytes >= base::memory_share(kDueBytes)) return true;
  if (pending.frames >= kDueFrames && now >= proposed_at_ + interval_) return true;

  // Also if a drop has discarded the frames, because only a checkpoint ends the wait.
  return now >= latest();
}

Time CheckpointSchedule::next_check(bool many, Time now) const {
  if (!many) return latest();
  return std::min(latest(), std::max(now, proposed_at_ + interval_));
}

Time CheckpointSchedule::latest() const {
  const Time after_pause =
      std::max(pause_.end(quiet_, file_delay_), proposed_at_ + kQuietTimesPerCheckpoint * quiet_);
  return std::min(after_pause, first_frame_at_ + longest_delay(quiet_));
}

// --- updates of one file ---

Time CheckpointSchedule::request(const std::string& name, FileUpdate cause, Time now) {
  const bool is_first_content = cause == FileUpdate::kFirstContent;
  if (is_first_content && running_ && running_->is_first_content && running_->name == name)
    return running_->began;

  File& file = files_[name];
  if (is_first_content) {
    file.lacks_content = true;
  } else {
    if (now >= file.closed_at + kLongestDelay) file.close_updates = 0;
    file.is_closed = true;
    file.closed_at = now;
  }

  const bool is_prompt = is_first_content || file.close_updates == 0;
  const Time due = is_prompt ? now : std::max(now, file.next_close_update);
  if (due >= file.due) return file.due;

  std::pair<Time, std::string> superseded(file.due,
                                          name);  // so that nothing fails after the queue has changed
  requested_.emplace(due, name);
  requested_.erase(superseded);
  file.due = due;
  return due;
}

bool CheckpointSchedule::is_pending(const std::string& name, Time due) const {
  if (running_ && running_->name == name && due <= running_->began) return true;
  const auto found = files_.find(name);
  return found != files_.end() && found->second.due <= due;
}

void CheckpointSchedule::note_sample(const Sample& sample, Time now) {
  for (auto& [name, file] : files_) {
    if (!file.lags || sample.contains(name)) continue;
    file.lags = false;
    file.pause.note_checkpoint(now, quiet_, file_delay_);  // which may have been one of the cluster
  }

  paused_.clear();
  for (const auto& [name, index] : sample) {
    File& file = files_[name];
    file.lags = true;
    if (std::exchange(file.index, index) != index) file.pause.note_commit(now, quiet_);

    const Time due = std::max(file.pause.end(quiet_, file_delay_), file.updated_at + quiet_);
    if (now >= due) paused_.emplace(due, name);
  }

  forget_idle_files(now);
  next_sample_ = now + quiet_ / kSamplesPerQuietTime;
}

void CheckpointSchedule::forget_idle_files(Time now) {
  std::erase_if(files_, [&](const auto& each) {
    const File& file = each.second;
    const Time last_use = std::max(file.pause.last_commit(), file.closed_at);
    return !file.lags && file.due == Time::max() && now >= last_use + longest_delay(quiet_);
  });
}

std::optional<std::string> CheckpointSchedule::begin_requested(Time now) {
  if (now < next_requested()) return std::nullopt;
  return begin_update(requested_.begin()->second, now);
}

std::optional<std::string> CheckpointSchedule::begin_paused(Time now) {
  if (paused_.empty()) return std::nullopt;

  std::string name = std::move(paused_.extract(paused_.begin()).value().second);
  files_[name].pause.note_checkpoint(now, quiet_, file_delay_);
  return begin_update(std::move(name), now);
}

// An update serves the file's request even if that is not due yet.
std::string CheckpointSchedule::begin_update(std::string name, Time now) {
  File& file = files_[name];
  Update update{name, now, file.lacks_content};
  requested_.erase({file.due, name});

  running_ = std::move(update);
  file.due = Time::max();
  file.lacks_content = false;
  file.updated_at = now;

  if (std::exchange(file.is_closed, false)) {
    file.close_updates++;
    file.next_close_update =
        now + backed_off(kShortestInterval, file.close_updates - kPromptCloseUpdates, file_delay_);
  }
  return name;
}

Time CheckpointSchedule::next_requested() const {
  return requested_.empty() ? Time::max() : requested_.begin()->first;
}

Time CheckpointSchedule::next_paused() const {
  return paused_.empty() ? next_sample_ : paused_.begin()->first;
}

}  // namespace dqlite::vfs
