// The columns of the table dqlite_single, for the library and for dqlite-ctl. A later version may only append to them.
#pragma once

namespace dqlite::extension {

inline constexpr const char* kLockColumns[] = {
    "name",    "holder",     "address", "is_self",         "since",   "epoch",           "takeover_ms",
    "waiting", "waiting_on", "state",   "forward_problem", "service", "service_problem", "failed_runs"};

}  // namespace dqlite::extension
