#include "vfs/database/copy_wait.h"

#include <algorithm>

namespace dqlite::vfs {

bool CopyWait::continues(const Facts& facts, const TransactionLimits& limits) {
  if (!first_ || first_->file_index != facts.file_index) first_ = facts;

  // The entries that an earlier host has kept for the copy count, or frequent changes of the host would lift the limit.
  const uint64_t kept_bytes = facts.log_bytes - (facts.is_older_than_host ? 0 : first_->log_bytes);
  const bool has_room = kept_bytes < std::min(limits.copy_log_bytes, facts.spare_bytes / 2);
  if (has_room && facts.now < first_->now + limits.copy_timeout) return true;

  ignored_until_ = facts.now;
  return false;
}

}  // namespace dqlite::vfs
