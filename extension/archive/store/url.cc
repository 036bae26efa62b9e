#include "extension/archive/store/url.h"

#include <arpa/inet.h>

#include <algorithm>
#include <cstdint>

#include "codec/base/text/conversions.h"
#include "codec/options/settings.h"

namespace dqlite::extension::archive {
namespace {

// True if `host` is a numeric address within `network`, such as 10.0.0.0/8.
bool is_in_network(const std::string& host, const std::string& network) {
  const size_t slash = network.find('/');
  const bool is_ipv6 = host.contains(':');
  const uint64_t bits = base::whole_number(network.substr(slash + 1)).value_or(UINT64_MAX);
  uint8_t address[16] = {};
  uint8_t first[16] = {};
  bool is_inside = bits <= (is_ipv6 ? 128U : 32U) &&
                   ::inet_pton(is_ipv6 ? AF_INET6 : AF_INET, host.c_str(), address) == 1 &&
                   ::inet_pton(is_ipv6 ? AF_INET6 : AF_INET, network.substr(0, slash).c_str(), first) == 1;
  for (size_t bit = 0; is_inside && bit < bits; bit++)
    is_inside = ((address[bit / 8] ^ first[bit / 8]) & (0x80 >> bit % 8)) == 0;
  return is_inside;
}

}  // namespace

Result<Url> parse_url(std::string_view text) {
  const std::string scheme = codec::lower_case(take_segment(text));
  const std::string authority = take_segment(text);
  const bool uses_tls = scheme == "https:";
  Result<base::Address> server = base::parse_address(authority);
  if (!server) server = base::parse_address(authority + (uses_tls ? ":443" : ":80"));
  if (!server || (!uses_tls && scheme != "http:"))
    return Status(Code::kInvalid, "expected a URL such as https://host:9000");
  return Url{uses_tls, authority, *server, std::string(text)};
}

std::string take_segment(std::string_view& path) {
  path.remove_prefix(std::min(path.find_first_not_of('/'), path.size()));
  std::string segment(path.substr(0, path.find('/')));
  path.remove_prefix(segment.size());
  return segment;
}

std::string percent_encoded(std::string_view text, bool keeps_slashes) {
  constexpr std::string_view kHexDigits = "0123456789ABCDEF";
  std::string encoded;
  for (const char c : text) {
    const auto byte = static_cast<uint8_t>(c);
    const bool is_plain = (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ||
                          c == '-' || c == '_' || c == '.' || c == '~' || (c == '/' && keeps_slashes);
    encoded += is_plain ? std::string{c} : std::string{'%', kHexDigits[byte >> 4], kHexDigits[byte & 15]};
  }
  return encoded;
}

bool is_header_word(std::string_view text) {
  return std::all_of(text.begin(), text.end(), [](char c) { return c > ' ' && c <= '~'; });
}

Result<base::Address> parse_proxy(std::string_view text, std::string& credentials) {
  constexpr std::string_view kScheme = "http://";
  const Status invalid(Code::kRefused,
                       "HTTPS_PROXY must have the form http://[user:password@]host:port; correct it, or list "
                       "the server in NO_PROXY");
  if (codec::lower_case(std::string(text)).starts_with(kScheme)) text.remove_prefix(kScheme.size());
  if (text.contains("://")) return invalid;
  if (const size_t at = text.rfind('@'); at != std::string_view::npos) {
    for (size_t i = 0; i < at; i++) {
      const std::optional<uint64_t> escaped =
          text[i] == '%' ? base::whole_number(text.substr(i + 1, 2), 16) : std::nullopt;
      credentials += escaped ? static_cast<char>(*escaped) : text[i];
      if (escaped) i += 2;
    }
    if (!credentials.contains(':')) credentials += ':';
    text.remove_prefix(at + 1);
  }
  const Result<Url> url = parse_url(std::string(kScheme).append(text));
  if (!url) return invalid;
  return url->server;
}

bool bypasses_proxy(const base::Address& server, std::string_view no_proxy) {
  const std::string host = codec::lower_case(server.host);
  const std::string in_brackets = "[" + host + "]";
  while (!no_proxy.empty()) {
    std::string entry = codec::lower_case(std::string(no_proxy.substr(0, no_proxy.find_first_of(", "))));
    no_proxy.remove_prefix(std::min(entry.size() + 1, no_proxy.size()));
    if (entry == "*" || (entry.contains('/') && is_in_network(host, entry))) return true;
    entry.erase(0, entry.find_first_not_of("*."));
    const Result<base::Address> with_port = base::parse_address(entry);
    if (with_port && with_port->port == server.port) entry = with_port->host;
    if (!entry.empty() && (("." + host).ends_with("." + entry) || entry == in_brackets)) return true;
  }
  return false;
}

}  // namespace dqlite::extension::archive
