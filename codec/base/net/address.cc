#include "codec/base/net/address.h"

#include <algorithm>

#include "codec/base/net/socket_address.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/lists.h"

namespace dqlite::base {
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
  const std::optional<uint64_t> number = whole_number(text);
  if (!number || text.size() > 5 || *number > UINT16_MAX) return false;

  port = static_cast<uint16_t>(*number);
  return true;
}

}  // namespace

bool Address::is_wildcard() const {
  const std::optional<SocketAddress> numeric = numeric_socket_address(*this);
  return host.empty() || (numeric && numeric->is_wildcard());
}

bool Address::overlaps(const Address& other) const {
  return port == other.port && (is_wildcard() || other.is_wildcard() || host == other.host);
}

bool Address::is_loopback() const {
  const std::optional<SocketAddress> numeric = numeric_socket_address(*this);
  return host == "localhost" || (numeric && numeric->is_loopback());
}

std::string Address::text() const {
  const bool brackets = host.contains(':');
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
  const bool has_colon = host.contains(':');
  if (has_colon != brackets) return malformed(text);
  Address address{std::string(host), 0};
  if (!parse_port(text.substr(colon + 1), address.port)) return malformed(text);
  if (brackets && !numeric_socket_address(address)) return malformed(text);
  return address;
}

std::optional<Address> parse_host_and_port(std::string_view text) {
  Address address;
  const bool is_port = parse_port(text.substr(text.starts_with(':') ? 1 : 0), address.port);
  if (!is_port) {
    const Result<Address> whole = parse_address(text);
    if (!whole) return std::nullopt;
    address = *whole;
  }

  const bool has_stray_zone = address.host.contains('%') && !text.starts_with('[');
  if (!address.is_set() || has_stray_zone) return std::nullopt;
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
  return text.contains(':') && numeric_socket_address({std::string(text), 0});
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
    return Status(Code::kInvalid, formatted("ambiguous address '{}': write either [{}]:{} or [{}]{}", text,
                                            host, port, text, default_port));
  }
  return "[" + std::string(text) + "]" + default_port;
}

Result<std::vector<Address>> parse_address_list(std::string_view text) {
  const bool is_list = text.contains(',');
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
  const auto is_ipv6 = [](const Address& address) { return address.host.contains(':'); };
  return list.size() == 1 || (list.size() == 2 && is_ipv6(list[0]) != is_ipv6(list[1]));
}

bool has_only_ipv6(const std::vector<Address>& addresses) {
  return !addresses.empty() && std::ranges::all_of(addresses, is_ipv6, &Address::host);
}

std::string list_text(const std::vector<Address>& addresses) {
  return join(addresses, ",", &Address::text);
}

}  // namespace dqlite::base
