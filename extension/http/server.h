// Serves HTTP on one thread, `dqlite-http`: connections that the node's port hands over, or those of a port of
// its own.
//
// The thread starts with the first connection or with that port, and never calls SQLite. It keeps a bounded
// number of connections, and drops the oldest for a new one. So no flood of requests costs more than that thread,
// and the consensus is not delayed.
#pragma once

#include <list>
#include <optional>
#include <string>
#include <thread>

#include "codec/base/mutex.h"
#include "codec/base/status.h"
#include "codec/bytes.h"
#include "extension/http/exchange.h"

namespace dqlite::extension::http {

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
