// Finds network paths that carry small packets and silently drop large ones, as a tunnel with a wrong MTU does.
//
// A probe is a TCP connection that sends one segment of the maximum size. The kernel of the other side acknowledges it, so
// the result depends neither on that node's load nor on its version or key. The probe cannot use a member's link, because
// a lost segment would block the heartbeats behind it, and because the TLS handshake of the link may already be too large.
// The segment is a ping of zeros without a hello, which the other node refuses.
//
// Loop thread only; no call blocks. A probe that cannot be made decides nothing.
#pragma once

#include <cstdint>
#include <list>
#include <string>

#include "codec/base/io/descriptors.h"
#include "codec/base/net/address.h"

namespace dqlite::raft::net {

// Decides from the probes of one path, which begin one after the other, whether it drops large packets.
class MtuVerdict {
 public:
  enum class Outcome : uint8_t {
    kAcknowledged,    // the segment of any open probe has arrived
    kUnacknowledged,  // none has, although the newest probe has connected in time
    kUnconnected,     // small packets are lost or slow, too
  };
  // With fewer, congestion could cause an alarm, and so could a path on which TCP finds the MTU itself (tcp_mtu_probing).
  static constexpr size_t kLostProbes = 7;

  void add(Outcome outcome);
  [[nodiscard]] bool drops_large_packets() const { return drops_large_packets_; }

 private:
  size_t lost_ = 0;  // in a row
  bool drops_large_packets_ = false;
};

class MtuProbes {
 public:
  explicit MtuProbes(base::Descriptors& descriptors);
  ~MtuProbes();

  // Probes the numeric `address` regularly, as long as this call is repeated. Ignores loopback addresses.
  void watch(const base::Address& address, uint64_t now_ms);
  void tick(uint64_t now_ms);
  void clear();
  [[nodiscard]] bool drops_large_packets(const base::Address& address) const;

 private:
  class Probe;
  struct Path;

  void step(Path& path, uint64_t now_ms);

  base::Descriptors& descriptors_;
  std::list<Path> paths_;
};

// Returns the message for a path that drops large packets. `target` names its other end.
std::string mtu_message(const std::string& target);

}  // namespace dqlite::raft::net
