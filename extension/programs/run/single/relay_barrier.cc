#include "extension/programs/run/single/relay_barrier.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <utility>

#include "extension/programs/run/single/relay_sockets.h"
#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {

RelayBarrier::~RelayBarrier() {
  if (socket_ >= 0) ::close(socket_);
}

std::shared_ptr<const RelayBarrier::Wait> RelayBarrier::begin_wait(int client) {
  if (next_ == nullptr) next_ = std::make_shared<Wait>();
  next_->clients.push_back(client);

  std::shared_ptr<const Wait> wait = next_;
  if (socket_ < 0) send_request();
  return wait;
}

void RelayBarrier::send_request() {
  requested_ = std::exchange(next_, nullptr);
  const Result<int> socket = barrier_.begin_request();
  if (socket.is_ok()) {
    socket_ = *socket;
    return watch_socket(epoll_, socket_, EPOLLIN, kEventKey);
  }

  // The holder may have finished meanwhile.
  requested_->state = barrier_.is_clear() ? Wait::State::kPassed : Wait::State::kFailed;
}

std::vector<int> RelayBarrier::read_answer() {
  if (socket_ < 0 || !is_readable(socket_)) return {};

  const bool has_passed = barrier_.end_request(std::exchange(socket_, -1)).is_ok();
  requested_->state = has_passed ? Wait::State::kPassed : Wait::State::kFailed;
  std::vector<int> clients = std::move(requested_->clients);
  if (next_ == nullptr) return clients;

  send_request();
  if (socket_ < 0) clients.insert(clients.end(), requested_->clients.begin(), requested_->clients.end());
  return clients;
}

}  // namespace dqlite::launcher
