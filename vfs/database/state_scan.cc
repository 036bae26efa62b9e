#include "vfs/database/state_scan.h"

#include <algorithm>
#include <new>

#include "codec/checksum.h"
#include "vfs/file/file_lock.h"

namespace dqlite::vfs {
namespace {

constexpr uint32_t kPagesBetweenPauses = 64;

}  // namespace

Status StateScan::begin() {
  DQLITE_TRY(database_.availability());
  // Registers as a keeper first, and takes the state second. A checkpoint that has asked the keepers before
  // moves only pages to the file which the state has as frames.
  if (!database_.versions().add_keeper(*this)) {
    return {Code::kBusy, "the copy of " + database_.name() + " is being replaced by a newer one; try again"};
  }
  is_keeper_ = true;
  MutexLock lock(mutex_);
  DatabaseView view = database_.committed_changes(changes_);
  mark_ = view.mark;
  id_ = view.database;
  page_size_ = view.page_size;
  taken_.resize(size_t{mark_.page_count} + 1);
  for (const PageImage& image : changes_) taken_[image.number] = true;
  lock_page_ = page_size_ == 0 ? 0 : lock_byte_page(page_size_);
  if (lock_page_ != 0 && lock_page_ <= mark_.page_count) taken_[lock_page_] = true;
  begun_ = true;
  return Status::ok();
}

Status StateScan::run(const std::function<Status()>& pause) {
  Status status = visit_changes(pause);
  if (status) status = visit_file(pause);
  end();
  // Pages that the last checkpoint handed over may be left.
  return status ? visit_queued(pause) : status;
}

Status StateScan::visit_changes(const std::function<Status()>& pause) {
  Bytes page(page_size_);
  for (PageImage& image : changes_) {
    if (image.number == lock_page_) continue;
    DQLITE_TRY(maybe_pause(pause));
    // A frame that cannot be read ends the scan: another member could not give it back, as it could a page.
    DQLITE_TRY(image.read(page));
    DQLITE_TRY(visit(image.number, page, Status::ok()));
    image = {};
    DQLITE_TRY(visit_queued(pause));
  }
  changes_.clear();
  return Status::ok();
}

Status StateScan::visit_file(const std::function<Status()>& pause) {
  DatabaseFile& file = database_.versions().file();
  Bytes page(page_size_);
  for (uint64_t i = 1; i <= mark_.page_count; i++) {
    const auto number = static_cast<uint32_t>(i);
    DQLITE_TRY(visit_queued(pause));
    if (!needs(number)) continue;
    DQLITE_TRY(maybe_pause(pause));
    std::fill(page.begin(), page.end(), uint8_t{0});
    const Status fault = file.read(number, page);
    // A page is handed over before it is overwritten, so one that nobody took meanwhile was read untouched.
    if (!take(number)) continue;
    DQLITE_TRY(visit(number, page, fault));
  }
  return Status::ok();
}

// Returns the failure of the scan as well, if another thread ended it.
Status StateScan::visit_queued(const std::function<Status()>& pause) {
  while (true) {
    QueuedPage next;
    {
      MutexLock lock(mutex_);
      if (!failure_ || queue_.empty()) return failure_;
      next = std::move(queue_.front());
      queue_.pop_front();
    }
    DQLITE_TRY(maybe_pause(pause));
    DQLITE_TRY(visit(next.number, next.page, next.fault));
  }
}

Status StateScan::maybe_pause(const std::function<Status()>& pause) {
  return visited_ % kPagesBetweenPauses == 0 ? pause() : Status::ok();
}

Status StateScan::visit(uint32_t page_number, ByteView page, const Status& fault) {
  visited_++;
  checksum_ ^= codec::page_hash(page_number, page);
  return visit_(page_number, page, fault);
}

bool StateScan::needs(uint32_t page_number) {
  MutexLock lock(mutex_);
  return begun_ && failure_ && page_number < taken_.size() && !taken_[page_number];
}

bool StateScan::take(uint32_t page_number) {
  MutexLock lock(mutex_);
  if (!failure_ || taken_[page_number]) return false;
  taken_[page_number] = true;
  return true;
}

// Runs on the checkpoint thread, which must neither wait for a visit nor fail for lack of memory.
void StateScan::keep(uint32_t page_number, ByteView page, const Status& fault) {
  MutexLock lock(mutex_);
  if (!failure_ || taken_[page_number]) return;
  try {
    if ((queue_.size() + 1) * page.size() > kQueueLimit) {
      failure_ = {Code::kBusy,
                  "checkpoints of " + database_.name() +
                      " overwrote its pages faster than the old versions could be saved; try again"};
      return queue_.clear();
    }
    queue_.push_back({page_number, Bytes(page.begin(), page.end()), fault});
    taken_[page_number] = true;
  } catch (const std::bad_alloc&) {
    failure_ = Status(Code::kFull, "out of memory");  // needs no allocation itself
    queue_.clear();
  }
}

void StateScan::lose() {
  MutexLock lock(mutex_);
  failure_ = {Code::kBusy, "the copy of " + database_.name() +
                               " was replaced by a newer one while it was being read; try again"};
}

void StateScan::end() {
  if (is_keeper_) database_.versions().remove_keeper(*this);
  is_keeper_ = false;
}

}  // namespace dqlite::vfs
