#include "codec/base/io/posix_io.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::base {

Transferred read_at(int descriptor, uint64_t offset, std::span<uint8_t> out) {
  size_t done = 0;
  while (done < out.size()) {
    const ssize_t got = ::pread(readable_descriptor(descriptor), out.data() + done, out.size() - done,
                                static_cast<off_t>(offset + done));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return {done, errno};
    if (got == 0) break;
    done += static_cast<size_t>(got);
  }
  return {done, 0};
}

Transferred write_at(int descriptor, uint64_t offset, std::span<const uint8_t> bytes) {
  size_t done = 0;
  while (done < bytes.size()) {
    const ssize_t put = ::pwrite(writable_descriptor(descriptor), bytes.data() + done, bytes.size() - done,
                                 static_cast<off_t>(offset + done));
    if (put < 0 && errno == EINTR) continue;
    if (put <= 0) return {done, put < 0 ? errno : EIO};
    done += static_cast<size_t>(put);
  }
  return {done, 0};
}

std::vector<std::string> names_in(const std::string& directory, int& error) {
  std::vector<std::string> names;
  const int descriptor =
      open_descriptor([&] { return ::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC); });
  DIR* stream = descriptor < 0 ? nullptr : ::fdopendir(descriptor);
  if (stream == nullptr) {
    error = errno;
    close_descriptor(descriptor);
    return names;
  }

  errno = 0;
  while (const dirent* entry = ::readdir(stream)) {
    std::string name = entry->d_name;
    if (name != "." && name != "..") names.push_back(std::move(name));
    errno = 0;
  }
  error = errno;
  if (release_descriptor(descriptor)) ::closedir(stream);
  return names;
}

int free_bytes(const std::string& path, uint64_t& bytes) {
  struct statvfs found {};
  if (::statvfs(path.c_str(), &found) != 0) return -1;

  constexpr uint64_t kUnlimitedBytes = uint64_t{1} << 62;  // callers may add to it
  const bool reports_size = found.f_blocks != 0 && found.f_frsize != 0;
  bytes = reports_size ? static_cast<uint64_t>(found.f_bavail) * found.f_frsize : kUnlimitedBytes;
  return 0;
}

Code code_of(int error) {
  switch (error) {
    case ENOENT:
      return Code::kNotFound;
    case ENOSPC:
    case EDQUOT:
    case EMFILE:
    case ENFILE:
      return Code::kFull;
    case EACCES:
    case EEXIST:
    case EPERM:
    case EROFS:
    case EISDIR:
    case ENOTDIR:
    case ENAMETOOLONG:
    case ELOOP:
      return Code::kRefused;
    default:
      return Code::kIo;
  }
}

}  // namespace dqlite::base
