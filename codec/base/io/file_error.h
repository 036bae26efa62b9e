// The status and the message of a failed operation on a file. Any thread.
#pragma once

#include <sys/statvfs.h>

#include <cerrno>
#include <cstring>
#include <string>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/status.h"

namespace dqlite::base {

// True if the file system of `path`, which need not exist, has space but can hold no further file. Preserves errno.
inline bool lacks_inodes(std::string path) {
  const int saved_errno = errno;
  struct statvfs found {};
  while (::statvfs(path.c_str(), &found) != 0 && errno == ENOENT && path != ".") {
    const size_t slash = path.rfind('/');
    path = slash == std::string::npos ? "." : path.substr(0, slash == 0 ? 1 : slash);
  }
  errno = saved_errno;

  // A file system that has no limit reports no inodes at all.
  return found.f_files != 0 && found.f_favail == 0 && found.f_bavail != 0;
}

// Returns the text of an errno. Linux reports a lack of inodes as a lack of space, although `df` shows free space.
inline std::string file_error_text(int error, const std::string& path) {
  if (error == EBADF && descriptor_epoch() != 0) return kLostDescriptorsText;
  if (error == ELOOP) return link_error_text(path);
  if (error != ENOSPC || !lacks_inodes(path)) return std::strerror(error);
  return "no free inodes: the file system has space, but too many files (see df -i); delete some files";
}

// Returns "cannot ACTION PATH: CAUSE", followed by "; REMEDY" if there is one.
inline std::string file_failure_text(const std::string& action, const std::string& path, int error,
                                     const std::string& remedy = "") {
  const std::string message = formatted("cannot {} {}: {}", action, path, file_error_text(error, path));
  return remedy.empty() ? message : message + "; " + remedy;
}

// Returns that text with the usual code of the errno.
inline Status file_failure(const std::string& action, const std::string& path, int error,
                           const std::string& remedy = "") {
  return {code_of(error), file_failure_text(action, path, error, remedy)};
}

// Returns "CALL of PATH failed: CAUSE". The Raft log and the databases name the system call, and choose the code themselves.
inline std::string failed_call_text(const std::string& call, const std::string& path, int error) {
  return formatted("{} of {} failed: {}", call, path, file_error_text(error, path));
}

}  // namespace dqlite::base
