// Looks up a host name on a thread of its own, and answers on the loop.
//
// uv_getaddrinfo is not used here: it starts libuv's pool of threads, and ends the whole process if no thread
// can be created. The thread blocks every signal. Loop thread only.
#pragma once

#include <netdb.h>
#include <uv.h>

#include <functional>

#include "codec/base/status.h"
#include "raft/net/address.h"

namespace dqlite::raft::net {

// Gets the result of a lookup. `found` is null if `failure` says why, and is freed after the call. Called
// once, and never from inside `resolve`; the loop does not end before. If `resolve` itself fails, it is not
// called.
using Resolved = std::function<void(const Status& failure, const addrinfo* found)>;
Status resolve(uv_loop_t* loop, const Address& address, Resolved resolved);

}  // namespace dqlite::raft::net
