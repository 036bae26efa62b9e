// The settings of an archive: where its store is, and how the nodes write to it. docs/archive.md describes their file.
//
// No error repeats a name, a value or a line, because any of them may be a misplaced secret. Pure functions.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"
#include "codec/bytes.h"

namespace dqlite::extension::archive {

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
};

// Behaves as getenv().
using Environment = std::function<const char*(const char* name)>;

// Reads the text of a file of settings. Relative paths begin at `folder`.
Result<Settings> parse_settings(std::string_view text, const std::string& folder);
// Takes what the settings leave out from the variables AWS_*.
void complete_settings(Settings& settings, const Environment& environment);

inline bool is_url(std::string_view store) {
  return store.find("://") != std::string_view::npos;
}

}  // namespace dqlite::extension::archive
