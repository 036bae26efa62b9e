// Notices a signal during a wait without a time limit, as long as an object lives. Any thread, and several at once.
//
// The first signal restores what the program had set. A handler of the program then gets it, too. The default action
// does not, so that the program can end in order. An ignored signal stays ignored.
#pragma once

namespace dqlite::extension {

class SignalWatch {
 public:
  explicit SignalWatch(int number);
  ~SignalWatch();
  SignalWatch(const SignalWatch&) = delete;
  SignalWatch& operator=(const SignalWatch&) = delete;

  [[nodiscard]] static bool has_default_action(int number);
  [[nodiscard]] bool has_arrived() const;

 private:
  const int number_;
  const unsigned count_before_;
};

}  // namespace dqlite::extension
