#include "vfs/database/pending_databases.h"

#include <utility>

namespace dqlite::vfs {

PendingDatabases::Entry::Entry(std::shared_ptr<PendingDatabases> all, std::weak_ptr<Database> database)
    : all_(std::move(all)), unlisted_{std::move(database)}, node_(unlisted_.begin()) {
  all_->database_count_++;
}

PendingDatabases::Entry::~Entry() {
  update(false, 0, 0);
  all_->database_count_--;
}

void PendingDatabases::Entry::update(bool is_pending, uint64_t frames, uint64_t bytes) {
  // A decrease wraps around, and so does the sum.
  if (frames != frames_) all_->frames_ += frames - std::exchange(frames_, frames);
  if (bytes != bytes_) all_->bytes_ += bytes - std::exchange(bytes_, bytes);
  if (is_pending == unlisted_.empty()) return;
  const MutexLock lock(all_->mutex_);
  if (is_pending) {
    all_->pending_.splice(all_->pending_.end(), unlisted_);
  } else {
    unlisted_.splice(unlisted_.end(), all_->pending_, node_);
  }
}

std::vector<std::shared_ptr<Database>> PendingDatabases::list() {
  std::vector<std::shared_ptr<Database>> databases;
  const MutexLock lock(mutex_);
  databases.reserve(pending_.size());  // first, because no database may be destroyed under the mutex
  for (const std::weak_ptr<Database>& listed : pending_) {
    if (std::shared_ptr<Database> database = listed.lock()) databases.push_back(std::move(database));
  }
  return databases;
}

}  // namespace dqlite::vfs
