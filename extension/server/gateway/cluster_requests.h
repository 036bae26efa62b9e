// Requests of clients about the cluster. They do what the SQL functions dqlite_role(), dqlite_remove() and
// dqlite_transfer() do, and return what the table dqlite_cluster shows. Any member answers.
//
// A member's number is the id that this cluster gave it. A client that adds a member chooses a number itself,
// which is valid, too (MemberNumbers). If a number is both, it means the client's member on the connection
// that added it, and the cluster's on all others.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "codec/base/threads/mutex.h"
#include "extension/node/local_node.h"
#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/failure.h"

namespace dqlite::extension {

// Numbers that clients gave to members which they added. Clients of Canonical's dqlite choose a member's id
// themselves, while here the cluster does.
//
// A number is valid on every connection to this node, until its process exits. Any thread.
class MemberNumbers {
 public:
  void note(uint64_t number, const std::string& address) {
    const MutexLock lock(mutex_);
    addresses_[number] = address;
  }
  // Returns an empty text if no client gave this number.
  std::string address_of(uint64_t number) {
    const MutexLock lock(mutex_);
    const auto found = addresses_.find(number);
    return found == addresses_.end() ? "" : found->second;
  }

 private:
  Mutex mutex_;
  std::map<uint64_t, std::string> addresses_ DQLITE_GUARDED_BY(mutex_);
};

class ClusterRequests {
 public:
  // All three must outlive this object.
  ClusterRequests(LocalNode& node, ClientSocket& socket, MemberNumbers& numbers)
      : node_(node), socket_(socket), numbers_(numbers) {}

  // Each of these requests sends the answer if it succeeds.
  // `is_ending`: this node stops, and must not be named to clients.
  Failure leader(bool is_legacy, bool is_ending);
  // Returns true if this client was told that this node leads.
  [[nodiscard]] bool has_named_this_node() const { return has_named_this_node_; }
  Failure members(const codec::ClientRequest& request);
  Failure describe(const codec::ClientRequest& request);
  Failure health(const codec::ClientRequest& request);
  Failure set_weight(const codec::ClientRequest& request);
  // Adds a member. If this node is a member, the address is that of a new node, which joins the cluster. If
  // this node is new, it joins the cluster of the node at that address. So a member passes the request on,
  // with its own address.
  Failure add(const codec::ClientRequest& request);
  Failure assign(const codec::ClientRequest& request);
  Failure change_members(raft::MemberAction action, uint64_t id,
                         raft::MemberRole role = raft::MemberRole::kVoter);

 private:
  // Returns the address of the member to which a client gave this number; empty if it is an id
  // of the cluster.
  std::string address_of(uint64_t number);

  LocalNode& node_;
  ClientSocket& socket_;
  MemberNumbers& numbers_;
  bool has_named_this_node_ = false;
  // By the number that the client gave on this connection: the member's address.
  std::map<uint64_t, std::string> added_;
};

}  // namespace dqlite::extension
