// Serves clients that speak the protocol of Canonical's dqlite, at the `listen` address of the node.
//
// The consensus owns the port, and hands over every connection that does not begin as another node's does.
// Each client has a thread of its own (client_session.h says why), up to a number that the URI sets. These
// threads call SQLite, as the application's threads do, so no client is served if SQLite was made for a
// single thread. Like all threads of the node they block every signal.
#pragma once

#include <condition_variable>
#include <mutex>
#include <set>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/descriptors.h"
#include "codec/base/status.h"
#include "extension/gateway/member_numbers.h"
#include "extension/gateway/service.h"
#include "raft/net/client_arrival.h"

namespace dqlite::extension {

class ClientSocket;
class RunningNode;

struct GatewayLimits {
  int clients = 500;    // at the same time; 0: no client is served
  int idle_ms = 10000;  // how long a transaction, a request or an answer may wait for its client
};

class Gateway {
 public:
  explicit Gateway(const GatewayLimits& limits) : limits_(limits) {}
  ~Gateway() { stop(Deadline::max()); }
  Gateway(const Gateway&) = delete;
  Gateway& operator=(const Gateway&) = delete;

  // True if threads of the node may call SQLite. The first call asks SQLite, and is for an application thread
  // [G37].
  static bool may_call_sqlite();
  // Begins to serve clients. `node` must outlive this object.
  void begin(RunningNode& node);
  // Takes over a new connection. Called on the loop thread; never blocks.
  void client_arrived(raft::net::ClientArrival arrival);
  // Connects a client in this process, without network, even if no other clients are served. Returns the
  // client's end of the connection, which is non-blocking and which the caller must close. Called on
  // application threads.
  Result<int> connect_own(RunningNode& node);
  // Called when the process ends: no request begins any more, and running ones stop where they are
  // (service.h). Never blocks.
  void freeze() { service_.end(Service::Phase::kProcessExits); }
  // Called when the node ends: takes no new clients, interrupts running requests, and waits until they have
  // ended or the deadline has passed. The connected clients are told to use another member once there is a
  // new leader. Not for a client's own thread.
  void end_service(Deadline deadline);
  // Calls end_service(), and then ends the connections. A client that waits for a COMMIT gets its
  // outcome before.
  void stop(Deadline deadline);
  // Closes the clients' sockets in a forked child. Takes no lock.
  void close_after_fork() { descriptors_.close_all(); }

  [[nodiscard]] const GatewayLimits& limits() const { return limits_; }
  [[nodiscard]] MemberNumbers& member_numbers() { return member_numbers_; }
  [[nodiscard]] size_t client_count();
  // Why no clients are served, or why some were refused; else empty.
  [[nodiscard]] std::string problem();

 private:
  void start(RunningNode& node, raft::net::ClientArrival& arrival);
  void serve(RunningNode& node, raft::net::ClientArrival arrival);
  static void refuse(raft::net::ClientArrival& arrival, const std::string& reason);
  bool end_by_reset();

  const GatewayLimits limits_;
  Service service_;
  MemberNumbers member_numbers_;
  base::Descriptors descriptors_;
  std::mutex mutex_;  // guards what follows
  std::condition_variable changed_;
  RunningNode* node_ = nullptr;  // null before `begin` and after `end_service`
  std::string problem_;
  int threads_ = 0;
  std::set<ClientSocket*> sockets_;
};

}  // namespace dqlite::extension
