// Decides where `--forward` listens, and where connections go. Pure.
//
// A launcher forwards only to the running holder in its latest answer, and never to its own run. A majority has confirmed each
// answer, so any other holder is newer than the launcher's own runs. Each step of a chain of launchers thus leads to a later run,
// and there is no forwarding loop. Epochs are not compared, because a restore starts them again.
//
// With `--forward-to`, a launcher also forwards to its own run. It never listens on that address, so a chain ends there.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "codec/cluster_lock.h"

namespace dqlite::launcher {

struct HostAndPort {
  std::string host{};  // without brackets; may be empty
  uint16_t port = 0;   // 0 if there is no address

  [[nodiscard]] bool is_set() const { return port != 0; }
  [[nodiscard]] std::string text() const;
  bool operator==(const HostAndPort&) const = default;
  static void fields(auto& m, auto& each) { each(m.host, m.port); }
};

// Reads PORT, :PORT, HOST:PORT or [IPv6]:PORT.
std::optional<HostAndPort> parse_host_and_port(std::string_view text);

struct ForwardRoute {
  HostAndPort listen{};  // unset if the port must be free
  HostAndPort target{};  // unset if new connections must be held
  uint64_t epoch = 0;    // of the target

  static void fields(auto& m, auto& each) { each(m.listen, m.target, m.epoch); }
};

class ForwardRouter {
 public:
  // Takes the values of `--forward` and, if it is given, `--forward-to`.
  explicit ForwardRouter(HostAndPort address, const HostAndPort& program = {})
      : address_(std::move(address)), program_(program.is_set() ? program : address_) {}

  [[nodiscard]] bool is_enabled() const { return address_.is_set(); }
  [[nodiscard]] const HostAndPort& program_address() const { return program_; }
  // True if the launcher and the program take turns on one port.
  [[nodiscard]] bool shares_port() const { return program_ == address_; }
  // True if `--forward-to` is a loopback address, which the other members cannot reach.
  [[nodiscard]] bool is_program_unreachable(const std::string& own_address) const;

  // Returns the route after a confirmed answer. `claim` is this launcher's.
  const ForwardRoute& follow(const codec::LockAnswer& answer, uint64_t claim);
  // Called when the last claim that was passed to `follow` starts its program.
  void note_program_started() { started_claim_ = claim_; }
  // Returns where the launcher listens while it may. Unset before the first answer.
  [[nodiscard]] const HostAndPort& listen_address() const { return listen_address_; }

 private:
  [[nodiscard]] HostAndPort target_of(const codec::LockAnswer& answer) const;

  const HostAndPort address_;
  const HostAndPort program_;
  HostAndPort listen_address_;
  ForwardRoute route_;
  uint64_t claim_ = 0;
  uint64_t started_claim_ = 0;
};

}  // namespace dqlite::launcher
