// What the other side of a connection may do.
#pragma once

#include <cstdint>

namespace dqlite::raft::tls {

enum class Rights : uint8_t {
  kNode,    // everything. Whoever is let in without TLS has these rights, too
  kClient,  // may use the databases
  kReader,  // may read them
};

}  // namespace dqlite::raft::tls
