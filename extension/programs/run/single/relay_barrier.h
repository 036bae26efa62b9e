// Lets responses wait until the files of one run are stored, without blocking the relay. One request to the base::FileBarrier is open at
// a time, and serves all responses that were read before it began.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "codec/base/net/file_barrier.h"

namespace dqlite::launcher {

class RelayBarrier {
 public:
  // The data of its events in `epoll`. It is no descriptor.
  static constexpr int kEventKey = -2;

  struct Wait {
    enum class State : uint8_t { kOpen, kPassed, kFailed };

    State state = State::kOpen;
    std::vector<int> clients;
  };

  RelayBarrier(int epoll, std::string socket_path) : epoll_(epoll), barrier_(std::move(socket_path)) {}
  ~RelayBarrier();
  RelayBarrier(const RelayBarrier&) = delete;
  RelayBarrier& operator=(const RelayBarrier&) = delete;

  // True if nothing that was read before this call needs to wait.
  [[nodiscard]] bool is_clear() const { return barrier_.is_clear(); }
  // The result covers all that the program has sent before this call. It may have ended already.
  std::shared_ptr<const Wait> begin_wait(int client);
  // Called after an event. Returns the clients whose waits have ended.
  std::vector<int> read_answer();

 private:
  void send_request();

  const int epoll_;
  base::FileBarrier barrier_;
  int socket_ = -1;                  // of the open request
  std::shared_ptr<Wait> requested_;  // is served by that request
  std::shared_ptr<Wait> next_;
};

}  // namespace dqlite::launcher
