// Decides when a node checkpoints one database because its writes have paused, whatever other databases do. A commit
// costs nothing here: the caller samples the files that lag behind the Raft log. Pure: the caller brings the time.
// Used by the checkpoint thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "codec/base/clock.h"

namespace dqlite::vfs {

class QuietFiles {
 public:
  // By name: the log index of the last commit of each database whose file lacks it.
  using Sample = std::map<std::string, uint64_t>;
  // With fewer samples in the quiet time, a file follows later.
  static constexpr int kSamplesPerQuietTime = 4;

  // Makes the databases due whose last commit has been the same for `quiet`. If a file still lags after its
  // checkpoint, it is due again after that time.
  void note(const Sample& sample, Deadline now, Clock::duration quiet) {
    std::erase_if(seen_, [&](const auto& each) { return !sample.contains(each.first); });
    due_.clear();
    for (const auto& [name, index] : sample) {
      Seen& seen = seen_[name];
      if (seen.index != index) seen = {index, now};
      if (now >= seen.since + quiet) due_.emplace(seen.since, name);
    }
    next_sample_ = now + quiet / kSamplesPerQuietTime;
  }

  // Returns the database that has been due longest, if there is one.
  std::optional<std::string> take() {
    if (due_.empty()) return std::nullopt;
    std::string name = std::move(due_.extract(due_.begin()).mapped());
    seen_.erase(name);
    return name;
  }

  [[nodiscard]] Deadline next_sample() const { return next_sample_; }
  // Returns when to call `note` or `take`.
  [[nodiscard]] Deadline next_due() const { return due_.empty() ? next_sample_ : due_.begin()->first; }

 private:
  struct Seen {
    uint64_t index = 0;
    Deadline since{};
  };

  std::map<std::string, Seen> seen_;
  std::multimap<Deadline, std::string> due_;
  Deadline next_sample_{};
};

}  // namespace dqlite::vfs
