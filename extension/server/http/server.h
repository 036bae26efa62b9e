// Serves HTTP on one thread, `dqlite-http`: connections that the node's port hands over, or those of a port of
// its own.
//
// The thread starts with the first connection or with that port, and never calls SQLite. It keeps a bounded
// number of connections, and drops the oldest for a new one. So no flood of requests costs more than that thread,
// and the consensus is not delayed.
#pragma once

#include <poll.h>

#include <functional>
#include <list>
#include <optional>
#include <string>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "codec/bytes.h"
#include "extension/server/http/message.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::http {

// One connection of HTTP: reads a request, writes the response, and waits for the other side to close.
//
// Closing first, with input unread, would reset the connection and could destroy the response. No call waits for
// the socket. For the server's thread.

using Handler = std::function<Response(const Request&)>;

class Exchange {
 public:
  static constexpr size_t kLongestHead = 16 << 10;
  static constexpr std::chrono::seconds kTime{5};  // for the request, and again for the response

  // `input`: what has been read from `socket` already.
  Exchange(vfs::HeldDescriptor socket, std::string input)
      : socket_(std::move(socket)), input_(std::move(input)) {}

  // Does what can be done at once. False: the exchange is over.
  bool advance(const Handler& handler);
  [[nodiscard]] pollfd interest() const;
  [[nodiscard]] Deadline deadline() const { return deadline_; }

 private:
  enum class Phase : uint8_t { kReading, kWriting, kDraining };

  bool read_request(const Handler& handler);
  bool write_response();
  bool receive();
  void respond(const Response& response, bool with_body);

  vfs::HeldDescriptor socket_;
  Phase phase_ = Phase::kReading;
  Deadline deadline_ = Clock::now() + kTime;
  std::string input_;
  std::string output_;
};

class Server {
 public:
  static constexpr size_t kMostConnections = 128;

  // `handler` is called on the server's thread, between `begin` and the return of `stop`.
  explicit Server(Handler handler) : handler_(std::move(handler)) {}
  ~Server() { stop(); }
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Opens a port of its own. Called before `begin`; blocks as the resolver does.
  Status listen(const std::string& address);
  void begin();
  // Takes over a socket whose request has begun. For the loop thread: waits for no client.
  void take(int socket, ByteView first_bytes) noexcept;
  // Closes all sockets, and ends the thread.
  void stop();

 private:
  enum class Phase : uint8_t { kNew, kServing, kStopped };

  void start_thread() DQLITE_REQUIRES(mutex_);
  void wake();
  void run();
  bool take_arrivals();
  void accept_some();
  void serve_ready();

  const Handler handler_;
  std::optional<vfs::HeldDescriptor> listener_;
  // The two ends of a socket pair, which wakes the thread.
  std::optional<vfs::HeldDescriptor> wake_sender_;
  std::optional<vfs::HeldDescriptor> wake_receiver_;

  // The thread's own.
  std::list<Exchange> exchanges_;  // the oldest comes first
  Deadline accepts_from_;          // a pause, after the process has run out of descriptors

  Mutex mutex_;
  Phase phase_ DQLITE_GUARDED_BY(mutex_) = Phase::kNew;
  std::list<Exchange> arrivals_ DQLITE_GUARDED_BY(mutex_);
  std::thread thread_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::extension::http
