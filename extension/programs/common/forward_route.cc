#include "extension/programs/common/forward_route.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <limits>

#include "codec/base/net/socket_address.h"
#include "codec/base/text/lists.h"
#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::launcher {
namespace {

// The epoch of a route to a program that has taken the port over. It differs from that of any answer.
constexpr uint64_t kYieldedEpoch = std::numeric_limits<uint64_t>::max();
// Follows the advertised rules. It is no valid rule, so a launcher that does not know it uses the public port.
constexpr std::string_view kTlsWord = ",tls";

// Returns the number, never 0, by which a preamble names a port of a lock.
uint64_t port_id_of(const std::string& lock_name, const base::Address& listen) {
  return codec::checksum(write_fields(lock_name, listen.text())) | 1;
}

bool is_ipv4_host(const std::string& host) {
  const std::optional<base::SocketAddress> numeric = base::numeric_socket_address({host});
  return numeric && numeric->family() == AF_INET;
}

bool is_loopback_host(const std::string& host) {
  return base::Address{host}.is_loopback();
}

// Returns nothing if the host is a number, and so is meant as a port. The host "0" is short for 0.0.0.0.
std::optional<base::Address> parse_forward_listener(std::string_view text) {
  std::optional<base::Address> address = base::parse_host_and_port(text);
  if (!address || address->host.empty() || address->host == "0") return address;
  if (address->host.find_first_not_of("0123456789") == std::string::npos) return std::nullopt;
  return address;
}

std::string host_of_member(const std::string& address) {
  return base::parse_host_and_port(address).value_or(base::Address{}).host;
}

std::vector<ForwardRule> parse_advertised_rules(std::string_view text) {
  std::vector<ForwardRule> rules;
  for (const std::string& item : base::parts_of(text, ",")) {
    if (const std::optional<ForwardRule> rule = parse_forward_rule(item)) rules.push_back(*rule);
  }
  return rules;
}

// Returns 0 if the rules have no port in common. The clients' port counts more than the program's.
int rule_similarity(const ForwardRule& one, const ForwardRule& other) {
  return (one.listen.port == other.listen.port ? 2 : 0) + (one.program.port == other.program.port ? 1 : 0);
}

// Returns the rule that the holder advertises for `own[index]`, if any. During a rollout, its rules differ from this launcher's.
std::optional<ForwardRule> advertised_rule(const std::vector<ForwardRule>& own, size_t index,
                                           const std::string& advertised) {
  const std::vector<ForwardRule> offered = parse_advertised_rules(advertised);
  const auto similarity = [&](const ForwardRule& each) { return rule_similarity(own[index], each); };
  const auto best = std::ranges::max_element(offered, {}, similarity);
  if (best != offered.end() && similarity(*best) > 0) return *best;

  // If each launcher has its own ports, as on one machine, their order decides.
  const auto is_similar = [](const ForwardRule& one, const ForwardRule& other) {
    return rule_similarity(one, other) > 0;
  };
  const bool has_common_port = std::ranges::find_first_of(own, offered, is_similar) != own.end();
  if (!has_common_port && offered.size() == own.size()) return offered[index];
  return std::nullopt;
}

void add_target_host(ForwardTarget& target, const std::string& host) {
  if (!base::Address{host}.is_wildcard() && !std::ranges::contains(target.hosts, host))
    target.hosts.push_back(host);
}

std::string remedy_for_refusal(const ForwardRule& rule, const ForwardTarget& target) {
  const std::string port = std::to_string(target.port);
  if (target.is_local && rule.is_mapped())
    return "unless the program is still starting, let it listen on port " + port +
           ", or correct the last port of --forward" +
           (target.needs_source ? "; if it listens only on ::1, let it listen on 127.0.0.1" : "");
  if (target.may_be_relay && target.port != rule.program.port) {
    return "check that dqlite-run is running on that machine, that its --forward has no other host, and that no firewall rejects port " +
           port;
  }

  uint16_t client_port = rule.listen.port;
  if (client_port == target.port) client_port = target.port == 8080 ? 8000 : 8080;
  return "unless the program is still starting or a firewall rejects the port, let the program listen on that address, or, if it "
         "listens on loopback, use " +
         mapped_option(rule, client_port, target.port) + " on all machines";
}

std::string remedy_through_node(int error) {
  if (error == ECONNRESET || error == EPIPE)
    return "the node there has no forwarder for this port; check that dqlite-run runs on that machine with the same --forward, and "
           "can read the node's key";
  return "check that the node of that machine is running, and that the members can reach its port";
}

}  // namespace

