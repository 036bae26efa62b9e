// Page images in order, in memory up to a budget and beyond it in a spill file: the frames of a transaction
// that is not published yet, or old pages that a checkpoint keeps for readers. One thread at a time.
#pragma once

#include <string>
#include <vector>

#include "vfs/os/files.h"
#include "vfs/pages/page.h"
#include "vfs/pages/spill_file.h"

namespace dqlite::vfs {

class FrameList {
 public:
  // `directory`: the node's, for the spill file. `memory_bytes`: the budget.
  FrameList(Files& files, std::string directory, size_t memory_bytes)
      : files_(files), directory_(std::move(directory)), memory_bytes_(memory_bytes) {}

  [[nodiscard]] size_t size() const { return frames_.size(); }
  [[nodiscard]] bool empty() const { return frames_.empty(); }
  [[nodiscard]] const PageImage& operator[](size_t position) const { return frames_[position]; }
  [[nodiscard]] const std::vector<PageImage>& frames() const { return frames_; }

  // Returns null if the list has not needed one.
  [[nodiscard]] const std::shared_ptr<SpillFile>& spill_file() const { return file_; }
  // Lets an empty list spill into `file`, which must be empty, instead of creating one.
  void spill_into(std::shared_ptr<SpillFile> file) { file_ = std::move(file); }

  // kFull: there is no disk space for a page beyond the budget; the list and `page` are unchanged.
  Status append(uint32_t page_number, Bytes&& page);
  // Replaces the content of a frame; its page number stays.
  Status replace(size_t position, Bytes page);
  // Keeps the first `size` frames and drops the others.
  void cut(size_t size);
  void clear() { cut(0); }
  // Returns the frames and leaves an empty list.
  std::vector<PageImage> take();

 private:
  Status spill(uint32_t slot, uint32_t page_number, ByteView page);

  Files& files_;
  const std::string directory_;
  const size_t memory_bytes_;
  std::vector<PageImage> frames_;
  size_t in_memory_ = 0;             // bytes of pages
  std::shared_ptr<SpillFile> file_;  // the slot of a frame is its position
};

}  // namespace dqlite::vfs
