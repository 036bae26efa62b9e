#include "extension/node/leader_dialer.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <thread>

#include "codec/base/threads/worker.h"
#include "extension/client/secure_connector.h"
#include "extension/node/health/node_condition.h"
#include "raft/net/local_peer.h"
#include "vfs/commit/replicator.h"

namespace dqlite::extension {

namespace {

constexpr std::chrono::seconds kDialTime{10};
constexpr std::chrono::milliseconds kLeaderCheckInterval{20};
// The kernel ends a link on which data or a keepalive probe stays unacknowledged for this long, instead of 15 minutes. Nothing
// else notices a dead link during a COMMIT, because the leader sends no reports then. If shorter, a leader whose disk stalls
// loses the large transaction that it is receiving.
constexpr int kUnacknowledgedMs = 10000;
constexpr int kProbeAfterSeconds = 10;
constexpr int kProbeIntervalSeconds = 2;

// Another user may have taken the port of a leader that has exited, and would be sent transactions. The socket has a user once it is
// accepted.
Status await_trusted_user(int socket, const std::string& directory, const std::string& address,
                          Deadline deadline) {
  for (std::chrono::microseconds pause{100};;
       pause = std::min<std::chrono::microseconds>(2 * pause, kLeaderCheckInterval)) {
    Status checked = raft::net::check_reached_user(socket, directory, address);
    if (checked.code() != Code::kNoQuorum || Clock::now() >= deadline) return checked;

    // A node says nothing before it is asked, so any input means that it has closed the connection.
    pollfd input{socket, POLLIN, 0};
    if (::poll(&input, 1, 0) > 0) return checked;
    std::this_thread::sleep_for(pause);
  }
}

Result<LeaseSocket> connect_for_leases(const std::string& address,
                                       const raft::tls::Security& security) noexcept {
  try {
    const Deadline deadline = Clock::now() + kDialTime;
    Result<OpenedSocket> socket = connect_securely(address, security, deadline, {});
    Status reached = socket.status();
    if (reached && security.owners_directory)
      reached =
          await_trusted_user(socket->descriptor.number(), *security.owners_directory, address, deadline);
    if (!reached) return Status(Code::kNoQuorum, "the leader is unreachable: " + reached.message());

    tune_for_leases(socket->descriptor.number());
    return LeaseSocket{std::move(socket->descriptor), std::move(socket->stream)};
  } catch (const std::exception&) {
    return Status(Code::kFull, "out of memory");
  }
}

}  // namespace

bool is_lease_client(ByteView first_bytes) {
  const size_t known = std::min(first_bytes.size(), codec::sharing::kPreamble.size());
  return known != 0 &&
         std::equal(first_bytes.data(), first_bytes.data() + known, codec::sharing::kPreamble.begin());
}

void tune_for_leases(int socket) {
  const int yes = 1;
  ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
  ::setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &yes, sizeof(yes));
  ::setsockopt(socket, IPPROTO_TCP, TCP_KEEPIDLE, &kProbeAfterSeconds, sizeof(kProbeAfterSeconds));
  ::setsockopt(socket, IPPROTO_TCP, TCP_KEEPINTVL, &kProbeIntervalSeconds, sizeof(kProbeIntervalSeconds));
  ::setsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &kUnacknowledgedMs, sizeof(kUnacknowledgedMs));
}

LeaderDialer::LeaderDialer(raft::Node& node, raft::tls::Security security)
    : node_(node), security_(std::move(security)) {}

Result<std::unique_ptr<vfs::Link>> LeaderDialer::dial(Deadline deadline) {
  const uint64_t term = peer();
  const raft::NodeStatus status = node_.recent_status();
  if (status.node_state == raft::NodeState::kStopped || status.node_state == raft::NodeState::kPoisoned)
    return Status(Code::kPoisoned, "this node has stopped");
  if (term == 0 || status.term != term || status.leader_address.empty())
    return Status(Code::kNoQuorum, silence());
  const Deadline until = std::min(deadline, Clock::now() + kLeaderCheckInterval);
  if (!mutex_.try_lock_until(until)) return Status(Code::kTimeout, silence());
  const MutexLock lock(mutex_, std::adopt_lock);
  if (!attempt_.valid() || attempt_term_ != term || attempt_endpoint_ != status.leader_endpoint) {
    attempt_ = base::run_detached("dqlite-dial", [address = status.leader_endpoint, security = security_] {
      return connect_for_leases(address, security);
    });
    attempt_term_ = term;
    attempt_endpoint_ = status.leader_endpoint;
  }
  if (attempt_.wait_until(until) != std::future_status::ready) return Status(Code::kTimeout, silence());
  Result<LeaseSocket> socket = attempt_.get();
  DQLITE_TRY(socket);
  const codec::sharing::Hello hello{.who = "member " + status.address,
                                    .cluster = status.identity.cluster_id.text(),
                                    .member = status.identity.node_id};
  return std::make_unique<vfs::Link>(std::move(socket->descriptor), hello, std::move(socket->stream));
}

std::string LeaderDialer::silence() {
  const raft::NodeStatus status = node_.recent_status();
  if (std::string obstacle = mtu_obstacle(status); !obstacle.empty()) return obstacle;

  const std::string& leader = status.leader_address;
  return leader.empty() ? vfs::kNoLeader : "the leader, " + leader + ", is not responding";
}

}  // namespace dqlite::extension
