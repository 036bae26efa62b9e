// Chooses the line "failover:" of `status` and `setup` from the members' answers. Pure.
#pragma once

#include <string>

#include "extension/programs/ctl/contact/health_report.h"

namespace dqlite::ctl {

// Returns "yes", "no: " and the cause, or an empty text if no member has answered. `locks` has the rows of dqlite_single.
std::string failover_answer(const HealthReport& health, const Table& locks);

}  // namespace dqlite::ctl
