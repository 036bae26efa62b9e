#include "vfs/file/file_lock.h"

#include <algorithm>
#include <thread>

#include "codec/base/clock.h"

namespace dqlite::vfs {
namespace {

constexpr auto kFirstPause = std::chrono::microseconds(200);
constexpr auto kLongestPause = std::chrono::microseconds(4000);

}  // namespace

FileLock::~FileLock() {
  // The file may have other owners. A failure can be reported to nobody.
  (void)file_->lock(kPendingByte, kGuestByte - kPendingByte, LockKind::kNone);
}

Status FileLock::take_reserved(Deadline deadline) {
  Status taken = take(kReservedByte, 1, deadline);
  if (taken.code() != Code::kBusy) return taken;
  return {Code::kBusy,
          taken.message() +
              ", which is about to write to it; finish that transaction or stop that program first"};
}

Status FileLock::take_exclusive(Deadline deadline) {
  DQLITE_TRY(take(kPendingByte, 1, deadline));
  Status shared = take(kSharedFirst, kGuestByte - kSharedFirst, deadline);
  if (shared) return shared;
  DQLITE_TRY(file_->lock(kPendingByte, 1, LockKind::kNone));
  if (shared.code() != Code::kBusy) return shared;
  return {Code::kBusy,
          shared.message() + ", which is still reading it; the checkpoint waits until the read finishes"};
}

Status FileLock::back_to_reserved() {
  DQLITE_TRY(file_->lock(kSharedFirst, kGuestByte - kSharedFirst, LockKind::kNone));
  return file_->lock(kPendingByte, 1, LockKind::kNone);
}

Status FileLock::take(uint64_t offset, uint64_t length, Deadline deadline) {
  auto pause = kFirstPause;
  for (;;) {
    Status status = file_->lock(offset, length, LockKind::kWrite);
    if (status.code() != Code::kBusy) return status;
    auto now = Clock::now();
    if (now >= deadline) return status;
    std::this_thread::sleep_for(std::min<Clock::duration>(pause, deadline - now));
    pause = std::min(pause * 2, kLongestPause);
  }
}

}  // namespace dqlite::vfs
