// Tracks the adoption or import with which a node gets its first databases. The node is not ready meanwhile, because it would
// answer that it has none. Later adoptions do not count, because the node serves its other databases during those.
//
// Only work that has been requested counts. A plain file that nobody has opened does not, because its program may open it only
// for a request, which a load balancer sends only to a ready node. Any thread; nothing here waits.
#pragma once

#include <algorithm>
#include <atomic>

#include "codec/base/clock.h"
#include "vfs/replica/database_directory.h"

namespace dqlite::extension {

class FirstAdoption {
 public:
  // One call that checks, adopts or imports files. It has no effect if the node has a database already.
  class Step {
   public:
    explicit Step(FirstAdoption& adoption) : adoption_(adoption), is_first_(!adoption.has_database()) {
      if (is_first_) adoption_.running_steps_++;
    }
    ~Step() {
      if (!is_first_) return;

      adoption_.expected_until_ = has_successor_ ? Clock::now() + kLongestGap : Deadline::min();
      adoption_.running_steps_--;
    }
    Step(const Step&) = delete;
    Step& operator=(const Step&) = delete;

    // Declares that the caller will continue with another step.
    void expect_successor() { has_successor_ = true; }

   private:
    FirstAdoption& adoption_;
    const bool is_first_;
    bool has_successor_ = false;
  };

  // `databases` must outlive this object.
  explicit FirstAdoption(vfs::DatabaseDirectory& databases) : databases_(databases) {}

  // Called at the start of the node if its first step follows, because other processes may ask before that step.
  void expect_step() { expected_until_ = Clock::now() + kLongestGap; }

  [[nodiscard]] bool is_pending() {
    return running_steps_ > 0 || (Clock::now() < expected_until_.load() && !has_database());
  }

 private:
  // An expected step may never come, because its caller has exited. This timeout only ends the wait for that step.
  static constexpr std::chrono::seconds kLongestGap{5};

  // True if a database has ever had pages since the start.
  bool has_database() {
    if (has_database_) return true;

    const auto has_pages = [](const vfs::SharedDatabase& each) {
      return each->committed().mark.page_count != 0;
    };
    if (std::ranges::any_of(databases_.all(), has_pages)) has_database_ = true;
    return has_database_;
  }

  vfs::DatabaseDirectory& databases_;
  std::atomic<bool> has_database_{false};
  std::atomic<int> running_steps_{0};
  std::atomic<Deadline> expected_until_{Deadline::min()};
};

}  // namespace dqlite::extension
