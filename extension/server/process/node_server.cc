#include "extension/server/process/node_server.h"

#include <exception>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/unix_socket.h"
#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"
#include "codec/forwarder_socket.h"
#include "extension/node/leader_dialer.h"
#include "vfs/replica/checkpointer.h"

namespace dqlite::extension {
namespace {

// Never blocks. After a failure the connection is closed, and the other forwarder retries.
void send_to_forwarder(const std::string& path, const raft::net::ClientArrival& arrival) {
  if (arrival.stream.is_encrypted() || arrival.first_bytes.size() > codec::kMaxForwarderFirstBytes) return;

  const int socket = base::open_socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK);
  if (socket < 0) return;

  if (base::address_socket(socket, path, ::connect) == 0)
    base::send_with_descriptors(socket, arrival.first_bytes, {&arrival.descriptor, 1});
  base::close_descriptor(socket);
}

}  // namespace

NodeServer::NodeServer(const std::string& directory, Resigner resigner)
    : resigner_(std::move(resigner)),
      node_(directory,
            {.lease_service = lease_service_,
             .servers = *this,
             .listen_for_http = [this](const std::string& address) { return http_.listen(address); },
             .has_guests = [this] { return has_guests(node_directory()); },
             .client_arrived = std::bind_front(&NodeServer::connection_arrived, this),
             .each_second = [this] { each_second(); },
             .may_call_sqlite = Gateway::may_call_sqlite(),
             .raises_generation = true}) {}

Result<std::unique_ptr<NodeServer>> NodeServer::open(const std::string& directory,
                                                     const vfs::OpenParameters& parameters,
                                                     const StartCaller& caller, Resigner resigner) {
  std::unique_ptr<NodeServer> server(new NodeServer(directory, std::move(resigner)));
  const Result<bool> has_lock = server->node_.start(parameters, caller);
  if (has_lock && !*has_lock) return std::unique_ptr<NodeServer>();
  Status status = has_lock ? server->begin_serving() : has_lock.status();
  if (status) return server;
  const std::optional<raft::Identity> before = server->node_.previous_identity();
  const std::string node_directory = server->node_directory();
  server.reset();  // unlocks the directory
  if (before) restore_parameters(node_directory, *before);
  return status;
}

Status NodeServer::begin_serving() {
  if (Status opened = open_guest_listener().in("other processes cannot use this node"); !opened) {
    // A node runs without the listener, as on a file system without sockets, unless it has guests already.
    if (node_.settings().inherits_guests) return opened;
    node_.health().add_notice(opened.message());
  }
  // The guests of the previous host can now see that its read lease is no longer theirs.
  node_.access().hosted_read_lease()->has_earlier_readers = false;
  node_.consensus().tell_commit();  // wakes the loop, which allows no write until it has seen the flag
  usage_.emplace(node_.settings(), node_.consensus(), node_.lease_server(), node_.shutdown());
  has_started_ = true;
  if (!node_.settings().addresses.listen.empty()) gateway_.begin();
  http_.begin();
  return Status::ok();
}

// Nothing may be committed through this process before guests can see that their shared memory belongs to an
// earlier host generation.
Status NodeServer::open_guest_listener() {
  const std::string& where = node_directory();
  Status status = prepare_generation(where, node_.consensus().status().identity.boot_counter);
  Result<std::unique_ptr<GuestListener>> listener = status ? GuestListener::open(where) : status;
  status = listener ? raise_generation(where) : listener.status();
  if (node_.settings().inherits_guests) node_.storage().checkpointer().wait_for_guests(Clock::now());
  if (status) status = (*listener)->serve(node_.lease_server());
  if (status) guest_listener_ = std::move(*listener);
  return status;
}

// Followers are served whatever `clients` says. A follower that connects too early retries.
void NodeServer::connection_arrived(raft::net::ClientArrival arrival) {
  // Such a connection has shown no key, so it must reach no other service.
  if (const std::optional<uint64_t> port_id = codec::forwarded_port_id(arrival.first_bytes)) {
    send_to_forwarder(codec::forwarder_socket_path(node_.directory(), *port_id), arrival);
    return base::close_descriptor(arrival.descriptor);
  }

  const bool is_http = raft::net::is_http(arrival.first_bytes);
  if (is_http && node_.settings().addresses.http_at_listen && !arrival.stream.is_encrypted()) {
    http_.take(arrival.descriptor, arrival.first_bytes);
  } else if (!is_http && !is_lease_client(arrival.first_bytes)) {
    gateway_.client_arrived(std::move(arrival));
  } else if (!is_http && has_started_ && arrival.rights == raft::tls::Rights::kNode) {
    tune_for_leases(arrival.descriptor);
    node_.lease_server().admit(arrival.descriptor, std::move(arrival.first_bytes), vfs::Origin::kMember,
                               std::move(arrival.stream));
  } else {
    base::close_descriptor(arrival.descriptor);
  }
}

void NodeServer::each_second() {
  if (has_started_ && !node_.shutdown().has_begun() && !is_resigning_) consider_resigning();
  if (has_started_ && !node_.shutdown().has_begun()) node_.maintain([this] { return usage_->is_unused(); });
}

// Announces why this process should not run the node, and resigns if a guest has volunteered.
void NodeServer::consider_resigning() noexcept {
  try {
    const bool refuses_guests = node_.lease_server().refusals().are_lasting(Clock::now());
    const raft::NodeState state = node_.consensus().node_state();
    const bool has_leader = state == raft::NodeState::kLeader || state == raft::NodeState::kFollower;
    ResignationCause cause = ResignationCause::kNone;
    if (refuses_guests || !has_leader) cause = resignation_cause(node_.consensus().status(), refuses_guests);
    if (cause == ResignationCause::kNone || !resigner_.may_resign(cause)) return resignation_.reset();
    if (!resignation_) resignation_.emplace(node_directory());
    resignation_->announce(cause);
    if (!has_volunteer(node_directory())) return;
    is_resigning_ = true;
    // Another thread does it, because stopping the node waits for this one.
    base::start_thread("dqlite-resign", [this, cause] {
      base::have_thread_data();
      base::wait_for_memory();  // a node that is half stopped would keep the lock of its directory
      try {
        resigner_.resign(*this, cause);
      } catch (const std::exception&) {
        // The next check retries.
      }
      is_resigning_ = false;
    }).detach();
  } catch (const std::exception&) {
    is_resigning_ = false;  // there was no memory or no thread; the next call retries
  }
}

void NodeServer::directory_released() {
  resignation_.reset();
  is_released_ = true;
}

void NodeServer::close_after_fork() {
  node_.consensus().close_after_fork();
  gateway_.close_after_fork();
}

}  // namespace dqlite::extension
