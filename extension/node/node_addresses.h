// What a node is called by others: `advertise=`, `url=` and `http=`, from its URI or its directory.
//
// Called at the start of a node. Blocks as the resolver does.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "extension/node/remembered_parameters.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

struct NodeAddresses {
  std::string advertise;  // as raft::NodeOptions takes it
  bool is_guessed = false;
  std::string url;
  std::string http_port;  // the address of a port for HTTP alone, or empty
  bool http_at_listen = true;
};

// Checks the form of all addresses in a URI.
Status check_addresses(const vfs::OpenParameters& parameters);
// Returns the complete `listen=` of checked parameters, or `otherwise`.
std::string listen_address(const vfs::OpenParameters& parameters, const std::string& otherwise);
// Returns the addresses of a node with checked parameters, and brings `remembered` up to date. `listened`: the
// address at which it listened before, or empty.
Result<NodeAddresses> choose_addresses(const vfs::OpenParameters& parameters, const std::string& listened,
                                       RememberedParameters& remembered);

}  // namespace dqlite::extension
