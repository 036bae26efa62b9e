#include "extension/launcher/single/forward_route.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <charconv>

namespace dqlite::launcher {
namespace {

std::optional<in6_addr> parse_ipv6_host(const std::string& host) {
  const std::string without_zone = host.substr(0, host.find('%'));
  in6_addr address{};
  if (::inet_pton(AF_INET6, without_zone.c_str(), &address) != 1) return std::nullopt;
  return address;
}

bool is_name_or_ipv4_host(std::string_view host) {
  constexpr size_t kMaxLength = 255;
  constexpr std::string_view kCharacters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
  return host.size() <= kMaxLength && host.find_first_not_of(kCharacters) == std::string_view::npos;
}

bool is_wildcard_host(const std::string& host) {
  if (const std::optional<in6_addr> ipv6 = parse_ipv6_host(host)) return IN6_IS_ADDR_UNSPECIFIED(&*ipv6);
  return host.empty() || host == "0.0.0.0";
}

bool is_loopback_host(const std::string& host) {
  if (const std::optional<in6_addr> ipv6 = parse_ipv6_host(host)) return IN6_IS_ADDR_LOOPBACK(&*ipv6);

  in_addr ipv4{};
  return host == "localhost" || (host.starts_with("127.") && ::inet_pton(AF_INET, host.c_str(), &ipv4) == 1);
}

std::string host_of_member(const std::string& address) {
  return parse_host_and_port(address).value_or(HostAndPort{}).host;
}

}  // namespace

std::string HostAndPort::text() const {
  const bool is_ipv6 = host.find(':') != std::string::npos;
  return (is_ipv6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

std::optional<HostAndPort> parse_host_and_port(std::string_view text) {
  HostAndPort address;
  if (const size_t colon = text.rfind(':'); colon != std::string_view::npos) {
    address.host = text.substr(0, colon);
    text.remove_prefix(colon + 1);
  }

  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), address.port);
  if (error != std::errc() || end != text.data() + text.size() || !address.is_set()) return std::nullopt;
  if (is_name_or_ipv4_host(address.host)) return address;

  if (!address.host.starts_with('[') || !address.host.ends_with(']')) return std::nullopt;
  address.host = address.host.substr(1, address.host.size() - 2);
  const std::string zone = address.host.substr(address.host.find_last_of(":%") + 1);
  if (!parse_ipv6_host(address.host) || !is_name_or_ipv4_host(zone)) return std::nullopt;
  return address;
}

bool ForwardRouter::is_program_unreachable(const std::string& own_address) const {
  return !shares_port() && is_loopback_host(program_.host) && !own_address.empty() &&
         !is_loopback_host(host_of_member(own_address));
}

const ForwardRoute& ForwardRouter::follow(const codec::LockAnswer& answer, uint64_t claim) {
  const codec::Fence& holder = answer.lock.fence;
  const std::string own_host = host_of_member(answer.own_address);
  const bool is_own = holder.is_set() && (holder.claim == claim || holder.claim == started_claim_);

  claim_ = claim;

  listen_address_ = address_;
  if (address_.host.empty() && is_loopback_host(own_host)) listen_address_.host = own_host;
  const bool is_port_needed =
      shares_port() && holder.is_set() && !is_own && host_of_member(answer.lock.address) == own_host;
  route_.listen = is_port_needed ? HostAndPort{} : listen_address_;

  // The target of an epoch is kept, because a new leader does not know at once that the program runs.
  if (holder.epoch != route_.epoch) route_ = {.listen = route_.listen};
  if (answer.lock.is_running && !(is_own && shares_port())) {
    route_.target = target_of(answer);
    route_.epoch = holder.epoch;
  }
  return route_;
}

HostAndPort ForwardRouter::target_of(const codec::LockAnswer& answer) const {
  // A node without an address is the only member.
  const std::string member_host =
      answer.own_address.empty() ? "localhost" : host_of_member(answer.lock.address);
  if (member_host.empty()) return {};  // the holder's member has been removed

  // Another machine's loopback address would lead to this machine.
  HostAndPort target = parse_host_and_port(answer.lock.forward).value_or(HostAndPort{.port = program_.port});
  const bool is_foreign_loopback = is_loopback_host(target.host) && !is_loopback_host(member_host);
  if (is_wildcard_host(target.host) || is_foreign_loopback) target.host = member_host;
  return target;
}

}  // namespace dqlite::launcher