std::optional<ForwardRule> parse_forward_rule(std::string_view text) {
  if (const std::optional<base::Address> shared = parse_forward_listener(text))
    return ForwardRule{ForwardRule::Form::kShared, *shared, *shared};

  const size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;

  const std::optional<base::Address> listen = parse_forward_listener(text.substr(0, colon));
  const std::optional<base::Address> program = base::parse_host_and_port(text.substr(colon));
  if (!listen || !program) return std::nullopt;
  return ForwardRule{ForwardRule::Form::kMapped, *listen, *program};
}

std::string advertise_forward_rules(const std::vector<ForwardRule>& rules, bool offers_tls) {
  const bool has_tls = offers_tls && std::ranges::any_of(rules, &ForwardRule::is_mapped);
  if (rules.size() == 1 && rules[0].is_mapped() && !has_tls) return rules[0].listen.text();

  std::string list;
  for (const ForwardRule& rule : rules) {
    if (!list.empty()) list += ',';
    if (rule.is_mapped()) list += rule.listen.text();
    list += rule.program.text();
  }
  if (has_tls) list += kTlsWord;
  return list;
}

std::string mapped_option(const ForwardRule& rule, uint16_t port, uint16_t program_port) {
  const bool keeps_host = !rule.listen.is_wildcard() && !rule.listen.is_loopback();
  const std::string listen = keeps_host ? base::Address{rule.listen.host, port}.text() : std::to_string(port);
  return "--forward " + listen + ":" + std::to_string(program_port);
}

std::string shared_address_notice(const std::vector<ForwardRule>& rules) {
  if (rules.empty()) return "";

  const bool has_mapped_port = std::ranges::any_of(rules, &ForwardRule::is_mapped);
  return std::string(has_mapped_port ? "all forwarded visitors" : "the visitors of each waiting machine") +
         " share one address: a limit for each client, such as on failed logins, locks them out together; "
         "if the program has one, put a proxy in front that sets X-Forwarded-For";
}

std::string explain_forward_failure(const ForwardRule& rule, const ForwardTarget& target,
                                    const ForwardFailure& failure) {
  const std::string failed = "cannot forward to " + failure.address + ": ";
  if (failure.error == ForwardFailure::kLoop)
    return failed +
           "that address leads back to this launcher; on each machine, give --forward an address of that machine only";
  if (failure.error == ForwardFailure::kUnresolved)
    return failed + "the name does not resolve; check the name server, or use an IP address";
  if (failure.error == ForwardFailure::kNoSource)
    return failed +
           "this machine has no address from which the program would not see a local client; give one in --listen, or add "
           "--forward-as-remote=off if the program does not trust local clients";
  if (failure.error == ForwardFailure::kNoKey || failure.error == ForwardFailure::kKeyRefused)
    return failed +
           "the forwarders have no key in common; on both machines, give dqlite-run the key of its node";

  const std::string cause = failed + std::strerror(failure.error) + "; ";
  if (failure.error == EADDRNOTAVAIL || failure.error == EADDRINUSE)
    return cause +
           "this machine has no free source port for that address; widen the sysctl net.ipv4.ip_local_port_range, or "
           "let clients keep their connections open";
  if (failure.error == EMFILE || failure.error == ENFILE || failure.error == ENOBUFS ||
      failure.error == ENOMEM)
    return cause + "this machine lacks descriptors or memory for another connection; raise its limits";
  if (target.tls_port_id != 0) return cause + remedy_through_node(failure.error);
  if (failure.error == ECONNREFUSED) return cause + remedy_for_refusal(rule, target);
  if (target.is_local)
    return cause + "check that the program accepts connections, and that the firewall allows local ones";
  return cause + "if that machine is running, open port " + std::to_string(target.port) +
         " between the members in the firewall";
}

bool ForwardRouter::is_program_unreachable() const {
  if (own_host_.empty() || is_loopback_host(own_host_)) return false;
  return std::ranges::any_of(rules_, [](const ForwardRule& rule) {
    return rule.form == ForwardRule::Form::kDirect && rule.program.is_loopback();
  });
}

std::string ForwardRouter::key_path() const {
  const bool offers_tls = advertisement().ends_with(kTlsWord);
  const bool has_tls_target =
      std::ranges::any_of(routes_, [](const ForwardRoute& route) { return route.target.tls_port_id != 0; });
  return offers_tls || has_tls_target ? key_.path : "";
}

