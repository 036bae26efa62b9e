// What a node knows of its cluster's relation to the other clusters in the archive. The node stores the origin
// permanently, and a duty until it is done.
#pragma once

#include <optional>

#include "extension/archive/format.h"

namespace dqlite::extension::archive {

struct Descent {
  // What the cluster still has to do about the other ends. The values are stored.
  enum class Duty : uint8_t {
    kNone,
    kAbandon,      // a person has chosen its first state
    kClose,        // it replaces what the archive has, as after restore=none or a forced recovery
    kCloseFormer,  // its directory was copied or moved, so it replaces the ends of `former` up to that entry
  };

  std::optional<Object> origin{};  // set if it has started from this archive
  Duty duty = Duty::kNone;
  UtcTime time{};                    // at which it got the duty
  Position former{};                 // the node's cluster before that, and for kCloseFormer its last entry
  bool has_expired_objects = false;  // true if its start has not deleted all of them
};

}  // namespace dqlite::extension::archive
