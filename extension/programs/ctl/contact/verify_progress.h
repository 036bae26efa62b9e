// Returns how much the node, or with --node the leader, has read for `verify`. Called on the thread of a Progress.
#pragma once

#include <cstdlib>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/text/megabytes.h"
#include "extension/programs/ctl/contact/target.h"

namespace dqlite::ctl {

class VerifyProgress {
 public:
  explicit VerifyProgress(const Target& target) : target_(target) {}

  // Returns an empty text until the node has reported its progress.
  std::string operator()() {
    constexpr std::chrono::seconds kInterval{1};
    if (Clock::now() < next_check_) return text_;

    const Result<Table> rows = target_.query_aside(
        "SELECT value FROM dqlite_status WHERE name IN ('verification_read', 'verification_size') "
        "AND value IS NOT NULL ORDER BY name");
    next_check_ = Clock::now() + kInterval;
    if (!rows.is_ok() || rows->rows.size() != 2) return text_;

    const uint64_t done = std::strtoull(rows->at(0, "value").text.c_str(), nullptr, 10);
    const uint64_t total = std::strtoull(rows->at(1, "value").text.c_str(), nullptr, 10);
    text_ = std::to_string(done / base::kBytesPerMb) + " of " + base::megabytes_text(total);
    if (done >= total) text_ = base::megabytes_text(total) + " read, waiting for the other members";
    return text_;
  }

 private:
  const Target& target_;
  Deadline next_check_{};
  std::string text_;
};

}  // namespace dqlite::ctl
