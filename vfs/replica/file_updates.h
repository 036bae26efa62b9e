// Decides when a node checkpoints one database on its own, without a Raft log entry, because programs look at the
// file: they test its size to decide whether to create their tables, and copy it after they have closed it. Pure: the
// caller brings the time. Used by the checkpointer, under its mutex.
//
// - The first commit of a database is due at once.
// - The close of the last connection that wrote is due at once, but only once per interval and database. Otherwise a
//   program with a connection for each request would pay for a checkpoint each time. A further close is served when
//   the interval ends, and nobody waits for that.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "codec/base/clock.h"

namespace dqlite::vfs {

enum class FileUpdate : uint8_t { kFirstContent, kLastClose };

class FileUpdates {
 public:
  // Returns when the update is due. Requests for one database that are not served yet share an update.
  Deadline request(const std::string& name, FileUpdate cause, Deadline now, Clock::duration interval) {
    Entry& entry = entries_[name];
    if (cause == FileUpdate::kFirstContent) {
      if (!entry.first) entry.first = plan(name, now);
      return *entry.first;
    }
    if (!entry.close) {
      const Deadline due = std::max(now, entry.next_close);
      plan(name, due + interval);  // to forget the entry
      entry.close = plan(name, due);
      entry.next_close = due + interval;
    }
    return *entry.close;
  }

  // True if the update of `name` that was due at `due` has not ended.
  [[nodiscard]] bool is_pending(const std::string& name, Deadline due) const {
    const auto found = entries_.find(name);
    if (found == entries_.end()) return false;
    const Entry& entry = found->second;
    return entry.first == due || entry.close == due || (running_ == name && due <= running_since_);
  }

  // Returns when to call `begin`.
  [[nodiscard]] Deadline next_due() const {
    return visits_.empty() ? Deadline::max() : visits_.begin()->first;
  }

  // Returns the database whose update has been due longest, if there is one. The caller then calls `end`.
  std::optional<std::string> begin(Deadline now) {
    while (next_due() <= now) {
      const auto found = entries_.find(visits_.begin()->second);
      if (found != entries_.end() && is_due(found->second, now)) {
        running_ = found->first;  // the visit stays, so that the entry is forgotten afterward
        running_since_ = now;
        Entry& entry = found->second;
        if (entry.close <= now) entry.close.reset();
        is_first_running_ = entry.first.has_value();
        return running_;
      }
      if (found != entries_.end() && found->second.next_close <= now) entries_.erase(found);
      visits_.erase(visits_.begin());
    }
    return std::nullopt;
  }

  void end() {
    if (std::exchange(is_first_running_, false)) entries_.at(running_).first.reset();
    running_.clear();
  }

 private:
  struct Entry {
    std::optional<Deadline> first;  // when the update is due; set until it has ended
    std::optional<Deadline> close;  // when the update is due; set until it has begun
    Deadline next_close{};
  };

  static bool is_due(const Entry& entry, Deadline now) {
    return entry.first || (entry.close && *entry.close <= now);
  }
  Deadline plan(const std::string& name, Deadline at) { return visits_.emplace(at, name)->first; }

  std::map<std::string, Entry> entries_;
  std::multimap<Deadline, std::string> visits_;  // when to serve or forget an entry
  std::string running_;
  Deadline running_since_;
  bool is_first_running_ = false;
};

}  // namespace dqlite::vfs
