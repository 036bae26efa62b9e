#include "extension/server/http/server.h"

#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <exception>
#include <system_error>
#include <vector>

#include "codec/base/fork.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/net/socket_address.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "extension/node/start/backoff.h"
#include "raft/net/listener.h"

namespace dqlite::extension::http {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kLongestWait{1000};  // the program may close the wake-up socket [G43]
constexpr milliseconds kShortagePause{50};
constexpr milliseconds kHttpPortTimeout{300};  // the node's previous process may be ending
constexpr int kAcceptsAtOnce = 16;

// Returns the value of errno.
int open_listener(const base::SocketAddress& address, std::optional<vfs::HeldDescriptor>& out) {
  const base::NoFork no_fork;
  const int descriptor = raft::net::open_listening_socket(address, SOMAXCONN);
  if (descriptor < 0) return errno;
  out.emplace(descriptor);
  return 0;
}

void drop_oldest(std::list<Exchange>& exchanges) {
  while (exchanges.size() > Server::kMostConnections) exchanges.pop_front();
}

}  // namespace

bool Exchange::advance(const Handler& handler) {
  if (!socket_.is_ours()) return false;
  if (phase_ == Phase::kReading && !read_request(handler)) return false;
  if (phase_ == Phase::kWriting) return write_response();
  return phase_ == Phase::kReading || receive();
}

pollfd Exchange::interest() const {
  return {socket_.number(), static_cast<short>(phase_ == Phase::kWriting ? POLLOUT : POLLIN), 0};
}

bool Exchange::read_request(const Handler& handler) {
  if (!has_whole_head(input_) && !receive()) return false;
  if (!has_whole_head(std::string_view(input_).substr(0, kLongestHead))) {
    if (input_.size() >= kLongestHead)
      respond({431, "request headers too large: the limit is 16 KB\n"}, true);
    return true;
  }
  const std::optional<Request> request = parse_head(input_);
  if (!request) {
    respond({400, "malformed request: expected HTTP/1.x\n"}, true);
  } else if (request->method == "GET" || request->method == "HEAD" || request->method == "OPTIONS") {
    respond(handler(*request), request->method != "HEAD");
  } else {
    respond({405, "method not allowed: these endpoints are read-only; use GET, HEAD or OPTIONS\n"}, true);
  }
  return true;
}

void Exchange::respond(const Response& response, bool with_body) {
  output_ = serialize(response, with_body);
  phase_ = Phase::kWriting;
  deadline_ = Clock::now() + kTime;
}

