// The configurations that a log holds. An appended one takes effect at once, and if its entry is truncated
// the one before it counts again [M6] (Ongaro's dissertation, 4.1).
//
// The first element comes from the log's start; the others are the configuration entries after it, in
// ascending order. Part of Core; used by one thread at a time.
#pragma once

#include <utility>
#include <vector>

#include "raft/core/configuration.h"

namespace dqlite::raft {

class ConfigurationHistory {
 public:
  ConfigurationHistory(const LogStart& start, const std::vector<std::pair<Index, Configuration>>& in_log);

  [[nodiscard]] const Configuration& newest() const { return history_.back().second; }
  [[nodiscard]] Index newest_index() const { return history_.back().first; }
  // Returns the last configuration at or below `index`, which must not be below the log's start.
  [[nodiscard]] const std::pair<Index, Configuration>& at(Index index) const;

  void append(Index index, Configuration configuration);
  // Returns true if the newest configuration changed.
  bool truncate_from(Index from);
  void compact_to(Index start);
  void reset(const LogStart& start);
  [[nodiscard]] bool is_ascending() const;

 private:
  std::vector<std::pair<Index, Configuration>> history_;  // never empty
};

}  // namespace dqlite::raft
