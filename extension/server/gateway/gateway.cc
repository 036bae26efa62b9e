#include "extension/server/gateway/gateway.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <exception>
#include <memory>
#include <new>
#include <thread>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/threads/thread.h"
#include "extension/node/start/backoff.h"
#include "extension/server/gateway/client_database.h"
#include "extension/server/gateway/cluster_requests.h"
#include "extension/server/gateway/database_dump.h"

namespace dqlite::extension {
namespace {

// The session of one client: takes its requests one after the other, and answers each.
//
// A session has a thread of its own, as an application's connection has. So a long statement, a COMMIT that
// waits for a majority and a client that waits for the write lock delay nobody else, and the holder of the write lock
// can always continue. A transaction that is idle for too long is rolled back; the client's next request fails with
// the reason.
//
// When the node stops, a running COMMIT completes, other statements are interrupted, and every further request
// is answered with "not leader" as soon as another member leads.
class ClientSession {
 public:
  // All four must outlive this object.
  ClientSession(LocalNode& node, ClientSocket& socket, Service& service, MemberNumbers& numbers)
      : node_(node),
        socket_(socket),
        service_(service),
        idle_ms_(node.settings().client_limits.idle_ms),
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

using Arrival = ClientSocket::Arrival;
using codec::ClientFailure;
using codec::ClientRequest;
using codec::RequestType;

// Clients expect this value, but never send the heartbeats that it is for.
constexpr uint64_t kHeartbeatMs = 15000;
constexpr std::chrono::milliseconds kLongestElection{2000};
constexpr std::chrono::milliseconds kLeaderPollInterval{5};

bool changes_members(RequestType type) {
  return type == RequestType::kAdd || type == RequestType::kAssign || type == RequestType::kRemove ||
         type == RequestType::kTransfer || type == RequestType::kWeight;
}

void ClientSession::run() {
  uint64_t protocol = 0;
  if (socket_.receive_protocol(protocol) != Arrival::kWhole) return;
  is_legacy_ = protocol == codec::kLegacyClientProtocol;
  if (!is_legacy_ && protocol != codec::kClientProtocol) return;
  while (true) {
    switch (socket_.receive(database_.in_transaction() ? idle_ms_ : -1)) {
      case Arrival::kWhole:
        answer();
        break;
      case Arrival::kIdle:
        database_.roll_back({SQLITE_ABORT_ROLLBACK,
                             "transaction rolled back: it was idle for " + std::to_string(idle_ms_) +
                                 " ms; to allow more time, raise idle= in the URI that starts the node"});
        break;
      case Arrival::kTooLong:
        socket_.send(
            codec::encode_failure({SQLITE_TOOBIG, "request too large: the limit is " +
                                                      std::to_string(kLongestRequest >> 20) + " MB"}));
        if (!socket_.skip_body()) return;
        break;
      case Arrival::kClosed:
        return;
    }
  }
}

void ClientSession::answer() {
  Failure failure;
  try {
    const Result<ClientRequest> request = codec::decode_request(socket_.header(), socket_.body());
    failure = request ? handle(*request) : ClientFailure{kUnknownRequest, request.status().message()};
  } catch (const std::bad_alloc&) {  // without an answer a driver may retry what was done
    failure = ClientFailure{SQLITE_NOMEM, "out of memory"};
  }
  if (!failure) return;
  const Service::Answer answer(service_);
  if (failure->code == kNotLeaderFailure) wait_for_next_leader();
  // A client that interrupts a request gets one answer for both.
  const bool was_interrupted =
      failure->code == SQLITE_INTERRUPT && socket_.poll_interest() == ClientSocket::Interest::kInterrupt;
  if (!was_interrupted) socket_.send(codec::encode_failure(*failure));
}

// Delays the answer "not leader" until this node knows the new leader: clients that get it search for the
// leader at once, and Go's driver only once. This takes milliseconds if leadership was handed over, and an
// election if it was lost.
void ClientSession::wait_for_next_leader() {
  const auto deadline = std::chrono::steady_clock::now() + kLongestElection;
  const auto is_open = [this] {
    const raft::NodeState node_state = node_.consensus().node_state();
    return node_state == raft::NodeState::kLeader || node_state == raft::NodeState::kLeaderless;
  };
  while (is_open() && std::chrono::steady_clock::now() < deadline) {
    const ClientSocket::Interest interest = socket_.poll_interest();
    if (interest == ClientSocket::Interest::kGone || interest == ClientSocket::Interest::kInterrupt) return;
    std::this_thread::sleep_for(kLeaderPollInterval);
  }
}

// A client that was told by this node that it leads has come to the right node, but Go's driver reports a
// refused OPEN to the program. So OPEN appears to succeed, and the first statement is refused instead, which
// the driver takes to the new leader.
Failure ClientSession::open(const ClientRequest& request) {
  Failure failure = database_.handle(request);
  if (!failure || failure->code != kNotLeaderFailure || !cluster_.has_named_this_node()) return failure;
  socket_.send(codec::encode_database(0));
  return {};
}

Failure ClientSession::handle(const ClientRequest& request) {
  if (socket_.rights() != raft::tls::Rights::kNode && changes_members(request.type))
    return ClientFailure{
        SQLITE_AUTH,
        "permission denied: a client key cannot change the cluster membership; use the cluster key"};
  switch (request.type) {
    case RequestType::kLeader:
      return cluster_.leader(is_legacy_, service_.is_over());
    case RequestType::kClient:  // the first request of a driver; nodes never send it
      database_.serve_driver();
      socket_.send(codec::encode_welcome(kHeartbeatMs));
      return {};
    case RequestType::kInterrupt:  // the request that it was meant for has ended
      socket_.send(codec::encode_empty());
      return {};
    case RequestType::kOpen:
      return open(request);
    case RequestType::kPrepare:
    case RequestType::kFinalize:
    case RequestType::kExec:
    case RequestType::kQuery:
    case RequestType::kExecSql:
    case RequestType::kQuerySql:
      return database_.handle(request);
    case RequestType::kDump:
      return send_dump(node_.access(), node_.settings().timeout_ms, socket_, request);
    case RequestType::kCluster:
      return cluster_.members(request);
    case RequestType::kDescribe:
      return cluster_.describe(request);
    case RequestType::kHealth:
      return cluster_.health(request);
    case RequestType::kWeight:
      return cluster_.set_weight(request);
    case RequestType::kAdd:
      return cluster_.add(request);
    case RequestType::kAssign:
      return cluster_.assign(request);
    case RequestType::kRemove:
      return cluster_.change_members(raft::MemberAction::kRemove, request.number);
    case RequestType::kTransfer:
      return cluster_.change_members(raft::MemberAction::kTransfer, request.number);
  }
  return ClientFailure{kUnknownRequest, "unrecognized request type"};
}

// The limits of connections that may only ask for the node's health. A member sends that request at once, and then disconnects.
constexpr int kMostHealthThreads = 16;
constexpr int kHealthRequestMs = 2000;

// A client's TCP may delay the acknowledgement of an answer for 200 ms.
constexpr std::chrono::milliseconds kLongestAcknowledgement{250};

// Returns false if SQLite was built for a single thread, or set to one with sqlite3_config(): its connections
// then have no mutex, even if one is asked for.
bool sqlite_has_threads() {
  if (sqlite3_threadsafe() == 0 || vfs::lacks_mutexes()) return false;
  sqlite3* probe = nullptr;
  constexpr int kFlags =
      SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_MEMORY | SQLITE_OPEN_FULLMUTEX;
  const int rc = sqlite3_open_v2(":memory:", &probe, kFlags, nullptr);
  const bool has_mutex = rc == SQLITE_OK && sqlite3_db_mutex(probe) != nullptr;
  sqlite3_close(probe);
  return has_mutex;
}

// Returns an empty text if this process can serve clients.
std::string why_no_service() {
  const bool has_threads = Gateway::may_call_sqlite();
  const std::string reason = vfs::why_no_clients();
  return reason.empty() && !has_threads ? "the SQLite library in this process is single-threaded" : reason;
}

}  // namespace

bool Gateway::may_call_sqlite() {
  static const bool has_threads = sqlite_has_threads();
  return has_threads;
}

void Gateway::begin() {
  int most_clients = node_.settings().client_limits.clients;
  if (const std::string reason = why_no_service(); most_clients != 0 && !reason.empty()) {
    node_.health().clients().set_problem("cannot serve clients: " + reason);
    most_clients = 0;
  }
  if (most_clients != 0) remove_old_dumps(node_.databases().paths().node_directory);

  const MutexLock lock(mutex_);
  most_clients_ = most_clients;
  accepts_ = true;
}

void Gateway::client_arrived(raft::net::ClientArrival arrival) {
  const MutexLock lock(mutex_);
  const bool has_room = client_threads_ < most_clients_;
  const bool may_ask_health =
      arrival.rights == raft::tls::Rights::kNode && health_threads_ < kMostHealthThreads;
  if (!accepts_ || (!has_room && !may_ask_health)) return refuse(arrival);

  try {
    start(arrival, has_room ? Admission::kClient : Admission::kHealthOnly);
  } catch (const std::exception& error) {
    node_.health().clients().set_problem(std::string("client connection refused: cannot start a thread: ") +
                                         error.what());
    refuse(arrival);
  }
}

// Throws if no thread can be started, and leaves `arrival` as it was then.
void Gateway::start(raft::net::ClientArrival& arrival, Admission admission) {
  const auto shared = std::make_shared<raft::net::ClientArrival>(std::move(arrival));
  try {
    base::start_thread("dqlite-client", [this, shared, admission] {
      serve(std::move(*shared), admission);
    }).detach();
  } catch (const std::exception&) {
    arrival = std::move(*shared);
    throw;
  }
  threads_of(admission)++;
}

Result<int> connect_in_process(const std::function<void(int)>& start_thread) {
  int ends[2];
  if (base::open_socket_pair(SOCK_NONBLOCK, ends) != 0) {
    return Status(Code::kBusy, std::string("cannot create a socket: ") + std::strerror(errno));
  }
  try {
    start_thread(ends[1]);
    return ends[0];
  } catch (const std::exception& error) {
    for (const int end : ends) base::close_descriptor(end);
    return Status(Code::kBusy, std::string("cannot start a thread: ") + error.what());
  }
}

Result<int> Gateway::connect_own() {
  if (const std::string reason = why_no_service(); !reason.empty()) {
    return Status(Code::kRefused, "dqlite_exec() and dqlite_query() are unavailable on this node: " + reason +
                                      "; this node is the leader, so run the statement directly");
  }
  return connect_in_process([this](int descriptor) {
    const MutexLock lock(mutex_);
    raft::net::ClientArrival arrival{descriptor};
    start(arrival, Admission::kClient);
  });
}

// Returns the answer for a client that is refused. It is empty if the node has no problem with clients.
Bytes Gateway::note_refusal(bool is_for_limit) {
  if (is_for_limit && most_clients_ != 0) {
    node_.health().clients().set_problem("too many clients: a connection was refused because the limit of " +
                                         std::to_string(most_clients_) +
                                         " was reached; raise clients= in the URI that starts the node");
  }
  const std::string reason = node_.health().clients().problem();
  return reason.empty() ? Bytes() : codec::encode_failure({SQLITE_BUSY, reason});
}

// Clients take whatever they find for the answer to their first request.
void Gateway::refuse(raft::net::ClientArrival& arrival) {
  if (const Bytes answer = note_refusal(accepts_ && client_threads_ >= most_clients_); !answer.empty())
    (void)arrival.stream.send(arrival.descriptor, answer, [] { return false; });
  base::close_descriptor(arrival.descriptor);
}

void Gateway::list(ClientSocket& socket, Admission admission) {
  const MutexLock lock(mutex_);
  sockets_.emplace(&socket, admission);
  if (admission == Admission::kClient) node_.health().clients().set_connected(++connected_);
}

void Gateway::unlist(ClientSocket& socket) {
  const MutexLock lock(mutex_);
  if (sockets_.extract(&socket).mapped() == Admission::kClient)
    node_.health().clients().set_connected(--connected_);
}

void Gateway::serve(raft::net::ClientArrival arrival, Admission admission) {
  try {
    const bool is_client = admission == Admission::kClient;
    ClientSocket socket(std::move(arrival), descriptors_, service_,
                        is_client ? node_.settings().client_limits.idle_ms : kHealthRequestMs);
    list(socket, admission);
    struct Listed {
      ~Listed() { gateway.unlist(socket); }
      Gateway& gateway;
      ClientSocket& socket;
    } listed{*this, socket};

    if (!service_.is_over())
      is_client ? ClientSession(node_, socket, service_, member_numbers_).run() : serve_health(socket);
  } catch (const std::exception& error) {
    base::queue_log(std::string("client connection closed after an error: ") + error.what());
  }
  const MutexLock lock(mutex_);
  threads_of(admission)--;
  changed_.notify_all();
}

// Answers requests for the node's health, and refuses the connection at any other. Never calls SQLite.
void Gateway::serve_health(ClientSocket& socket) {
  uint64_t protocol = 0;
  if (socket.receive_protocol(protocol) != Arrival::kWhole) return;

  ClusterRequests cluster(node_, socket, member_numbers_);
  bool has_asked = false;
  while (protocol == codec::kClientProtocol) {
    const Arrival arrival = socket.receive(kHealthRequestMs);
    if (arrival == Arrival::kClosed || (arrival == Arrival::kIdle && has_asked)) return;
    if (arrival != Arrival::kWhole) break;

    const Result<ClientRequest> request = codec::decode_request(socket.header(), socket.body());
    if (!request || request->type != RequestType::kHealth) break;

    has_asked = true;
    if (const Failure failure = cluster.health(*request)) socket.send(codec::encode_failure(*failure));
  }

  Bytes answer;
  {
    const MutexLock lock(mutex_);
    answer = note_refusal(true);
  }
  if (!answer.empty()) socket.send(answer);
}

void Gateway::end_service(Deadline deadline) {
  {
    const MutexLock lock(mutex_);
    accepts_ = false;
  }
  service_.end(Service::Phase::kNodeStops);
  (void)service_.wait_empty(deadline);
}

// False: a client may still lack an answer.
bool Gateway::end_by_reset() {
  const MutexLock lock(mutex_);
  bool has_all = true;
  for (const auto& [socket, admission] : sockets_) has_all &= socket->end_by_reset();
  return has_all;
}

void Gateway::stop(Deadline deadline) {
  end_service(deadline);
  if (service_.phase() == Service::Phase::kProcessExits) (void)service_.wait_answered(deadline);
  const Deadline acknowledged_by = std::min(deadline, Clock::now() + kLongestAcknowledgement);
  for (Backoff backoff; !end_by_reset() && backoff.pause(acknowledged_by);) {
  }
  // When the process exits, requests are answered to the last, and the exit closes the sockets.
  if (service_.phase() == Service::Phase::kProcessExits) return;
  const MutexLock lock(mutex_);
  for (const auto& [socket, admission] : sockets_) socket->hang_up();
  while (client_threads_ + health_threads_ != 0 && changed_.wait_until(mutex_, deadline)) {
  }
}

}  // namespace dqlite::extension
