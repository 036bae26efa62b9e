// Decides whether a large write that has failed on a full disk is attempted again. An attempt that cannot succeed wears
// the disk, and takes the space of the Raft log while it runs.
//
// The needed space is an estimate, which is too high on a file system that compresses. So the first attempt is always
// allowed, and so is a retry that has a better chance than the last attempt. One thread at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "codec/base/status.h"
#include "codec/base/text/megabytes.h"

namespace dqlite::vfs {

struct SpaceEstimate {
  // Unknown free space counts as sufficient.
  SpaceEstimate(uint64_t needed, const Result<uint64_t>& free)
      : needed_bytes(needed), free_bytes(free.is_ok() ? *free : UINT64_MAX) {}

  [[nodiscard]] bool is_short() const { return needed_bytes > free_bytes; }
  // Returns the error for an estimate that `is_short`.
  [[nodiscard]] Status shortage(const std::string& directory, const std::string& operation) const {
    return {Code::kFull,
            formatted("not enough disk space in {}: {} needs {}; free at least {}", directory, operation,
                      base::megabytes_text(needed_bytes), base::megabytes_text(needed_bytes - free_bytes))};
  }

  uint64_t needed_bytes;
  uint64_t free_bytes;
};

class SpaceCheck {
 public:
  // Called when an attempt has failed with kFull, and has freed the space that it took.
  void note_failure(const SpaceEstimate& estimate) { failed_ = estimate; }
  [[nodiscard]] bool has_failed() const { return failed_.has_value(); }

  // True if the attempt may begin. The last failure is then forgotten.
  bool allows(const SpaceEstimate& estimate) {
    if (failed_ && estimate.is_short() && !has_improved(*failed_, estimate)) return false;

    failed_.reset();
    return true;
  }

 private:
  // Small changes do not count, because the free space of a disk in use varies all the time.
  static bool has_improved(const SpaceEstimate& before, const SpaceEstimate& now) {
    const bool needs_less = now.needed_bytes < before.needed_bytes - before.needed_bytes / 4;
    const bool has_more = now.free_bytes - now.free_bytes / 4 > before.free_bytes;
    return needs_less || has_more;
  }

  std::optional<SpaceEstimate> failed_;
};

}  // namespace dqlite::vfs
