// Starts and stops the working threads of the pipeline test, between two of their transactions.
#pragma once

#include <condition_variable>
#include <mutex>

namespace dqlite::pipeline {

class Gate {
 public:
  // Called by a working thread between two transactions. Blocks while the gate is closed.
  void pass() {
    std::unique_lock lock(mutex_);
    inside_--;
    changed_.notify_all();
    changed_.wait(lock, [this] { return open_; });
    inside_++;
  }
  // Called for each thread before its first pass().
  void enter() {
    std::lock_guard lock(mutex_);
    inside_++;
  }
  void open() {
    std::lock_guard lock(mutex_);
    open_ = true;
    changed_.notify_all();
  }
  // Returns when every thread has ended its transaction.
  void close() {
    std::unique_lock lock(mutex_);
    open_ = false;
    changed_.wait(lock, [this] { return inside_ == 0; });
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool open_ = false;  // guarded by mutex_, as is inside_
  int inside_ = 0;
};

}  // namespace dqlite::pipeline
