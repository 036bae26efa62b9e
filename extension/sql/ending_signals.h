// Notices SIGTERM and SIGINT for dqlite_serve(), as long as an object lives. Any thread, and several at once.
//
// The first signal of each kind restores what the program had set. A handler of the program then gets it,
// too. The default action does not, so that the program can end in order. An ignored signal stays ignored.
#pragma once

namespace dqlite::extension {

class EndingSignals {
 public:
  EndingSignals();
  ~EndingSignals();
  EndingSignals(const EndingSignals&) = delete;
  EndingSignals& operator=(const EndingSignals&) = delete;

  [[nodiscard]] bool has_arrived() const;

 private:
  const unsigned count_before_;
};

}  // namespace dqlite::extension
