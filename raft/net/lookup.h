// Looks up all addresses of a name: the name of a service may stand for every machine of a cluster.
//
// `done` is called on the loop thread, never from inside `begin`, and not at all once the Lookup is destroyed. Loop
// thread only.
#pragma once

#include <uv.h>

#include <functional>
#include <memory>
#include <vector>

#include "codec/base/net/address.h"

namespace dqlite::raft::net {

class Lookup {
 public:
  using Done = std::function<void(const Result<std::vector<base::Address>>&)>;

  explicit Lookup(Done done) : done_(std::make_shared<Done>(std::move(done))) {}

  // A failure to begin, for want of a thread: `done` is not called then.
  Status begin(uv_loop_t* loop, const base::Address& name);

 private:
  std::shared_ptr<Done> done_;
};

}  // namespace dqlite::raft::net
