// The values of `tls=` and `archive=`, as the extension and dqlite-run read them. Any thread.
#pragma once

#include <filesystem>
#include <string>
#include <system_error>

#include "codec/base/status.h"
#include "vfs/options/parameter_names.h"
#include "vfs/options/settings.h"

namespace dqlite::vfs {

// Returns the absolute path, or an empty text for `off`. Symbolic links stay, since a key may be replaced by
// swapping one.
inline Result<std::string> key_path_of(const std::string& typed) {
  const std::string word = lower_case(typed);
  if (means_off(word)) return std::string();
  if (typed.empty() || means_on(word) || typed.find('\n') != std::string::npos)
    return Status(Code::kInvalid, "expected the path of a key file, such as /etc/app/cluster.key, or off");
  std::error_code failure;
  std::filesystem::path path;
  for (const std::filesystem::path& part : std::filesystem::absolute(with_home(typed), failure)) {
    if (!part.empty() && part != ".") path /= part;
  }
  if (failure) return Status(Code::kIo, "cannot determine the working directory: " + failure.message());
  return path.string();
}

// Returns the absolute path or the s3:// URL, or an empty text for `off`.
inline Result<std::string> archive_location_of(const std::string& typed) {
  const bool is_url = typed.find("://") != std::string::npos;
  Result<std::string> location = is_url ? typed : key_path_of(typed);
  // A URL may contain a secret, so the message does not repeat it.
  if (is_url ? typed.starts_with("s3://") && typed.find_first_of("@\n") == std::string::npos
             : location.status().code() != Code::kInvalid)
    return location;
  return Status(Code::kInvalid, "expected a directory, a file of settings, s3://bucket/prefix, or off");
}

}  // namespace dqlite::vfs
