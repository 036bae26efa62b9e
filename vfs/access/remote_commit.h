// Sends a transaction to the process that has leased its write locks to this one, until the outcome is known or the
// time is over. The rules are in lease_protocol.h. Called on the thread of the COMMIT.
#pragma once

#include <span>

#include "vfs/access/lease_client.h"

namespace dqlite::vfs {

// Implements NodeAccess::commit. The marks in `after` have the server's frame numbers.
Status commit_remotely(LeaseClient& client, std::span<CommitPart> parts, const CommitTerms& terms);

}  // namespace dqlite::vfs
