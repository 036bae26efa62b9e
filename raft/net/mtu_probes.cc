#include "raft/net/mtu_probes.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/net/socket_address.h"
#include "raft/net/frame.h"

namespace dqlite::raft::net {
namespace {

// TCP repeats a lost SYN after this time. If it were longer, a path that also loses small packets would count.
constexpr uint64_t kMtuProbeMs = 1000;
// Pause after a probe that has found nothing. It grows in a large cluster, to at most one probe a second for all paths.
constexpr uint64_t kMtuPauseMs = 10000;
// Longer than the time between two attempts to join, or the verdict would be lost between them.
constexpr uint64_t kMtuWatchMs = 30000;

}  // namespace

void MtuVerdict::add(Outcome outcome) {
  if (outcome == Outcome::kUnacknowledged) {
    if (++lost_ >= kLostProbes) drops_large_packets_ = true;
    return;
  }

  // One lost SYN does not end the verdict.
  if (outcome == Outcome::kAcknowledged || lost_ == 0) drops_large_packets_ = false;
  lost_ = 0;
}

// A socket that is polled at each tick, because no event reports an acknowledgement.
class MtuProbes::Probe {
 public:
  Probe(base::Descriptors& descriptors, const base::SocketAddress& address)
      : descriptors_(descriptors), socket_(base::open_socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK)) {
    if (socket_ < 0) return;
    descriptors_.add(socket_);

    // Otherwise the kernel would retransmit a lost segment for minutes after the close.
    const linger reset{.l_onoff = 1, .l_linger = 0};
    (void)::setsockopt(socket_, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    (void)::connect(socket_, address.get(), address.length);
  }
  ~Probe() {
    if (socket_ < 0) return;
    descriptors_.remove(socket_);
    base::close_descriptor(socket_);
  }
  Probe(const Probe&) = delete;
  Probe& operator=(const Probe&) = delete;

  void send_if_connected() {
    if (has_sent() || events() != POLLOUT) return;

    int segment_bytes = 0;
    socklen_t size = sizeof(segment_bytes);
    if (::getsockopt(socket_, IPPROTO_TCP, TCP_MAXSEG, &segment_bytes, &size) != 0) return;

    Bytes ping = begin_frame(0);
    ping.resize(std::max(ping.size(), static_cast<size_t>(segment_bytes)));
    ping = seal_frame(FrameType::kPing, std::move(ping));
    sent_bytes_ = ::send(base::writable_descriptor(socket_), ping.data(), ping.size(), MSG_NOSIGNAL);
  }

  [[nodiscard]] bool has_sent() const { return sent_bytes_ > 0; }

  // A socket that the other node has closed answers the segment with a reset.
  [[nodiscard]] bool has_arrived() const {
    if (!has_sent()) return false;

    int unacknowledged = 0;
    (void)::ioctl(socket_, TIOCOUTQ, &unacknowledged);
    return unacknowledged < sent_bytes_ || (events() & POLLHUP) != 0;
  }

 private:
  [[nodiscard]] int events() const {
    pollfd polled{socket_, POLLOUT, 0};
    (void)::poll(&polled, 1, 0);
    return polled.revents;
  }

  base::Descriptors& descriptors_;
  const int socket_;
  ssize_t sent_bytes_ = 0;
};

struct MtuProbes::Path {
  base::Address address;
  base::SocketAddress socket_address{};
  uint64_t watched_ms = 0;
  uint64_t due_ms = 0;  // when the newest probe is judged, or the next one begins
  std::list<Probe> probes{};
  MtuVerdict verdict{};
};

MtuProbes::MtuProbes(base::Descriptors& descriptors) : descriptors_(descriptors) {}

MtuProbes::~MtuProbes() = default;

void MtuProbes::watch(const base::Address& address, uint64_t now_ms) {
  if (const auto known = std::ranges::find(paths_, address, &Path::address); known != paths_.end()) {
    known->watched_ms = now_ms;
    return;
  }

  const std::optional<base::SocketAddress> numeric = base::numeric_socket_address(address);
  if (numeric && !numeric->is_loopback())
    paths_.push_back({.address = address, .socket_address = *numeric, .watched_ms = now_ms});
}

void MtuProbes::tick(uint64_t now_ms) {
  paths_.remove_if([now_ms](const Path& path) { return now_ms >= path.watched_ms + kMtuWatchMs; });
  for (Path& path : paths_) step(path, now_ms);
}

// Unacknowledged probes stay open beside the next ones, so that a slow path has several seconds to deliver one.
void MtuProbes::step(Path& path, uint64_t now_ms) {
  using enum MtuVerdict::Outcome;
  const auto end_round = [&](MtuVerdict::Outcome outcome) {
    path.verdict.add(outcome);
    path.probes.clear();
    path.due_ms = now_ms;
    if (!path.verdict.drops_large_packets())
      path.due_ms += std::max<uint64_t>(kMtuPauseMs, paths_.size() * kMtuProbeMs);
  };

  if (std::ranges::any_of(path.probes, &Probe::has_arrived)) return end_round(kAcknowledged);
  if (now_ms < path.due_ms) {
    if (!path.probes.empty()) path.probes.back().send_if_connected();
    return;
  }

  if (!path.probes.empty()) {
    if (!path.probes.back().has_sent()) return end_round(kUnconnected);
    path.verdict.add(kUnacknowledged);
  }
  if (path.probes.size() == MtuVerdict::kLostProbes) path.probes.pop_front();
  path.probes.emplace_back(descriptors_, path.socket_address);
  path.due_ms = now_ms + kMtuProbeMs;
}

void MtuProbes::clear() {
  paths_.clear();
}

bool MtuProbes::drops_large_packets(const base::Address& address) const {
  const auto path = std::ranges::find(paths_, address, &Path::address);
  return path != paths_.end() && path->verdict.drops_large_packets();
}

std::string mtu_message(const std::string& target) {
  return "large packets do not reach " + target +
         ", although small ones do: the likely cause is a wrong MTU, as in a tunnel or VPN; lower the MTU of the "
         "machines' network interfaces to that of the path";
}

}  // namespace dqlite::raft::net
