// The supervisor's side of the node process: starts it, restarts it if it dies, and stops it. Prints each failure.
#pragma once

#include <optional>
#include <utility>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/claim_relay.h"
#include "extension/programs/run/supervisor/node_child.h"
#include "extension/programs/run/supervisor/rules.h"

namespace dqlite::launcher {

class NodeKeeper {
 public:
  NodeKeeper(NodeTask task, WatchedProgram program);

  void start();
  // Asks the node process to exit. It has done so when pid() is 0.
  void stop();
  // Reads what the node process has sent to socket(), without waiting.
  void read_reports();
  // `status` is the result of waitpid() for pid().
  void handle_exit(int status);
  // Names the program that the node process kills if the supervisor is killed; 0 for none.
  void set_program(pid_t program);

  // --- with --single ---
  // True if the node runs, and no request is open.
  [[nodiscard]] bool takes_claim() const { return running_since_ && socket_ >= 0 && !is_claim_open_; }
  // Each request gets one answer, which is a failure if the node process exits.
  void send_claim(const codec::LockRequest& request, std::chrono::milliseconds timeout,
                  codec::FilesReadiness files);
  std::optional<codec::LockAnswer> take_answer() { return std::exchange(answer_, std::nullopt); }

  [[nodiscard]] pid_t pid() const { return pid_; }
  [[nodiscard]] int socket() const { return socket_; }
  [[nodiscard]] bool may_start_program() const { return may_start_program_; }
  // True if the first start was refused, or if the node keeps failing.
  [[nodiscard]] bool has_failed() const { return has_failed_; }

 private:
  void spawn(std::chrono::milliseconds pause);
  void restart(const std::string& failure);
  void flush_if_needed();
  void announce_program();
  void close_socket();
  void take_start_lock();
  void release_start_lock();

  NodeTask task_;
  WatchedProgram program_;
  RestartPolicy restarts_;

  pid_t pid_ = 0;
  pid_t announced_program_ = 0;  // the one that the node process knows
  int socket_ = -1;
  int start_lock_ = -1;  // see extension/sql/start_wait.h
  std::optional<Clock::time_point> running_since_;
  bool may_start_program_ = false;
  bool has_failed_ = false;
  bool is_stopping_ = false;
  bool has_retried_flush_ = false;
  bool is_claim_open_ = false;
  std::optional<codec::LockAnswer> answer_;
};

}  // namespace dqlite::launcher
