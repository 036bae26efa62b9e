#include "raft/net/address.h"

#include <netdb.h>
#include <netinet/in.h>
#include <uv.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "codec/base/text/lists.h"

namespace dqlite::raft::net {
namespace {

constexpr size_t kMaxHostLength = 255;  // RFC 1035, 2.3.4

Status malformed(std::string_view text) {
  return {Code::kInvalid, "invalid address '" + std::string(text) +
                              "': expected host:port, for example 127.0.0.1:9001 or [::1]:9001"};
}

bool is_host_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '-' ||
         c == '_' || c == ':' || c == '%';
}

bool parse_port(std::string_view text, uint16_t& port) {
  if (text.empty() || text.size() > 5) return false;
  uint32_t value = 0;
  for (char c : text) {
    if (c < '0' || c > '9') return false;
    value = value * 10 + static_cast<uint32_t>(c - '0');
  }
  if (value > 65535) return false;
  port = static_cast<uint16_t>(value);
  return true;
}

}  // namespace

std::string Address::text() const {
  const bool brackets = host.find(':') != std::string::npos;
  return (brackets ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

Result<Address> parse_address(std::string_view text) {
  const size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return malformed(text);
  std::string_view host = text.substr(0, colon);
  const bool brackets = host.size() >= 2 && host.front() == '[' && host.back() == ']';
  if (brackets) host = host.substr(1, host.size() - 2);
  if (host.empty() || host.size() > kMaxHostLength) return malformed(text);
  for (char c : host) {
    if (!is_host_character(c)) return malformed(text);
  }
  const bool has_colon = host.find(':') != std::string_view::npos;
  if (has_colon != brackets) return malformed(text);
  Address address{std::string(host), 0};
  if (!parse_port(text.substr(colon + 1), address.port)) return malformed(text);
  sockaddr_storage ignored;
  if (brackets && !numeric_socket_address(address, ignored)) return malformed(text);
  return address;
}

namespace {

std::string_view without_spaces_around(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\r\n";
  const size_t begin = text.find_first_not_of(kSpaces);
  if (begin == std::string_view::npos) return {};
  return text.substr(begin, text.find_last_not_of(kSpaces) - begin + 1);
}

bool is_ipv6(std::string_view text) {
  sockaddr_storage ignored;
  return text.find(':') != std::string_view::npos && numeric_socket_address({std::string(text), 0}, ignored);
}

}  // namespace

Result<std::string> complete_address(std::string_view typed) {
  const std::string_view text = without_spaces_around(typed);
  if (parse_address(text)) return std::string(text);
  const std::string_view digits = text.substr(text.starts_with(':') ? 1 : 0);
  if (!digits.empty() && digits.find_first_not_of("0123456789") == std::string_view::npos) {
    return Status(Code::kInvalid,
                  "invalid address '" + std::string(text) +
                      "': a port without a host; add the host at which the other nodes reach this machine, "
                      "for example 10.0.0.1:" +
                      std::string(digits));
  }
  const std::string default_port = ":" + std::to_string(kDefaultPort);
  if (!is_ipv6(text)) {
    std::string whole = std::string(text) + default_port;
    return parse_address(whole) ? Result<std::string>(std::move(whole)) : malformed(text);
  }
  const size_t colon = text.rfind(':');
  uint16_t port = 0;
  if (is_ipv6(text.substr(0, colon)) && parse_port(text.substr(colon + 1), port)) {
    const std::string host(text.substr(0, colon));
    return Status(Code::kInvalid, "ambiguous address '" + std::string(text) + "': write either [" + host +
                                      "]:" + std::to_string(port) + " or [" + std::string(text) + "]" +
                                      default_port);
  }
  return "[" + std::string(text) + "]" + default_port;
}

bool numeric_socket_address(const Address& address, sockaddr_storage& out) {
  std::memset(&out, 0, sizeof(out));
  return uv_ip4_addr(address.host.c_str(), address.port, reinterpret_cast<sockaddr_in*>(&out)) == 0 ||
         uv_ip6_addr(address.host.c_str(), address.port, reinterpret_cast<sockaddr_in6*>(&out)) == 0;
}

Address numeric_address(const sockaddr& socket_address) {
  const bool is_ipv4 = socket_address.sa_family == AF_INET;
  const in_port_t port = is_ipv4 ? reinterpret_cast<const sockaddr_in&>(socket_address).sin_port
                                 : reinterpret_cast<const sockaddr_in6&>(socket_address).sin6_port;
  std::array<char, NI_MAXHOST> host{};
  const int code = ::getnameinfo(&socket_address, is_ipv4 ? sizeof(sockaddr_in) : sizeof(sockaddr_in6),
                                 host.data(), host.size(), nullptr, 0, NI_NUMERICHOST);
  return code == 0 ? Address{host.data(), ntohs(port)} : Address{};
}

bool unlisted_localhost(const Address& address, sockaddr_storage& out) {
  return address.host == "localhost" && numeric_socket_address({"127.0.0.1", address.port}, out);
}

Result<std::vector<sockaddr_storage>> resolve_blocking(const Address& address) {
  std::vector<sockaddr_storage> result(1);
  if (numeric_socket_address(address, result.front())) return result;
  addrinfo hints{};
  hints.ai_family = AF_UNSPEC;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const int code = getaddrinfo(address.host.c_str(), std::to_string(address.port).c_str(), &hints, &found);
  if (code != 0 || found == nullptr) {
    if (unlisted_localhost(address, result.front())) return result;
    return Status(Code::kInvalid, "cannot resolve host name '" + address.host + "': " + gai_strerror(code));
  }
  result.clear();
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    std::memcpy(&result.emplace_back(), each->ai_addr, each->ai_addrlen);
  }
  freeaddrinfo(found);
  return result;
}

bool is_loopback(const sockaddr_storage& address) {
  if (address.ss_family == AF_INET) {
    return ntohl(reinterpret_cast<const sockaddr_in&>(address).sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
  }
  return IN6_IS_ADDR_LOOPBACK(&reinterpret_cast<const sockaddr_in6&>(address).sin6_addr) != 0;
}

bool is_wildcard(const sockaddr_storage& address) {
  if (address.ss_family == AF_INET) {
    return reinterpret_cast<const sockaddr_in&>(address).sin_addr.s_addr == htonl(INADDR_ANY);
  }
  if (address.ss_family == AF_INET6) {
    return IN6_IS_ADDR_UNSPECIFIED(&reinterpret_cast<const sockaddr_in6&>(address).sin6_addr) != 0;
  }
  return false;
}

Result<std::vector<Address>> parse_address_list(std::string_view text) {
  const bool is_list = text.find(',') != std::string_view::npos;
  std::vector<Address> addresses;
  while (!text.empty()) {
    const size_t comma = std::min(text.find(','), text.size());
    const std::string_view typed = text.substr(0, comma);
    text.remove_prefix(std::min(comma + 1, text.size()));
    if (is_list && typed.find_first_not_of(" \t\r\n") == std::string_view::npos) continue;
    DQLITE_TRY_VALUE(const std::string whole, complete_address(typed));
    addresses.push_back(*parse_address(whole));
  }
  if (addresses.empty()) return Status(Code::kInvalid, "the address list is empty");
  return as_list(std::move(addresses));
}

std::vector<Address> as_list(std::vector<Address> addresses) {
  const auto by_text = [](const Address& a, const Address& b) { return a.text() < b.text(); };
  std::sort(addresses.begin(), addresses.end(), by_text);
  addresses.erase(std::unique(addresses.begin(), addresses.end()), addresses.end());
  return addresses;
}

bool is_one_machine(const std::vector<Address>& addresses) {
  const std::vector<Address> list = as_list(addresses);
  const auto is_ipv6 = [](const Address& address) { return address.host.find(':') != std::string::npos; };
  return list.size() == 1 || (list.size() == 2 && is_ipv6(list[0]) != is_ipv6(list[1]));
}

bool has_only_ipv6(const std::vector<Address>& addresses) {
  return !addresses.empty() && std::ranges::all_of(addresses, is_ipv6, &Address::host);
}

std::string text(const std::vector<Address>& addresses) {
  return base::join(addresses, ",", &Address::text);
}

}  // namespace dqlite::raft::net
