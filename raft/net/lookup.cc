#include "raft/net/lookup.h"

#include "codec/base/net/socket_address.h"
#include "raft/net/resolver.h"

namespace dqlite::raft::net {

Status Lookup::begin(uv_loop_t* loop, const base::Address& name) {
  return resolve(loop, name,
                 [asker = std::weak_ptr<Done>(done_)](const Result<base::SocketAddresses>& found) {
                   const std::shared_ptr<Done> done = asker.lock();
                   if (done == nullptr) return;
                   if (!found) return (*done)(found.status());

                   base::Addresses addresses;
                   for (const base::SocketAddress& each : *found) addresses.push_back(each.numeric());
                   (*done)(addresses);
                 });
}

}  // namespace dqlite::raft::net
