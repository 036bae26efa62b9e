// Decides which objects of a cluster are deleted. A pure function of names.
//
// The node's own branch, and each branch with an object younger than `keep`, retains its newest base that is older than
// that, and all that follows. The two newest bases and all young objects are retained, too. Because a clock may jump, at
// most two bases are deleted at a time.
#pragma once

#include <vector>

#include "extension/archive/listing.h"

namespace dqlite::extension::archive {

// Objects up to the time `oldest_kept` are old. Returns the objects in the order in which they must be deleted: heads
// first, so that no base is listed that cannot be restored.
Result<std::vector<Object>> expired_objects(const Listing& listing, raft::EntryId own_tip,
                                            UtcTime oldest_kept);

}  // namespace dqlite::extension::archive