void ForwardRouter::follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting) {
  const codec::LockView& lock = answer.lock;
  claim_ = claim;
  key_ = answer.key;
  own_host_ = host_of_member(answer.own_address);

  // A node that has lost its connection reports the member's address, which may be a name that no longer resolves.
  const bool is_resolved = !answer.holder_endpoint.empty() && answer.holder_endpoint != lock.address;
  if (lock.fence != holder_) holder_endpoint_host_.clear();
  if (is_resolved) holder_endpoint_host_ = host_of_member(answer.holder_endpoint);
  holder_ = lock.fence;

  const bool is_own = holder_.is_set() && (holder_.claim == claim || holder_.claim == started_claim_);
  const bool is_other_launcher_here =
      holder_.is_set() && !is_own && host_of_member(lock.address) == own_host_;

  for (size_t index = 0; index < rules_.size(); index++) {
    const ForwardRule& rule = rules_[index];
    if (rule.shares_port() && !is_waiting) continue;

    // The target of an epoch is kept, because a new leader does not know at once that the program runs.
    ForwardRoute& route = routes_[index];
    if (holder_.epoch != route.epoch) route = {};
    route.listen = rule.shares_port() && is_other_launcher_here ? base::Address{} : listen_address(rule);
    if (!lock.is_running || (is_own && rule.shares_port())) continue;

    route.target = is_own && rule.is_mapped() ? local_target(rule) : target_of(index, lock);
    const bool takes_tls = is_own && rule.is_mapped() && key_.encrypts_forwarding;
    route.own_port_id = takes_tls ? port_id_of(lock.name, rule.listen) : 0;
    route.epoch = holder_.epoch;
    route.is_program_stopping = lock.is_program_stopping();
  }
}

std::vector<base::Address> ForwardRouter::yield_shared_ports() {
  if (claim_ == 0) return {};
  started_claim_ = claim_;

  std::vector<base::Address> addresses;
  for (size_t index = 0; index < rules_.size(); index++) {
    if (!rules_[index].shares_port()) continue;

    routes_[index] = {.target = local_target(rules_[index]), .epoch = kYieldedEpoch};
    addresses.push_back(listen_address(rules_[index]));
  }
  return addresses;
}

base::Address ForwardRouter::listen_address(const ForwardRule& rule) const {
  if (rule.listen.host.empty() && is_loopback_host(own_host_)) return {own_host_, rule.listen.port};
  return rule.listen;
}

ForwardTarget ForwardRouter::local_target(const ForwardRule& rule) const {
  ForwardTarget target{
      .port = rule.program.port, .is_local = true, .needs_source = rule.is_mapped() && rule.is_remote};
  if (target.needs_source) target.source = own_host_;

  // A program on a shared port may trust loopback clients, so it is reached at the member's address if possible.
  if (rule.shares_port()) add_target_host(target, rule.listen.host);
  if (rule.shares_port() || is_loopback_host(own_host_)) add_target_host(target, own_host_);
  if (rule.shares_port() && is_ipv4_host(own_host_)) return target;

  for (const std::string& host : {std::string("127.0.0.1"), std::string("::1"), own_host_, rule.listen.host})
    add_target_host(target, host);
  return target;
}

ForwardTarget ForwardRouter::node_target(const codec::LockView& lock, const base::Address& port) const {
  const base::Address node = base::parse_host_and_port(lock.address).value_or(base::Address{});
  ForwardTarget target{.port = node.port, .may_be_relay = true, .tls_port_id = port_id_of(lock.name, port)};
  add_target_host(target, holder_endpoint_host_);
  add_target_host(target, node.host);
  return target;
}

ForwardTarget ForwardRouter::target_of(size_t index, const codec::LockView& lock) const {
  // A node without an address is the only member.
  const std::string member_host = own_host_.empty() ? "localhost" : host_of_member(lock.address);
  if (member_host.empty()) return {};  // the holder's member has been removed

  // Of two launchers on one machine, either may have the port.
  const ForwardRule& rule = rules_[index];
  const std::optional<ForwardRule> offered = advertised_rule(rules_, index, lock.forward);
  const base::Address address = offered ? offered->listen : base::Address{.port = rule.program.port};
  const bool is_here = own_host_.empty() || member_host == own_host_;
  if (is_here && !rule.shares_port() && address == rule.listen) return local_target(rule);

  // A mapped port that the holder lacks waits for it, because the program's own port would be reached in plain text.
  const ForwardRule& holders = offered ? *offered : rule;
  if (holders.is_mapped() && lock.forward.ends_with(kTlsWord)) return node_target(lock, holders.listen);

  const bool is_program_port = address.port == rule.program.port;
  ForwardTarget target{.port = address.port, .may_be_relay = rule.is_mapped() || !is_program_port};

  // Another machine's loopback address would lead to this machine.
  const bool is_foreign_loopback = address.is_loopback() && !is_loopback_host(member_host);
  if (!address.is_wildcard() && !is_foreign_loopback && address.host != member_host) {
    add_target_host(target, address.host);
    return target;
  }

  // The member's name may be stale, but it may also have an IPv4 address for a target that does not listen on IPv6.
  add_target_host(target, holder_endpoint_host_);
  if (!target.is_set() || is_program_port || !is_ipv4_host(holder_endpoint_host_))
    add_target_host(target, member_host);
  return target;
}

}  // namespace dqlite::launcher
