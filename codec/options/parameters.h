// Names of the parameters of a replicated database: in a URI (`listen=`), in the environment (`DQLITE_LISTEN`) and as
// an option of dqlite-run (`--listen`). docs/reference.md explains them.
#pragma once

#include <algorithm>
#include <array>
#include <string>
#include <string_view>

namespace dqlite::codec {

constexpr int kDefaultTransactionMb = 4096;     // of max_transaction
constexpr int kHighestTransactionMb = 1 << 20;  // of max_transaction: 1 TB
constexpr int kDefaultFileDelayMs = 1000;       // of file_delay, and also its lowest value
constexpr int kHighestFileDelayMs = 30000;      // of file_delay

constexpr std::array<std::string_view, 30> kParameterNames = {"listen",
                                                              "join",
                                                              "timeout",
                                                              "commit_timeout",
                                                              "read",
                                                              "voters",
                                                              "standbys",
                                                              "grace",
                                                              "clients",
                                                              "idle",
                                                              "failure_domain",
                                                              "page_size",
                                                              "max_transaction",
                                                              "weight",
                                                              "tls",
                                                              "plaintext",
                                                              "advertise",
                                                              "url",
                                                              "http",
                                                              "log",
                                                              "may_host",
                                                              "on_delete",
                                                              "archive",
                                                              "restore",
                                                              "restore_from",
                                                              "subdirectories",
                                                              "role",
                                                              "remove_after",
                                                              "file_delay",
                                                              "unchecked_commit"};

// dqlite-run sets this variable for a program whose exit ends the node. It is no parameter.
constexpr const char* kLauncherNodeSetting = "run_node";

inline std::string lower_case(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; });
  return text;
}

// These two take a value in lower case.
inline bool means_on(std::string_view word) {
  return word == "1" || word == "on" || word == "true" || word == "yes";
}

inline bool means_off(std::string_view word) {
  return word == "0" || word == "off" || word == "false" || word == "no";
}

// True if an address is meant to turn its parameter on or off, although it is a valid host name.
inline bool is_switch_word(std::string_view word) {
  return word == "none" || (word.size() > 1 && (means_on(word) || means_off(word)));
}

// Returns the name in the environment: DQLITE_LISTEN for `listen`.
inline std::string variable_of(std::string_view name) {
  std::string variable = "DQLITE_";
  for (const char c : name) variable += c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return variable;
}

}  // namespace dqlite::codec
