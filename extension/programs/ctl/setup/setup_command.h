// The two directions of `dqlite-ctl setup`. Plans and progress go to standard error, and only the token to standard output.
#pragma once

#include "extension/programs/ctl/setup/record/setup_options.h"

namespace dqlite::ctl {

// setup_command.cc
Status set_up_service(const SetupRequest& request);
// `--compare`, with which each start of a service begins: warns in the journal and through the node if a unit has changed.
Status compare_setup(const SetupRequest& request);
// `--follow-node`, with which each start of a node ends and each stop begins; see stop_order.h.
Status follow_setup_node(const SetupRequest& request);
// undo_command.cc
Status undo_setup(const SetupRequest& request);

}  // namespace dqlite::ctl
