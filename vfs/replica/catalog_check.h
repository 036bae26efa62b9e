// Compares this node's catalog with those of the other members: after each start and snapshot, after an entry of an
// unknown database, and while a database is unavailable.
//
// The other member may have lost files, too. So an omission proves nothing, and never removes a database here.
// A database that this node lacks is added, and a copy that has missed entries is quarantined.
#pragma once

#include <cstdint>
#include <set>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::vfs {

class DatabaseDirectory;
class DatabaseSet;
class LogApplier;
class Repairer;
class Replicator;

// Returns the answer to the question for this node's databases (vfs/replica/verification.h). The caller reads
// `applied_index` first, because later entries only make the list newer. Any thread.
Bytes encode_own_catalog(DatabaseDirectory& databases, uint64_t applied_index);

struct CatalogFindings {
  bool is_alone = false;
  bool has_answer = false;  // from a member that has reached the horizon
  // The databases that those members can serve. Each one that is quarantined here has learned its newest entry.
  std::set<uint64_t> offered{};

  [[nodiscard]] bool is_final() const { return is_alone || has_answer; }
};

// `horizon`: this process sees every entry after it. kBusy: this node has not applied that entry yet. Waits for the
// other members, on the repairer's thread.
Result<CatalogFindings> compare_catalogs(DatabaseSet& set, Replicator& replicator, LogApplier& applier,
                                         Repairer& repairer, uint64_t horizon);

}  // namespace dqlite::vfs
