#include "raft/net/lookup.h"

#include "raft/net/resolver.h"

namespace dqlite::raft::net {

namespace {

std::vector<Address> numeric_addresses(const addrinfo* found, uint16_t port) {
  std::vector<Address> addresses;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    const Address address = numeric_address(*each->ai_addr);
    if (!address.host.empty()) addresses.push_back({address.host, port});
  }
  return addresses;
}

}  // namespace

Status Lookup::begin(uv_loop_t* loop, const Address& name) {
  return resolve(loop, name,
                 [asker = std::weak_ptr<Done>(done_), name](const Status& failure, const addrinfo* found) {
                   const std::shared_ptr<Done> done = asker.lock();
                   if (done == nullptr) return;
                   if (!failure.is_ok()) return (*done)(failure);
                   const std::vector<Address> addresses = numeric_addresses(found, name.port);
                   if (!addresses.empty()) return (*done)(addresses);
                   (*done)(Status(Code::kIo, "cannot resolve '" + name.text() + "': no address found"));
                 });
}

}  // namespace dqlite::raft::net
