// Finds out what listens at an address, to explain why a request has failed. Blocks the calling thread.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"

namespace dqlite::extension {

// dqlite-ctl receives these numbers from the library.
enum class PortOwner : uint8_t {
  kInvalid,  // the address is malformed, or there is no such host
  kNobody,   // the connection was refused, or the host cannot be reached
  kSilent,   // nothing has answered by the deadline
  kHttp,
  kOther,  // a node, or another program that has answered or has closed the connection
};

// Sends one request that changes nothing.
PortOwner probe_port(const std::string& address, Deadline deadline, const Cancel& is_cancelled);

}  // namespace dqlite::extension
