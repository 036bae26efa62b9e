#include "extension/node/leader_dialer.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>

#include "codec/base/threads/worker.h"
#include "extension/client/secure_connector.h"
#include "extension/node/health/node_condition.h"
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

Result<LeaseSocket> connect_for_leases(const std::string& address,
                                       const raft::tls::Security& security) noexcept {
  try {
    Result<OpenedSocket> socket = connect_securely(address, security, Clock::now() + kDialTime, {});
    if (!socket) return Status(Code::kNoQuorum, "the leader is unreachable: " + socket.status().message());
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
