// How far a member has come that copies the cluster's data, from a snapshot or from the Raft log.
#pragma once

#include <cstdint>
#include <string>

namespace dqlite::raft::net {

struct CopyProgress {
  bool is_copying = false;
  uint64_t done_bytes = 0;   // includes pages that the member had before
  uint64_t total_bytes = 0;  // 0 if unknown
  std::string obstacle{};    // why the copy does not advance, or empty
  static void fields(auto& m, auto& each) { each(m.is_copying, m.done_bytes, m.total_bytes, m.obstacle); }
};

}  // namespace dqlite::raft::net
