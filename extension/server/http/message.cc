#include "extension/server/http/message.h"

#include <algorithm>

#include "codec/options/settings.h"

namespace dqlite::extension::http {
namespace {

// Removes and returns what comes before `separator`, or all.
std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(part.size() + 1, text.size()));
  return part;
}

std::string_view take_line(std::string_view& text) {
  std::string_view line = take_until(text, '\n');
  if (line.ends_with('\r')) line.remove_suffix(1);
  return line;
}

const char* reason_phrase(int code) {
  switch (code) {
    case 200:
      return "OK";
    case 404:
      return "Not Found";
    case 405:
      return "Method Not Allowed";
    case 431:
      return "Request Header Fields Too Large";
    case 503:
      return "Service Unavailable";
    default:
      return "Bad Request";
  }
}

}  // namespace

std::optional<std::string> Request::parameter(std::string_view name) const {
  for (std::string_view rest = query; !rest.empty();) {
    std::string_view pair = take_until(rest, '&');
    if (take_until(pair, '=') == name) return std::string(pair);
  }
  return std::nullopt;
}

bool has_whole_head(std::string_view input) {
  return input.find("\n\r\n") != input.npos || input.find("\n\n") != input.npos;
}

std::optional<Request> parse_head(std::string_view input) {
  std::string_view line = take_line(input);
  Request request;
  request.method = take_until(line, ' ');
  std::string_view target = take_until(line, ' ');
  if (target.empty() || !line.starts_with("HTTP/1.")) return std::nullopt;
  // A request that was meant for a proxy names the host, too.
  if (constexpr std::string_view kScheme = "http://"; target.starts_with(kScheme))
    target.remove_prefix(std::min(target.find('/', kScheme.size()), target.size()));
  request.path = take_until(target, '?');
  if (request.path.size() > 1 && request.path.ends_with('/')) request.path.pop_back();
  if (request.path.empty()) request.path = "/";
  request.query = target;
  while (!(line = take_line(input)).empty()) {
    if (codec::lower_case(std::string(take_until(line, ':'))) == "accept")
      request.accept += codec::lower_case(std::string(line));
  }
  return request;
}

std::string serialize(const Response& response, bool with_body) {
  return formatted(
      "HTTP/1.1 {} {}\r\nContent-Type: {}\r\nContent-Length: {}\r\nAllow: GET, HEAD, "
      "OPTIONS\r\nCache-Control: no-store\r\nContent-Security-Policy: default-src 'none'; style-src "
      "'unsafe-inline'\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n{}",
      response.code, reason_phrase(response.code), response.content_type, response.body.size(),
      with_body ? response.body : "");
}

}  // namespace dqlite::extension::http
