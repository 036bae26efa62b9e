// Tells the holder whether all waiting launchers can read a store that has pages. A node may be newer than its launcher, so the
// feature level does not show that. Launchers from 0.27 on register in a table of the store, which the holder creates and empties at its
// start. So a waiter never changes the schema, whose version the marker of a clean stop records. One thread.
#pragma once

#include <vector>

#include "codec/cluster_lock.h"
#include "extension/programs/files/store/sql_database.h"

namespace dqlite::launcher::files {

class PageReaders {
 public:
  explicit PageReaders(SqlDatabase& store) : store_(store) {}

  // Called by the holder, on an existing store.
  Status reset();
  // Does nothing if no holder has created the table yet.
  Status add(uint64_t member);
  // Returns kRefused, with the remedy, if one of the launchers has not registered.
  Status check(const std::vector<codec::LockView::Waiter>& waiters);

 private:
  // True if the store has had pages, after which no older launcher can use it.
  Result<bool> has_pages();
  Result<bool> contains(uint64_t member);

  SqlDatabase& store_;
};

}  // namespace dqlite::launcher::files