bool Exchange::write_response() {
  const ssize_t size = ::send(socket_.number(), output_.data(), output_.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (size < 0) return errno == EAGAIN;
  output_.erase(0, static_cast<size_t>(size));
  if (!output_.empty()) return true;
  phase_ = Phase::kDraining;
  return ::shutdown(socket_.number(), SHUT_WR) == 0;
}

// False at the end of the input. What follows the head is dropped.
bool Exchange::receive() {
  std::array<char, kLongestHead> bytes;
  const ssize_t size = ::recv(socket_.number(), bytes.data(), bytes.size(), MSG_DONTWAIT);
  if (size > 0 && phase_ == Phase::kReading) input_.append(bytes.data(), static_cast<size_t>(size));
  return size > 0 || (size < 0 && errno == EAGAIN);
}

Status Server::listen(const std::string& address) {
  const Result<base::Address> parsed = base::parse_address(address);
  const Result<base::SocketAddresses> found = parsed ? base::resolve_blocking(*parsed) : parsed.status();
  if (!found) return found.status().in("http=" + address);
  const Deadline deadline = Clock::now() + kHttpPortTimeout;
  int error = 0;
  for (const base::SocketAddress& each : *found) {
    for (Backoff backoff;
         (error = open_listener(each, listener_)) == EADDRINUSE && backoff.pause(deadline);) {
    }
    if (error == 0) return Status::ok();
    if (error == EADDRINUSE) break;
  }
  return {error == EADDRINUSE ? Code::kBusy : Code::kInvalid,
          formatted("cannot listen on http={}: {}; use another address, or set http=off", address,
                    std::strerror(error))};
}

void Server::begin() {
  const MutexLock lock(mutex_);
  phase_ = Phase::kServing;
  try {
    if (listener_) start_thread();
  } catch (const std::system_error& error) {
    listener_.reset();
    base::queue_log(std::string("cannot start the HTTP server: ") + error.what());
  }
}

void Server::take(int socket, ByteView first_bytes) noexcept {
  try {
    vfs::HeldDescriptor held(socket);
    std::list<Exchange> arrival;
    arrival.emplace_back(std::move(held), std::string(first_bytes.begin(), first_bytes.end()));
    const MutexLock lock(mutex_);
    if (phase_ != Phase::kServing) return;
    if (!thread_.joinable()) start_thread();
    arrivals_.splice(arrivals_.end(), arrival);
    drop_oldest(arrivals_);
    wake();
  } catch (const std::exception&) {
    // The system has refused memory, a descriptor or a thread. The connection is closed.
  }
}

void Server::stop() {
  const MutexLock lock(mutex_);
  phase_ = Phase::kStopped;
  if (std::thread thread = std::move(thread_); thread.joinable()) {
    wake();
    const MutexUnlock unlock(mutex_);
    thread.join();
  }
  arrivals_.clear();
  exchanges_.clear();
  listener_.reset();
  wake_sender_.reset();
  wake_receiver_.reset();
}

// Throws if the system refuses something.
void Server::start_thread() {
  int ends[2];
  if (base::open_socket_pair(SOCK_NONBLOCK, ends) != 0)
    throw std::system_error(errno, std::generic_category());
  wake_sender_.emplace(ends[0]);
  wake_receiver_.emplace(ends[1]);
  thread_ = base::start_thread("dqlite-http", [this] { run(); });
}

void Server::wake() {
  if (wake_sender_->is_ours()) (void)!::send(wake_sender_->number(), "", 1, MSG_NOSIGNAL);
}

void Server::run() {
  base::have_thread_data();
  for (bool continues = true; continues;) {
    try {
      continues = take_arrivals();
      if (continues) serve_ready();
    } catch (const std::exception&) {
      exchanges_.clear();
      std::this_thread::sleep_for(kShortagePause);
    }
  }
}

// False: the server stops.
bool Server::take_arrivals() {
  std::list<Exchange> arrivals;
  {
    const MutexLock lock(mutex_);
    if (phase_ == Phase::kStopped) return false;
    arrivals.swap(arrivals_);
  }
  // The first bytes may be the whole request.
  arrivals.remove_if([this](Exchange& exchange) { return !exchange.advance(handler_); });
  exchanges_.splice(exchanges_.end(), arrivals);
  drop_oldest(exchanges_);
  return true;
}

void Server::serve_ready() {
  const bool has_port = listener_ && listener_->is_ours();
  const bool accepts = has_port && Clock::now() >= accepts_from_;
  std::vector<pollfd> watched = {{wake_receiver_->is_ours() ? wake_receiver_->number() : -1, POLLIN, 0},
                                 {accepts ? listener_->number() : -1, POLLIN, 0}};
  Deadline until = has_port && !accepts ? accepts_from_ : Clock::now() + kLongestWait;
  for (const Exchange& exchange : exchanges_) {
    watched.push_back(exchange.interest());
    until = std::min(until, exchange.deadline());
  }
  const int64_t wait_ms = std::max<int64_t>(std::chrono::ceil<milliseconds>(until - Clock::now()).count(), 0);
  ::poll(watched.data(), watched.size(), static_cast<int>(wait_ms));

  char wakeups[256];
  // Without the wake-up socket the thread checks for arrivals after each wait.
  if (watched[0].revents != 0 && wake_receiver_->is_ours() &&
      ::recv(wake_receiver_->number(), wakeups, sizeof(wakeups), 0) == 0)
    std::this_thread::sleep_for(kShortagePause);
  auto event = watched.begin() + 2;
  for (auto exchange = exchanges_.begin(); exchange != exchanges_.end(); ++event) {
    const bool continues =
        (event->revents == 0 || exchange->advance(handler_)) && Clock::now() < exchange->deadline();
    exchange = continues ? std::next(exchange) : exchanges_.erase(exchange);
  }
  if (watched[1].revents != 0) accept_some();
}

void Server::accept_some() {
  for (int i = 0; i < kAcceptsAtOnce && listener_->is_ours(); i++) {
    const base::NoFork no_fork;
    const int socket = base::accept_socket(listener_->number());
    if (socket < 0) {
      if (errno != EAGAIN) accepts_from_ = Clock::now() + kShortagePause;
      return;
    }
    exchanges_.emplace_back(vfs::HeldDescriptor(socket), "");
    drop_oldest(exchanges_);
  }
}

}  // namespace dqlite::extension::http
