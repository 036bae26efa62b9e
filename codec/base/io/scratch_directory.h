// Chooses the directory for temporary files. A container with a read-only root may have none of the usual ones.
#pragma once

#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <initializer_list>
#include <string>

namespace dqlite::base {

// Returns the directory that SQLite chooses for its temporary files, or `fallback` if SQLite finds none that is writable.
// SQLite's last choice, the working directory, does not count, because it may change.
inline std::string scratch_directory(const std::string& fallback) {
  for (const char* path : std::initializer_list<const char*>{
           std::getenv("SQLITE_TMPDIR"), std::getenv("TMPDIR"), "/var/tmp", "/usr/tmp", "/tmp"}) {
    struct stat info {};
    if (path != nullptr && ::stat(path, &info) == 0 && S_ISDIR(info.st_mode) &&
        ::access(path, W_OK | X_OK) == 0)
      return path;
  }
  return fallback;
}

// Makes SQLite use `fallback` if it would find no directory. Must be called before SQLite is loaded and threads are started.
inline void provide_scratch_directory(const std::string& fallback) {
  if (scratch_directory("").empty()) ::setenv("SQLITE_TMPDIR", fallback.c_str(), 1);
}

}  // namespace dqlite::base
