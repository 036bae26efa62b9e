// Committed frames that a connection of a guest has fetched ahead, because it reads one frame after the other. That happens
// after a large transaction, whose frames are not in the shared memory. The connection serializes all calls.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "vfs/pages/page.h"

namespace dqlite::vfs {

class FrameRun {
 public:
  // Returns null if the frame must be fetched. `epoch` changes whenever a sequence may mean another frame.
  [[nodiscard]] const PageImage* find(uint64_t epoch, uint64_t sequence) const {
    return epoch == epoch_ && sequence - first_ < frames_.size() ? &frames_[sequence - first_] : nullptr;
  }

  // Returns how many frames should be fetched after this one. Runs double while the reads continue them, so that random
  // reads fetch nothing ahead. A scan of a table skips its interior pages.
  [[nodiscard]] uint64_t frames_to_follow(uint64_t sequence, uint32_t page_size) const {
    const bool continues = sequence - (first_ + frames_.size()) <= 1;
    return continues ? std::min<uint64_t>(2 * frames_.size(), kMaxBytes / page_size) : 0;
  }

  void assign(uint64_t epoch, uint64_t first, std::vector<PageImage> frames) {
    epoch_ = epoch;
    first_ = first;
    frames_ = std::move(frames);
  }
  void clear() { frames_.clear(); }

 private:
  static constexpr size_t kMaxBytes = 128 << 10;

  uint64_t epoch_ = 0;
  uint64_t first_ = 0;
  std::vector<PageImage> frames_;
};

}  // namespace dqlite::vfs
