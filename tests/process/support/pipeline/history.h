// The history of one thread: what it tried, and what SQLite answered. Each line is written to the file at
// once, so it outlives `kill -9`.
//
//   commit ID KIND BEGIN BEFORE A B AMOUNT READ_A READ_B    about to commit; may take effect from now on
//   end ID KIND BEGIN END CODE POSITION                     SQLite's final result; code 0: committed
//   read BEGIN END POSITION ID COUNTER TOTAL                the transaction of a reader
//   unread BEGIN END CODE                                   a reader's transaction that failed
//   unshown TIME                                            the log says that a committed one is not shown here
//
// BEGIN, END and TIME are nanoseconds of the machine's monotonic clock, which all processes share. history.py
// checks the histories of all threads.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>

namespace dqlite::pipeline {

int64_t now_ns();

class History {
 public:
  explicit History(const std::string& path);
  ~History();
  History(const History&) = delete;
  History& operator=(const History&) = delete;

  void add(std::string_view word, std::initializer_list<int64_t> numbers);

 private:
  int file_;
};

}  // namespace dqlite::pipeline
