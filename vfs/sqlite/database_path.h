// The value of DQLITE_DATABASE, as the extension and dqlite-run read it. Any thread.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>
#include <system_error>

#include "codec/base/status.h"

namespace dqlite::vfs {

// True if the file's name has the query of a URI for this VFS: `app.db?vfs=dqlite`.
inline bool has_uri_query(std::string_view path) {
  const std::string_view name = path.substr(path.rfind('/') + 1);
  return name.find("vfs=dqlite", name.find('?')) != std::string_view::npos;
}

// Returns the absolute path, since a program may change its directory. kInvalid if `typed` is no path.
inline Result<std::string> absolute_database_path(const std::string& typed) {
  if (typed.starts_with("file:") || typed == ":memory:" || has_uri_query(typed)) {
    return Status(Code::kInvalid,
                  "'" + typed + "' is no plain path: name the file alone, such as /var/lib/app/app.db");
  }
  std::error_code failure;
  const std::filesystem::path path = std::filesystem::absolute(typed, failure);
  if (failure) return Status(Code::kIo, "the working directory cannot be found: " + failure.message());
  return path.string();
}

// Follows links as SQLite does, also to a file that is yet to be made. A directory ends with a slash.
inline std::filesystem::path without_links(std::filesystem::path path) {
  constexpr int kMostLinks = 40;  // as in Linux
  std::error_code failure;
  for (int i = 0; i < kMostLinks && std::filesystem::is_symlink(path, failure); i++) {
    path = path.parent_path() / std::filesystem::read_symlink(path, failure);
  }
  const std::filesystem::path found = std::filesystem::weakly_canonical(path, failure);
  if (failure) return path;
  return std::filesystem::is_directory(found, failure) || !path.has_filename() ? found / "" : found;
}

}  // namespace dqlite::vfs
