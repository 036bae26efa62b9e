// Names of the parameters of a replicated database: in a URI (`listen=`), in the environment (`DQLITE_LISTEN`) and as
// an option of dqlite-run (`--listen`). docs/reference.md explains them.
#pragma once

#include <algorithm>
#include <array>
#include <string>
#include <string_view>

namespace dqlite::vfs {

constexpr std::array<std::string_view, 16> kParameterNames = {
    "listen",          "join",   "timeout", "commit_timeout", "read",           "voters",
    "standbys",        "grace",  "clients", "idle",           "failure_domain", "page_size",
    "max_transaction", "weight", "tls",     "plaintext"};

inline std::string lower_case(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; });
  return text;
}

// Returns the name in the environment: DQLITE_LISTEN for `listen`.
inline std::string variable_of(std::string_view name) {
  std::string variable = "DQLITE_";
  for (const char c : name) variable += c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return variable;
}

}  // namespace dqlite::vfs
