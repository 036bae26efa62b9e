// Invariants of one member that the core does not check itself, because a faulty peer can break them. The simulations have no such peer.
#pragma once

#include "raft/core/core.h"

namespace dqlite::raft {

// Returns the first invariant that is broken, or null.
inline const char* broken_invariant(const Core& core) {
  if (core.last().term > core.term()) return "the last entry is of a future term";
  if (core.durable_term() > core.term()) return "the stored term is a future one";

  const Index configuration = core.committed_configuration_index();
  if (configuration > core.last().index) return "a configuration is beyond the end of the log";

  const bool has_configuration = configuration > 0 || !core.is_configuration_committed();
  if (has_configuration && core.configuration().voter_count() == 0) return "no voter is left";
  return nullptr;
}

}  // namespace dqlite::raft
