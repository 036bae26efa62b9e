// Finds out, while a launcher waits, what would keep its program from working on this machine. The node adds what it knows of the
// files. Runs on the supervisor's only thread.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"
#include "extension/programs/run/single/single_options.h"

namespace dqlite::launcher {

class SuccessorCheck {
 public:
  // `options` must outlive this object.
  explicit SuccessorCheck(const SingleOptions& options) : options_(options) {}

  // Called with each confirmed answer to a waiter. Repeats the checks every few seconds.
  void follow(const codec::LockAnswer& answer, Deadline now);
  // Called just before the program starts. A port that is taken then belongs to another service, which the waiters may have too.
  void note_start() { obstacle_ = taken_port(); }
  // Returns an empty text if nothing is known that would stop the program.
  [[nodiscard]] const std::string& obstacle() const { return obstacle_; }

 private:
  [[nodiscard]] std::string taken_port() const;

  const SingleOptions& options_;
  Deadline check_at_{};
  std::string port_obstacle_;
  std::string obstacle_;
};

}  // namespace dqlite::launcher
