// Keeps a node without a key off the network, unless its operator has chosen `tls=off`.
//
// A node is on the network if its own, its advertised or a peer's address is not a loopback address. A proxy may lead to a node
// that listens on loopback, and that node would not know the proxy's clients.
//
// The functions change no file. Any thread; they block on the disk and on the resolver.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "extension/node/start/start_inspection.h"

namespace dqlite::extension {

// Returns a refusal with the step that allows the start. The addresses in `parameters` must have passed `check_addresses`.
Status check_keyless_start(const StartInspection& inspection, const vfs::OpenParameters& parameters);

// The same for a join of a running node that is confined to loopback. `join` is a valid list of addresses.
Status check_keyless_join(const std::string& join, Deadline deadline);

}  // namespace dqlite::extension
