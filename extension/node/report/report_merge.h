// Merges the members' own views into one report. No step needs a leader or a majority. Pure, except for what `ask` does.
#pragma once

#include <functional>

#include "codec/base/status.h"
#include "extension/node/report/cluster_report.h"

namespace dqlite::extension {

// Returns the member's own view, which has no members if it runs but does not serve the request.
using AskMember = std::function<Result<ClusterReport>(const MemberReport& member)>;

// Completes this node's own view. Asks each other member once, including those that only another member's view lists.
void merge_members(ClusterReport& report, const AskMember& ask);

}  // namespace dqlite::extension
