// Messages between new nodes that were given the same list of machines and found a cluster together
// (raft/bootstrap/founding.h). Their frames exist since protocol version 2, and never go to an older node. Pure
// functions; any thread may call them.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::raft::net {

enum class FoundingWish : uint8_t {
  kLook = 1,     // asks who the node is; changes nothing
  kPromise = 2,  // asks it to promise that it founds no cluster and follows the sender
  kForce = 3,    // as kPromise, after a user's decision to go on without the machines that do not answer
};

// A question to another new node. Body: u8 wish, u64 instance, text address, text list.
struct FoundingRequest {
  FoundingWish wish = FoundingWish::kLook;
  uint64_t instance = 0;
  std::string address;  // the sender's
  std::string list;     // the sender's machines, as net::text writes them
};

enum class FoundingCode : uint8_t {
  kNew = 1,        // in no cluster, and bound by no promise
  kPromised = 2,   // has promised to follow the sender
  kBound = 3,      // has promised to follow the node at `address`
  kRival = 4,      // asks for promises itself, and comes first
  kOtherList = 5,  // was given another `list`, or none
  kFounding = 6,   // is becoming a member at this moment
};

// The answer to a FoundingRequest. Body: u8 code, u8 flags (1: asks for promises, 2: was told to found a
// cluster), text address, text list.
struct FoundingReply {
  FoundingCode code = FoundingCode::kNew;
  bool seeks = false;
  bool is_forced = false;
  std::string address;
  std::string list;
};

Bytes encode(const FoundingRequest& request);
Bytes encode(const FoundingReply& reply);
Result<FoundingRequest> decode_founding_request(ByteView body);
Result<FoundingReply> decode_founding_reply(ByteView body);

}  // namespace dqlite::raft::net
