// The settings of an archive: where its store is, and how the nodes write to it. docs/archive-stores.md has their file
// and their variables.
//
// No error repeats a name, a value or a line, because any of them may be a misplaced secret. Pure functions.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"
#include "extension/archive/store/url.h"

namespace dqlite::extension::archive {

constexpr size_t kMostSettingsBytes = 64 << 10;

struct AwsProfileLocation {
  std::string name{};
  std::string config_file{};
  std::string credentials_file{};
};

// Where the access key comes from.
struct CredentialSource {
  // kAccessKey: `id`, `secret` and `token` of the settings.
  enum class Kind : uint8_t { kAccessKey, kProfile, kWebIdentity, kContainer, kInstanceRole };

  Kind kind = Kind::kAccessKey;
  AwsProfileLocation profile{};
  Url url{};                 // of the server that issues temporary keys
  std::string token_file{};  // contains the token for that server
  std::string token{};       // used if there is no such file
  std::string role{};        // of a web identity
  std::string session{};
};

struct Settings {
  std::chrono::milliseconds every = std::chrono::seconds(10);
  std::optional<std::chrono::milliseconds> keep = std::chrono::days(7);  // unset: forever
  // How long a process that exits waits for the store.
  std::chrono::milliseconds exit_wait = std::chrono::seconds(10);
  // True for `overlap=successor`: a cluster that has started from the archive wins over later transactions of its parent.
  bool prefers_successor = false;
  // The first key encrypts, and all decrypt. An empty one stands for `key=none`.
  std::vector<Bytes> keys{Bytes()};

  std::string store{};     // an absolute path, or a URL
  std::string endpoint{};  // the server of an s3:// URL; empty for AWS
  std::string region{};
  std::string id{};
  std::string secret{};
  std::string token{};
  std::string ca{};  // an absolute path; empty for the system's authorities
  std::string profile{};
  std::string addressing_style{};  // "path", "virtual", "auto" or empty
  bool allows_instance_role = false;
  std::set<std::string> given{};  // the names that the file or a variable has set

  // The file has no names for the rest, which `complete_settings` finds.
  CredentialSource credential_source{};
  std::string system_ca{};  // replaces the system's file of authorities
  std::string added_ca{};   // trusted beside the system's authorities
  std::string proxy{};
  std::string no_proxy{};
  bool uses_fips = false;
  bool uses_dual_stack = false;
};

// Reads the text of a file of settings. Relative paths begin at `folder`.
Result<Settings> parse_settings(std::string_view text, const std::string& folder);
// Takes the settings that are not given yet from DQLITE_ARCHIVE_*. `variables` are codec::Settings.
Status add_variables(const std::map<std::string, std::string>& variables, Settings& settings);
// Fails if one of DQLITE_ARCHIVE_* is invalid, or is a misspelled DQLITE_ARCHIVE_KEY. Called only if an archive is set.
Status check_variables(const std::map<std::string, std::string>& variables);

inline bool is_url(std::string_view store) {
  return store.contains("://");
}

inline bool is_s3_url(std::string_view store) {
  return store.starts_with("s3://") || store.starts_with("S3://");
}

// Returns the end of the host names of AWS in a region.
inline std::string aws_domain(const std::string& region) {
  return region + (region.starts_with("cn-") ? ".amazonaws.com.cn" : ".amazonaws.com");
}

}  // namespace dqlite::extension::archive
