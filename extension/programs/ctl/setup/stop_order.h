// Keeps the units of a setup in step with their node, whatever the operator asks systemd to do with it. Calls block, and need root.
//
// systemd stops a service before its node only if it has both jobs, but `systemctl restart NODE SERVICE` submits them one by one.
// Requires= or PartOf= would prevent that, but would also restart the service at each restart or crash of the node. So the node has
// an *order unit*, which starts after it and stops before it, and which calls this function both times.
#pragma once

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// Before a restart of the node, waits briefly for the jobs of the units, which systemd then runs first.
// Before a stop, also stops the units, so that their last transactions have a node.
// After a start, starts those units again, and renews the processes that cannot reconnect.
Status follow_node(const Setup& setup);

}  // namespace dqlite::ctl
