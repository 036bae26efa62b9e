#include "extension/programs/run/single/wait_report.h"

#include "codec/base/text/utf8.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/service_program.h"

namespace dqlite::launcher {
namespace {

// A shorter obstacle, such as an election, is normal.
constexpr std::chrono::seconds kObstacleDelay{2};
// The text of an obstacle may contain a time, and so change with each answer.
constexpr std::chrono::seconds kObstacleRepeatDelay{10};

}  // namespace

void WaitReport::note_answer(const codec::LockAnswer& answer) {
  last_failure_ = answer.status.message();
  is_node_ready_ = answer.is_ready;
  is_forced_ = answer.lock.is_forced;
  has_ready_waiter_ = answer.lock.ready_waiters() != 0;
}

void WaitReport::report_wait(const codec::LockAnswer& answer, uint64_t claim,
                             const std::string& own_obstacle) {
  if (!answer.status.is_ok()) return report_obstacle(answer.status.message());
  if (!own_obstacle.empty()) return report_obstacle(own_obstacle);
  if (!answer.is_ready) return report_obstacle("this node is not ready; see dqlite-ctl status");

  obstacle_due_at_.reset();
  const codec::LockView& view = answer.lock;
  if (!view.fence.is_set() || view.fence.claim == claim) return;

  const std::string holder = view.address == answer.own_address
                                 ? "another launcher on this machine"
                                 : formatted("member {} ({})", view.member, view.address);
  print(LOG_INFO, "waiting for " + lock() + ": the program runs under " + holder);
}

void WaitReport::report_obstacle(const std::string& obstacle) {
  const Deadline now = Clock::now();
  if (!obstacle_due_at_) obstacle_due_at_ = now + kObstacleDelay;
  if (now < *obstacle_due_at_) return;

  obstacle_due_at_ = now + kObstacleRepeatDelay;
  print(LOG_WARNING, "waiting for " + lock() + ": " + obstacle);
}

void WaitReport::report_start(uint64_t epoch) {
  obstacle_due_at_.reset();
  print(LOG_INFO, "starting the program: this machine holds " + lock() + ", epoch " + std::to_string(epoch));
}

void WaitReport::report_service(const codec::RunReport& report) {
  if (std::exchange(service_problem_, report.problem) == report.problem) return;

  if (!report.problem.empty()) print(LOG_WARNING, "warning: the program does not serve: " + report.problem);
  if (report.service == codec::RunReport::Service::kServing) print(LOG_INFO, "the program serves now");
}

void WaitReport::report_replacement() {
  print(LOG_WARNING,
        std::string("stopping the program: it has failed its health check for too long, so it ") +
            (has_ready_waiter_ ? "moves to another machine" : "is restarted here"));
}

void WaitReport::report_stop(bool is_switchover) {
  if (is_switchover && !is_node_ready_)
    return print(LOG_WARNING,
                 "stopping the program for a switchover: this node is not ready; see dqlite-ctl status");
  if (is_switchover) return print(LOG_INFO, "stopping the program for a switchover");
  print(LOG_WARNING, "stopping the program: cannot renew " + lock() + renewal_failure());
}

void WaitReport::report_kill(bool is_overdue) {
  if (is_overdue && is_forced_) return print(LOG_WARNING, "killed the program: the switchover was forced");
  if (is_overdue)
    return print(
        LOG_WARNING,
        "killed the program: it did not exit in time; if its shutdown needs longer, raise --stop-timeout");
  print(LOG_WARNING, "killed the program: " + lock() + " is lost or about to expire" + renewal_failure());
}

std::string WaitReport::renewal_failure() const {
  return last_failure_.empty() ? "; if this machine was only slow or paused, raise --takeover"
                               : ": " + last_failure_;
}

void WaitReport::print(int priority, const std::string& line) {
  if (line == std::exchange(last_line_, line)) return;

  print_problem(priority, line);
  notify_service_manager("STATUS=" + base::one_line(line));
}

}  // namespace dqlite::launcher
