// The page for people: who leads, who is how far, what is wrong, and the commits of the last minutes.
//
// It needs no script and no other file. Whatever is not a literal of this code is escaped.
#pragma once

#include "extension/http/endpoints.h"

namespace dqlite::extension::http {

Response page(LocalNode& node, const raft::NodeStatus& status, const Health& health);

}  // namespace dqlite::extension::http
