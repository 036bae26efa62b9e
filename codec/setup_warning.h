// What a node knows of `dqlite-ctl setup`. Pure.
#pragma once

namespace dqlite::codec {

// Follows the directory of the node. If a unit has changed since its setup, this file has a warning, which the node shows as its own.
inline constexpr const char* kSetupWarningFile = "/dqlite-node/setup-warning";

}  // namespace dqlite::codec
