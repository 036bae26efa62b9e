// A cluster key as one line of text, which DQLITE_TLS may contain instead of a path. Any thread.
//
// The text is the body of the key's PEM file. Several keys are separated by commas, and a whole PEM text works too. Only raft/tls
// reads the secret. Everywhere else, kKeyInVariable takes the place of the path, so no message or stored file can contain the key.
#pragma once

#include <atomic>
#include <cstdlib>
#include <string>
#include <string_view>

namespace dqlite::base {

inline constexpr const char* kKeyInVariable = "$DQLITE_TLS";
// The beginning of the text of every Ed25519 key.
inline constexpr std::string_view kKeyTextPrefix = "MC4CAQAwBQYDK2VwBCIEI";
// Has the key while dqlite-run or dqlite-ctl has cleared DQLITE_TLS in order to use the node's remembered parameters.
inline constexpr const char* kSavedKeyVariable = "_DQLITE_TLS";

inline bool is_pem_text(std::string_view text) {
  return text.contains("-----BEGIN ");
}

// Also true for a key that has lost its beginning, for PEM in base64 and for a token of `dqlite-ctl setup`. They cannot be used,
// but a message must not repeat them as paths.
inline bool is_key_text(std::string_view text) {
  constexpr size_t kMinTokenSize = 100;
  const auto has = [text](std::string_view part) { return text.contains(part); };
  const bool is_token = text.starts_with("dqlite1.") && text.size() >= kMinTokenSize;
  return is_pem_text(text) || has("K2VwBCIEI") || has("LS0tLS1CRUdJTi") || is_token;
}

// Returns an empty text if the environment has no key.
inline std::string_view key_in_variable() {
  for (const char* name : {"DQLITE_TLS", kSavedKeyVariable}) {
    const char* value = ::secure_getenv(name);
    if (value != nullptr && is_key_text(value)) return value;
  }
  return {};
}

// The library's copy of the key, which is never freed. A program may clear its environment before it runs the node.
inline constinit std::atomic<const std::string*> captured_key{nullptr};

// Called when the library reads the environment.
inline void capture_key_in_variable() {
  const std::string_view key = key_in_variable();
  const std::string* known = captured_key.load();
  if (!key.empty() && (known == nullptr || *known != key)) captured_key = new std::string(key);
}

// Called before DQLITE_TLS is cleared, while the process has one thread.
inline void save_key_in_variable() {
  const std::string key(key_in_variable());
  if (!key.empty()) ::setenv(kSavedKeyVariable, key.c_str(), 1);
}

// Returns the content of a key file with the keys in `text`.
inline std::string key_file_of(std::string_view text) {
  if (is_pem_text(text)) return std::string(text);

  std::string file;
  for (size_t begin = text.find(kKeyTextPrefix); begin != std::string_view::npos;
       begin = text.find(kKeyTextPrefix, begin + 1)) {
    file.append("-----BEGIN PRIVATE KEY-----\n");
    file.append(text.substr(begin, text.find_first_of(", \t\r\n\"'", begin) - begin));
    file.append("\n-----END PRIVATE KEY-----\n");
  }
  return file;
}

}  // namespace dqlite::base
