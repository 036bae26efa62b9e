// Decides where `--forward` listens, and where connections go. Pure.
//
// A launcher forwards only to the running holder in its latest answer, and never to its own run. A majority has confirmed each
// answer, so any other holder is newer than the launcher's own runs. Each step of a chain of launchers thus leads to a later run,
// and there is no forwarding loop. Epochs are not compared, because a restore starts them again.
//
// A launcher whose program has a separate port also forwards to its own run. It never listens on that address, so a chain ends there.
//
// If the holder advertises TLS, its mapped ports are reached only through its node (codec/forwarder_socket.h), and never in plain text.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/net/address.h"
#include "codec/cluster_lock.h"

namespace dqlite::launcher {

// One `--forward`.
struct ForwardRule {
  enum class Form : uint8_t {
    kMapped,  // [HOST:]PORT:PROGRAM_PORT: other launchers connect to the holder's relay
    kShared,  // [HOST:]PORT: the launcher and the program take turns on one port
    kDirect,  // with --forward-to: all launchers connect to the program
  };

  Form form = Form::kMapped;
  base::Address listen{};
  base::Address program{};
  bool is_remote = true;  // false if the program may see the clients of a mapped port as 127.0.0.1

  [[nodiscard]] bool is_mapped() const { return form == Form::kMapped; }
  [[nodiscard]] bool shares_port() const { return form == Form::kShared; }
};

// Reads a mapped or a shared port.
std::optional<ForwardRule> parse_forward_rule(std::string_view text);

// Returns LockRequest::forward, which tells the other launchers where to connect: [HOST]:PORT for one rule, and a list such as
// ":8080:8000,:25" for several. With `offers_tls` and a mapped port, it is a list that ends with ",tls".
std::string advertise_forward_rules(const std::vector<ForwardRule>& rules, bool offers_tls = false);

struct ForwardTarget {
  std::vector<std::string> hosts{};  // in the order in which they are tried
  uint16_t port = 0;
  bool is_local = false;      // true if it is the program on this machine
  bool may_be_relay = false;  // true if it may accept a connection before the program does
  bool needs_source = false;  // true if clients from the network must not reach it from a loopback address
  std::string source{};       // the preferred host for that; may be empty
  uint64_t tls_port_id = 0;   // for the preamble, if the target is a node; 0 in plain text

  [[nodiscard]] bool is_set() const { return !hosts.empty(); }
  // Returns the first address. The target must be set.
  [[nodiscard]] std::string text() const { return base::Address{hosts.front(), port}.text(); }
  bool operator==(const ForwardTarget&) const = default;
  static void fields(auto& m, auto& each) {
    each(m.hosts, m.port, m.is_local, m.may_be_relay, m.needs_source, m.source, m.tls_port_id);
  }
};

struct ForwardRoute {
  base::Address listen{};            // unset if the port must be free
  ForwardTarget target{};            // unset if new connections must be held
  uint64_t epoch = 0;                // of the target
  bool is_program_stopping = false;  // true if a closed target is expected
  uint64_t own_port_id = 0;          // set if other forwarders reach this one through its node

  static void fields(auto& m, auto& each) {
    each(m.listen, m.target, m.epoch, m.is_program_stopping, m.own_port_id);
  }
};

struct ForwardFailure {
  static constexpr int kUnresolved = -1;
  static constexpr int kLoop = -2;
  static constexpr int kNoSource = -3;
  static constexpr int kNoKey = -4;
  static constexpr int kKeyRefused = -5;

  std::string address{};
  int error = 0;  // one of the above, or a value of errno
};

// Returns the option that maps the ports, with the host of `rule`.
std::string mapped_option(const ForwardRule& rule, uint16_t port, uint16_t program_port);
// Returns the line that tells at which address the program sees forwarded visitors, or an empty text if there are no rules.
std::string shared_address_notice(const std::vector<ForwardRule>& rules);
// Returns a message with the address, the error and the remedy.
std::string explain_forward_failure(const ForwardRule& rule, const ForwardTarget& target,
                                    const ForwardFailure& failure);

class ForwardRouter {
 public:
  explicit ForwardRouter(std::vector<ForwardRule> rules) : rules_(std::move(rules)), routes_(rules_.size()) {}

  [[nodiscard]] const std::vector<ForwardRule>& rules() const { return rules_; }
  // Returns one route for each rule.
  [[nodiscard]] const std::vector<ForwardRoute>& routes() const { return routes_; }
  // Returns LockRequest::forward for this launcher.
  [[nodiscard]] std::string advertisement() const {
    return advertise_forward_rules(rules_, key_.encrypts_forwarding);
  }
  // Returns the path of the node's key if the forwarder needs it now or as the holder, or else an empty text.
  [[nodiscard]] std::string key_path() const;
  // True if `--forward-to` is a loopback address, which the other members cannot reach.
  [[nodiscard]] bool is_program_unreachable() const;

  // Updates the routes after a confirmed answer. `claim` is this launcher's.
  void follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting);
  // Called when the last claim that was passed to `follow` starts its program. Routes the shared ports to that program, and
  // returns the addresses that must become free.
  std::vector<base::Address> yield_shared_ports();
  // Called when this launcher's program has ended. No answer may follow, if the node is cut off.
  void expect_closed_targets() {
    for (ForwardRoute& route : routes_) route.is_program_stopping = true;
  }

 private:
  [[nodiscard]] base::Address listen_address(const ForwardRule& rule) const;
  [[nodiscard]] ForwardTarget local_target(const ForwardRule& rule) const;
  [[nodiscard]] ForwardTarget node_target(const codec::LockView& lock, const base::Address& port) const;
  [[nodiscard]] ForwardTarget target_of(size_t index, const codec::LockView& lock) const;

  const std::vector<ForwardRule> rules_;
  std::vector<ForwardRoute> routes_;
  std::string own_host_;  // empty if the node has no address
  codec::NodeKey key_;
  uint64_t claim_ = 0;
  uint64_t started_claim_ = 0;

  codec::Fence holder_;
  std::string holder_endpoint_host_;  // where the node has last reached that holder; may be empty
};

}  // namespace dqlite::launcher
