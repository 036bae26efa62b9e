#include "vfs/file/copy_guard.h"

#include <utility>

#include "codec/base/io/copy_locks.h"

namespace dqlite::vfs {
namespace {

uint64_t copy_byte_of(Deadline time) {
  if (time == Deadline::max()) return kEndOfCopyBytes;
  return copy_byte_at(duration_cast<std::chrono::microseconds>(time.time_since_epoch()).count());
}

}  // namespace

CopyGuard::CopyGuard(std::shared_ptr<DataFile> file) : file_(std::move(file)) {
  if (file_ != nullptr) (void)file_->lock(kCheckpointByte, 1, LockKind::kWrite);
}

CopyGuard::~CopyGuard() {
  if (file_ != nullptr) (void)file_->lock(kCheckpointByte, 1, LockKind::kNone);
}

// The lock is released at once, so that a program can queue for the next turn while the checkpoint runs.
bool CopyGuard::has_copy(Deadline from, Deadline until) const {
  const uint64_t first = copy_byte_of(from);
  const uint64_t end = copy_byte_of(until);
  if (file_ == nullptr || first >= end) return false;

  const Status locked = file_->lock(first, end - first, LockKind::kWrite);
  if (locked.is_ok()) (void)file_->lock(first, end - first, LockKind::kNone);
  return locked.code() == Code::kBusy;
}

}  // namespace dqlite::vfs
