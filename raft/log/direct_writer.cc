#include "raft/log/direct_writer.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <string>
#include <utility>

#include "codec/base/reserved_descriptors.h"

namespace dqlite::raft {

void DirectWriter::close() {
  blocks_.reset();
  end_ = 0;
  if (direct_ < 0) return;
  open_files_.remove(direct_);
  ::close(std::exchange(direct_, -1));
}

// Opens the file a second time through its descriptor, since its name may have changed.
bool DirectWriter::open() {
  if (direct_ >= 0) return true;
  if (!is_possible_) return false;
  blocks_.reset(static_cast<uint8_t*>(std::aligned_alloc(kBlockBytes, kMaxBytes)));
  const std::string file = "/proc/self/fd/" + std::to_string(descriptor_);
  if (blocks_)
    direct_ = base::above_standard_streams(::open(file.c_str(), O_WRONLY | O_DIRECT | O_DSYNC | O_CLOEXEC));
  is_possible_ = direct_ >= 0;
  if (is_possible_) open_files_.add(direct_);
  return is_possible_;
}

bool DirectWriter::is_inside(uint64_t end) {
  if (end <= size_) return true;
  struct stat found {};
  if (fstat(descriptor_, &found) == 0) size_ = static_cast<uint64_t>(found.st_size);
  return end <= size_;
}

// Loads the bytes of the first block that are in front of `offset`.
bool DirectWriter::load_first_block(uint64_t block, uint64_t offset) {
  if (end_ == offset) return true;
  const size_t size = offset - block;
  return pread(descriptor_, blocks_.get(), size, static_cast<off_t>(block)) == static_cast<ssize_t>(size);
}

Result<bool> DirectWriter::append(uint64_t offset, ByteView bytes) {
  const uint64_t block = offset / kBlockBytes * kBlockBytes;
  const size_t before = offset - block;
  const size_t used = before + bytes.size();
  const size_t size = (used + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
  const bool is_usable =
      size <= kMaxBytes && is_inside(block + size) && open() && load_first_block(block, offset);
  end_ = 0;
  if (!is_usable) return false;
  std::memcpy(blocks_.get() + before, bytes.data(), bytes.size());
  std::memset(blocks_.get() + used, 0, size - used);
  const ssize_t put = pwrite(direct_, blocks_.get(), size, static_cast<off_t>(block));
  // Without space, all of it is written again through the page cache. That tells a failed write, which may be
  // repeated, from a failed sync, which must not.
  const bool is_full = put < 0 && (errno == ENOSPC || errno == EDQUOT);
  if (put < 0 && !is_full && errno != EINVAL && errno != EINTR)
    return Status(Code::kIo, std::strerror(errno));
  // Some file systems refuse direct writes only here. What was written is written again through the page
  // cache.
  if (put < 0) is_possible_ = is_full || errno == EINTR;
  if (put != static_cast<ssize_t>(size)) return false;
  const size_t last = (used - 1) / kBlockBytes * kBlockBytes;
  if (used % kBlockBytes != 0 && last != 0) std::memcpy(blocks_.get(), blocks_.get() + last, kBlockBytes);
  end_ = offset + bytes.size();
  return true;
}

}  // namespace dqlite::raft
