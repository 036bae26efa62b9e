#include "codec/base/io/file_use.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <csignal>

#include "codec/base/io/acting_user.h"

namespace dqlite::base {
namespace {

FileUse try_lease(int descriptor, int type) {
  // If somebody opens the file at this very moment, the kernel sends a signal. Unlike SIGIO, this one is ignored by default.
  if (::fcntl(descriptor, F_SETSIG, SIGURG) != 0) return FileUse::kRefused;

  if (::fcntl(descriptor, F_SETLEASE, type) == 0) {
    ::fcntl(descriptor, F_SETLEASE, F_UNLCK);
    return FileUse::kUnused;
  }
  if (errno == EAGAIN) return FileUse::kInUse;
  return errno == EINVAL ? FileUse::kUnsupported : FileUse::kRefused;
}

// Without CAP_LEASE, which Docker does not grant by default, only the owner of a file gets a lease.
FileUse try_lease_as_owner(int descriptor, int type) {
  FileUse use = try_lease(descriptor, type);
  struct stat file {};
  if (use == FileUse::kRefused && ::fstat(descriptor, &file) == 0)
    access_files_as(file.st_uid, file.st_gid, [&] { use = try_lease(descriptor, type); });
  return use;
}

}  // namespace

FileUse other_opens_of(int descriptor) {
  return try_lease_as_owner(descriptor, F_WRLCK);
}

FileUse writing_opens_of(int descriptor) {
  return try_lease_as_owner(descriptor, F_RDLCK);
}

}  // namespace dqlite::base
