// The host's side of extension/sharing/resignation.h: announces why it should not run the node, and resigns
// when a guest has volunteered.
//
// The node's reader thread calls `check` about once a second.
#pragma once

#include <atomic>
#include <optional>

#include "extension/sharing/generation_file.h"

namespace dqlite::extension {

class LocalNode;

class HostReview {
 public:
  void check(LocalNode& node) noexcept;
  // Withdraws the announcement. Called when the node's threads have ended.
  void end() { announcement_.reset(); }

 private:
  void resign(LocalNode& node, ResignationCause cause);

  std::optional<Presence> announcement_;
  std::atomic<bool> is_resigning_{false};
};

}  // namespace dqlite::extension
