// The session of one client: takes its requests one after the other, and answers each.
//
// A session has a thread of its own, as an application's connection has. So a long statement, a COMMIT that
// waits for a majority and a client that waits for the write lock delay nobody else, and the holder of the write lock
// can always continue
//. A transaction that is idle for too long is rolled back; the client's next
// request fails with the reason.
//
// When the node stops, a running COMMIT completes, other statements are interrupted, and every further request
// is answered with "not leader" as soon as another member leads.
#pragma once

#include "extension/gateway/client_database.h"
#include "extension/gateway/cluster_requests.h"

namespace dqlite::extension {

class ClientSession {
 public:
  // All four must outlive this object.
  ClientSession(LocalNode& node, ClientSocket& socket, Service& service, MemberNumbers& numbers)
      : node_(node),
        socket_(socket),
        service_(service),
        idle_ms_(node.client_limits().idle_ms),
        cluster_(node, socket, numbers),
        database_(node, socket, service) {}

  // Serves the client until it or the socket is gone.
  void run();

 private:
  void answer();
  void wait_for_next_leader();
  Failure handle(const codec::ClientRequest& request);
  Failure open(const codec::ClientRequest& request);

  LocalNode& node_;
  ClientSocket& socket_;
  Service& service_;
  const int idle_ms_;
  bool is_legacy_ = false;
  ClusterRequests cluster_;
  ClientDatabase database_;
};

}  // namespace dqlite::extension
