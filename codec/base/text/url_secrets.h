// Removes the parts of a URL that may contain a secret, because messages reach logs and pages that have no login. Any thread.
#pragma once

#include <string>
#include <string_view>

namespace dqlite::base {

// Returns `url` without its "user:password@". A text without a scheme is returned as it is.
inline std::string without_credentials(std::string_view url) {
  constexpr std::string_view kSeparator = "://";
  const size_t separator = url.find(kSeparator);
  if (separator == std::string_view::npos || url.find('?') < separator) return std::string(url);

  std::string scheme(url.substr(0, separator + kSeparator.size()));
  const std::string_view rest = url.substr(scheme.size());
  const size_t at = rest.substr(0, rest.find('/')).rfind('@');
  if (at == std::string_view::npos) return std::string(url);

  // The '@' may end a password that contains a '?', or be part of the query. Both sides may then be secret.
  if (rest.find('?') < at) return scheme;
  return scheme + std::string(rest.substr(at + 1));
}

// Returns `url` without its credentials, and with the placeholder QUERY for its query. The scheme and the host may be missing.
inline std::string without_secrets(std::string_view url) {
  std::string shown = without_credentials(url);
  const size_t mark = shown.find('?');
  if (mark == std::string::npos) return shown;
  return shown.substr(0, mark) + "?QUERY";
}

}  // namespace dqlite::base
