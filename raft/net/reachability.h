// Finds out whether other nodes can connect to this one.
//
// A member that accepts a hello connects back at once (Transport::hello_received). So if members answer this
// node for a while and none has a connection to it, its address does not lead to this process. That is the
// case in a container that publishes no port, behind a firewall, and with a wrong `advertise=`.
//
// Loop thread only.
#pragma once

#include <cstdint>
#include <optional>

namespace dqlite::raft::net {

enum class Reachability : uint8_t {
  kStarting,     // no node has connected yet, and it is too early to tell
  kNeverCalled,  // no node has connected since the start; the others may be down
  kCalled,       // a node has connected, and nothing suggests that the next one cannot
  kUnreachable,  // members answer this node, and none connects to it
};

class ReachabilityTracker {
 public:
  // A member may be in an attempt to connect that began before this node listened. That attempt times out
  // within this time.
  static constexpr uint64_t kCallBackMs = 3000;

  void note_hello() { was_called_ = true; }
  // `is_outbound_only`: see Network::is_outbound_only.
  void observe(bool is_outbound_only, uint64_t now_ms) {
    if (!started_ms_) started_ms_ = now_ms;
    if (!is_outbound_only) outbound_only_since_ms_.reset();
    if (is_outbound_only && !outbound_only_since_ms_) outbound_only_since_ms_ = now_ms;
    now_ms_ = now_ms;
  }

  [[nodiscard]] Reachability reachability() const {
    if (has_lasted(outbound_only_since_ms_)) return Reachability::kUnreachable;
    if (was_called_) return Reachability::kCalled;
    const bool is_decided = has_lasted(started_ms_) && !outbound_only_since_ms_;
    return is_decided ? Reachability::kNeverCalled : Reachability::kStarting;
  }

 private:
  [[nodiscard]] bool has_lasted(const std::optional<uint64_t>& since_ms) const {
    return since_ms && now_ms_ >= *since_ms + kCallBackMs;
  }

  bool was_called_ = false;
  uint64_t now_ms_ = 0;
  std::optional<uint64_t> started_ms_;
  std::optional<uint64_t> outbound_only_since_ms_;
};

}  // namespace dqlite::raft::net
