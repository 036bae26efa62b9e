// Serves clients that speak the protocol of Canonical's dqlite, at the `listen` address of the node.
//
// The consensus owns the port, and hands over every connection that does not begin as another node's does.
// Each client has a thread of its own (ClientSession says why), up to a number that the URI sets. These
// threads call SQLite, as the application's threads do, so no client is served if SQLite was made for a
// single thread. Like all threads of the node they block every signal.
//
// Members ask each other for their health in the same protocol. That needs no SQLite, and is served even while clients are refused.
#pragma once

#include <map>

#include "codec/base/clock.h"
#include "codec/base/status.h"
#include "codec/base/threads/mutex.h"
#include "extension/node/local_node.h"
#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/cluster_requests.h"
#include "extension/server/gateway/service.h"

namespace dqlite::extension {

class Gateway {
 public:
  // `node` must outlive this object.
  explicit Gateway(LocalNode& node) : node_(node) {}
  ~Gateway() { stop(Deadline::max()); }
  Gateway(const Gateway&) = delete;
  Gateway& operator=(const Gateway&) = delete;

  // True if threads of the node may call SQLite. The first call asks SQLite, and is for an application thread
  // [G37].
  static bool may_call_sqlite();
  // Begins to serve clients.
  void begin();
  // Takes over a new connection. Called on the loop thread; never blocks.
  void client_arrived(raft::net::ClientArrival arrival);
  // Connects a client in this process, without network, even if no other clients are served. Returns the
  // client's end of the connection, which is non-blocking and which the caller must close. Called on
  // application threads.
  Result<int> connect_own();
  // Called when the process exits: no request begins any more, and running ones stop where they are
  // (service.h). Never blocks.
  void freeze() { service_.end(Service::Phase::kProcessExits); }
  // Called when the node stops: takes no new clients, interrupts running requests, and waits until they have
  // ended or the deadline has passed. The connected clients are told to use another member once there is a
  // new leader. Not for a client's own thread.
  void end_service(Deadline deadline);
  // Calls end_service(), and then ends the connections. A client that waits for a COMMIT gets its
  // outcome before.
  void stop(Deadline deadline);
  // Closes the clients' sockets in a forked child. Takes no lock.
  void close_after_fork() { descriptors_.close_all(); }

 private:
  enum class Admission : uint8_t { kClient, kHealthOnly };

  void start(raft::net::ClientArrival& arrival, Admission admission) DQLITE_REQUIRES(mutex_);
  void serve(raft::net::ClientArrival arrival, Admission admission);
  void serve_health(ClientSocket& socket);
  void list(ClientSocket& socket, Admission admission);
  void unlist(ClientSocket& socket);
  Bytes note_refusal(bool is_for_limit) DQLITE_REQUIRES(mutex_);
  void refuse(raft::net::ClientArrival& arrival) DQLITE_REQUIRES(mutex_);
  int& threads_of(Admission admission) DQLITE_REQUIRES(mutex_) {
    return admission == Admission::kClient ? client_threads_ : health_threads_;
  }
  bool end_by_reset();

  LocalNode& node_;
  Service service_;
  MemberNumbers member_numbers_;
  base::Descriptors descriptors_;
  Mutex mutex_;
  Condition changed_;
  bool accepts_ DQLITE_GUARDED_BY(mutex_) = false;  // true between `begin` and `end_service`
  int most_clients_ DQLITE_GUARDED_BY(mutex_) = 0;  // 0 also if SQLite can serve none
  int client_threads_ DQLITE_GUARDED_BY(mutex_) = 0;
  int health_threads_ DQLITE_GUARDED_BY(mutex_) = 0;
  size_t connected_ DQLITE_GUARDED_BY(mutex_) = 0;  // the clients among `sockets_`
  std::map<ClientSocket*, Admission> sockets_ DQLITE_GUARDED_BY(mutex_);
};

// Makes a pair of sockets, and returns the client's. `start_thread` takes the other one, unless it throws.
Result<int> connect_in_process(const std::function<void(int)>& start_thread);

}  // namespace dqlite::extension
