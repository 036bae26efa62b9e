// Tells the user of `--single` who runs the program, and why this launcher starts or ends it. Each line goes to standard error,
// and to the status of a systemd service.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"

namespace dqlite::launcher {

class WaitReport {
 public:
  explicit WaitReport(std::string name) : name_(std::move(name)) {}

  // Called with each answer, before the reports that follow from it.
  void note_answer(const codec::LockAnswer& answer);
  // Prints only what has changed. `claim` is this launcher's, and `own_obstacle` is why it has not asked for the lock, if anything.
  void report_wait(const codec::LockAnswer& answer, uint64_t claim, const std::string& own_obstacle);
  void report_start(uint64_t epoch);
  // Prints when the program fails to serve, and when it serves again.
  void report_service(const codec::RunReport& report);
  void report_replacement();
  void report_stop(bool is_switchover);
  void report_kill(bool is_overdue);

 private:
  void report_obstacle(const std::string& obstacle);
  void print(int priority, const std::string& line);
  [[nodiscard]] std::string lock() const { return "the lock '" + name_ + "'"; }
  [[nodiscard]] std::string renewal_failure() const;

  const std::string name_;
  std::string last_line_;
  std::string last_failure_;  // empty after a confirmed answer
  bool is_node_ready_ = false;
  bool is_forced_ = false;
  bool has_ready_waiter_ = false;
  std::string service_problem_;
  std::optional<Deadline> obstacle_due_at_;
};

}  // namespace dqlite::launcher
