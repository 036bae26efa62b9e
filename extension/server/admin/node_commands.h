// What the admin commands that change the members share with other requests.
#pragma once

#include "extension/server/admin/admin_command.h"
#include "raft/node.h"

namespace dqlite::extension {

// Sets the ID or the address in `change`. Fails, and names `function`, if `member` is neither.
Status name_member(const admin::Member& member, const char* function, raft::MemberChange& change);

// Hands leadership over when no transaction is under way, or after a fifth of `timeout_ms` all the same: the
// writer may be the caller itself.
Result<raft::MemberAnswer> transfer_between_transactions(LocalNode& node, const raft::MemberChange& change,
                                                         int timeout_ms, Deadline deadline);

}  // namespace dqlite::extension
