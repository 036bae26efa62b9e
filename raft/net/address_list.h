// The machines of a cluster as a user lists them: host:port, host:port, …
//
// The order means nothing, and an address that comes twice counts once, so that the same machines give the
// same list on each of them. Pure functions; any thread may call them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "raft/net/address.h"

namespace dqlite::raft::net {

using Addresses = std::vector<Address>;

// Returns the addresses in ascending order of their text, each completed by `complete_address`. Empty items
// between two commas are skipped. Returns kInvalid if one of them is no address; the message names it.
Result<std::vector<Address>> parse_address_list(std::string_view text);

// Sorts the addresses and removes duplicates.
std::vector<Address> as_list(std::vector<Address> addresses);

// True if the numeric addresses of a name may be those of one machine: one at most for each version of IP.
bool is_one_machine(const std::vector<Address>& addresses);

// Text that `parse_address_list` reads, such as "db1:9001,db2:9001". Equal lists have equal texts.
std::string text(const std::vector<Address>& addresses);

}  // namespace dqlite::raft::net
