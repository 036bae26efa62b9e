// Keeps the databases mapped that a guest has opened last, for programs that open a connection for each request. A new
// mapping costs more than the rest of such a request. The caller serializes all calls.
#pragma once

#include <chrono>
#include <memory>
#include <vector>

#include "codec/base/clock.h"

namespace dqlite::vfs {

class GuestDatabase;

class RecentDatabases {
 public:
  static constexpr size_t kMostDatabases = 8;
  static constexpr std::chrono::seconds kExpiry{5};

  void add(const std::shared_ptr<GuestDatabase>& database, Deadline now);
  // Lets go of the databases that are dropped, too many or expired.
  void trim(Deadline now);
  void clear() { entries_.clear(); }

 private:
  struct Entry {
    std::shared_ptr<GuestDatabase> database;
    Deadline opened_at;
  };

  std::vector<Entry> entries_;  // the oldest first
};

}  // namespace dqlite::vfs
