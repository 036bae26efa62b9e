#include "tests/process/support/pipeline/history.h"

#include <fcntl.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <iostream>

namespace dqlite::pipeline {

int64_t now_ns() {
  return std::chrono::nanoseconds(std::chrono::steady_clock::now().time_since_epoch()).count();
}

History::History(const std::string& path)
    : file_(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644)) {
  if (file_ >= 0) return;
  std::cerr << path << ": cannot be written" << std::endl;
  std::_Exit(1);
}

History::~History() {
  ::close(file_);
}

void History::add(std::string_view word, std::initializer_list<int64_t> numbers) {
  std::string line(word);
  for (int64_t number : numbers) line += ' ' + std::to_string(number);
  line += '\n';
  if (::write(file_, line.data(), line.size()) == static_cast<ssize_t>(line.size())) return;
  std::cerr << "a history could not be written" << std::endl;
  std::_Exit(1);  // or history.py would see a transaction that nobody wrote
}

}  // namespace dqlite::pipeline
