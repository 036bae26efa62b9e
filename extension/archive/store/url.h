// The URLs of web servers, and the proxy that is used for each. Pure functions. No error repeats a URL.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "codec/base/net/address.h"
#include "codec/base/status.h"

namespace dqlite::extension::archive {

struct Url {
  bool uses_tls = true;
  std::string authority{};  // the host, and the port if the URL has one
  base::Address server{};
  std::string path{};  // empty, or begins with '/'
};

// Accepts http:// and https://, without a user name.
Result<Url> parse_url(std::string_view text);
// Removes the first segment from `path`, and returns it. Empty segments are skipped.
std::string take_segment(std::string_view& path);
std::string percent_encoded(std::string_view text, bool keeps_slashes = false);
// True if `text` has only visible ASCII characters, so that it cannot end a header or a request line.
bool is_header_word(std::string_view text);

// Parses a value of HTTPS_PROXY. `credentials` receives its "user:password", if it has one.
Result<base::Address> parse_proxy(std::string_view text, std::string& credentials);
// True if `no_proxy`, a value of NO_PROXY, lists the server.
bool bypasses_proxy(const base::Address& server, std::string_view no_proxy);

}  // namespace dqlite::extension::archive
