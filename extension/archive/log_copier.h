// Compares the pieces in a store with a node's Raft log, and writes new ones. It keeps no state. The writer's thread.
#pragma once

#include <optional>
#include <string>

#include "extension/archive/listing.h"
#include "extension/archive/log_source.h"
#include "extension/archive/store/object_store.h"

namespace dqlite::extension::archive {

constexpr size_t kPieceBytes = 8 << 20;

// The references must outlive it.
struct LogCopier {
  // Returns the last entry of the newest piece or base that ends in the node's log. With `objection` the content of a
  // piece must equal the log, too; why one was rejected is then stored there.
  Result<std::optional<raft::EntryId>> find_own_end(const Listing& listing, std::string* objection) const;
  // Writes the entries after `previous` up to `end`, which is applied, as far as they fit one piece. kNotFound: the log does
  // not have them any more. Errors of the store never have that code.
  Result<Object> write_piece(raft::EntryId previous, raft::Index end) const;

  LogSource& source;
  const LogFacts& facts;
  ObjectStore& objects;
  const IsCancelled& is_cancelled;

 private:
  Result<bool> is_in_log(raft::EntryId entry) const;
  Status compare(const Object& piece) const;
};

}  // namespace dqlite::extension::archive
