// The node of a setup, as its unit runs it.
#pragma once

#include "extension/programs/ctl/contact/target.h"
#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// Starts the unit unless it is running, and returns when the node answers, which it does long before it is ready. If the
// node exits instead, the error has its last lines in the journal.
Result<Target> start_node_unit(const Setup& setup);

}  // namespace dqlite::ctl
