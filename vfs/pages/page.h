// An immutable image of one page in canonical form (codec/page.h), shared by all who read it. Its content is
// in memory, or in a spill file from which every `read` fetches it again.
//
// Any thread. `read` and `load` may go to the disk: call them without the mutexes that readers wait for.
#pragma once

#include <memory>
#include <span>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::vfs {

class SpillFile;

using SharedPage = SharedBytes;  // exactly one page long

// Kept small, since a large transaction has many of them.
class PageImage {
 public:
  PageImage() = default;
  PageImage(uint32_t page_number, SharedPage bytes) : number(page_number), content_(std::move(bytes)) {}
  PageImage(uint32_t page_number, std::shared_ptr<const SpillFile> file, uint32_t slot)
      : number(page_number), slot_(slot), content_(std::move(file)) {}

  uint32_t number = 0;  // from 1; 0: no page

  // The content if it is in memory. Null for a page of zeros, and for one in a spill file.
  [[nodiscard]] SharedPage bytes() const {
    return is_spilled() ? nullptr : std::static_pointer_cast<const Bytes>(content_);
  }
  [[nodiscard]] bool is_zeros() const { return content_ == nullptr; }
  [[nodiscard]] bool is_spilled() const { return slot_ != kNoSlot; }
  [[nodiscard]] uint32_t slot() const { return slot_; }  // in the spill file
  [[nodiscard]] size_t size() const;                     // 0 for zeros
  // codec::page_hash of the content that was stored; 0 for zeros.
  [[nodiscard]] uint64_t hash() const;
  // Copies the page to `out`, which is one page long. kCorrupt if the spill file does not return what was
  // written.
  [[nodiscard]] Status read(std::span<uint8_t> out) const;
  // The content in memory, read from the spill file if need be. Null for zeros.
  [[nodiscard]] Result<SharedPage> load() const;

 private:
  static constexpr uint32_t kNoSlot = UINT32_MAX;

  [[nodiscard]] const Bytes& in_memory() const { return *static_cast<const Bytes*>(content_.get()); }
  [[nodiscard]] const SpillFile& file() const { return *static_cast<const SpillFile*>(content_.get()); }

  uint32_t slot_ = kNoSlot;
  std::shared_ptr<const void> content_;  // Bytes; a SpillFile if there is a slot
};

}  // namespace dqlite::vfs
