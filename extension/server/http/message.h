// The little of HTTP/1.1 that a read-only server needs: the head of a request, and a whole response. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace dqlite::extension::http {

struct Request {
  std::string method;
  std::string path;
  std::string query;   // behind the question mark, as it came
  std::string accept;  // the value of that header, in lower case

  // Returns the value of a parameter in `query`.
  [[nodiscard]] std::optional<std::string> parameter(std::string_view name) const;
};

struct Response {
  int code = 200;
  std::string body;
  const char* content_type = "text/plain; charset=utf-8";
};

// True if `input` has the empty line that ends a head.
bool has_whole_head(std::string_view input);
// Returns nothing if the head is malformed.
std::optional<Request> parse_head(std::string_view input);
// Returns the bytes of a response, after which the connection is closed.
std::string serialize(const Response& response, bool with_body);

}  // namespace dqlite::extension::http
