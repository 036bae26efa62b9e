// Looks up a host name on a thread of its own, and answers on the loop.
//
// uv_getaddrinfo is not used here: it starts libuv's pool of threads, and ends the whole process if no thread
// can be created. The thread blocks every signal. Loop thread only.
#pragma once

#include <uv.h>

#include <functional>

#include "codec/base/net/socket_address.h"
#include "codec/base/status.h"

namespace dqlite::raft::net {

// Gets at least one address, or the failure. Called once, and never from inside `resolve`; the loop does not end
// before. If `resolve` itself fails, it is not called.
using Resolved = std::function<void(const Result<base::SocketAddresses>& found)>;
Status resolve(uv_loop_t* loop, const base::Address& address, Resolved resolved);

}  // namespace dqlite::raft::net
