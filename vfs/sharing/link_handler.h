// Serves one link of a guest or a follower, on the thread of that link. It answers what a guest cannot find in shared
// memory, and passes write requests to a LeaseSession.
#pragma once

#include <map>
#include <memory>

#include "vfs/sharing/lease_session.h"

namespace dqlite::vfs {

class LinkHandler {
 public:
  LinkHandler(LeaseServer& server, Link& link, Origin origin)
      : server_(server), databases_(server.node().databases()), link_(link), peer_{origin} {}
  ~LinkHandler();
  LinkHandler(const LinkHandler&) = delete;
  LinkHandler& operator=(const LinkHandler&) = delete;

  // Returns when the link has ended.
  void run();

  // Each of these serves one request, and returns false if the link has to be closed.
  bool serve(const sharing::Map& request);
  bool serve(const sharing::Release& request);
  bool serve(const sharing::Read& request);
  bool serve(const sharing::Wait& request);
  bool serve(const sharing::Call& request);

 private:
  struct Mapped {
    SharedDatabase database;
    std::shared_ptr<Publisher> publisher{};
  };

  bool serve_outcome(const sharing::Wait& request);
  Status check_hello();
  bool dispatch(const sharing::Frame& frame);
  bool refuse(const Status& reason) { return server_.refuse(link_, reason); }

  LeaseServer& server_;
  DatabaseSet& databases_;
  Link& link_;
  LinkPeer peer_;
  LeaseSession session_{server_, link_, peer_};
  std::map<uint64_t, Mapped> mappings_;  // the address of a value is its key in the publisher
  uint64_t last_mapping_ = 0;
};

}  // namespace dqlite::vfs
