#include "extension/programs/ctl/terminal/spool_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/scratch_directory.h"
#include "extension/programs/ctl/terminal/standard_streams.h"

namespace dqlite::ctl {
namespace {

Status write_all(int descriptor, std::string_view bytes) {
  while (!bytes.empty()) {
    if (!wait_until_writable(descriptor)) return {Code::kRefused, "interrupted"};
    const ssize_t written = ::write(descriptor, bytes.data(), std::min<size_t>(bytes.size(), PIPE_BUF));
    if (written < 0 && errno != EINTR && errno != EAGAIN) return {Code::kIo, std::strerror(errno)};
    if (written > 0) bytes.remove_prefix(static_cast<size_t>(written));
  }
  return Status::ok();
}

}  // namespace

SpoolFile::~SpoolFile() {
  if (descriptor_ >= 0) ::close(descriptor_);
  remove();
}

// /tmp is often in memory, and too small for a database.
Status SpoolFile::prepare() {
  // Also a warning on a closed pipe must not end the process while the directory exists.
  (void)std::signal(SIGPIPE, SIG_IGN);
  const char* chosen = std::getenv("TMPDIR");
  parent_ = ::access("/var/tmp", W_OK | X_OK) == 0 ? "/var/tmp" : base::scratch_directory("/tmp");
  if (chosen != nullptr && *chosen != '\0') parent_ = chosen;
  std::string name = parent_ + "/dqlite-ctl.XXXXXX";
  if (::mkdtemp(name.data()) == nullptr)
    return {Code::kIo, base::file_failure_text("create a temporary file in", parent_, errno,
                                               "set TMPDIR to a directory with room for the database")};
  directory_ = name;
  return Status::ok();
}

// Not all file systems support O_TMPFILE.
Status SpoolFile::open_unnamed() {
  if (directory_.empty()) DQLITE_TRY(prepare());
  descriptor_ = base::open_descriptor(
      [this] { return ::open(path().c_str(), O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR); });
  if (descriptor_ < 0) return {Code::kIo, base::file_failure_text("create", path(), errno)};

  remove();
  return Status::ok();
}

uint64_t SpoolFile::size_bytes() const {
  struct stat file {};
  return ::fstat(descriptor_, &file) == 0 ? static_cast<uint64_t>(file.st_size) : 0;
}

Status SpoolFile::copy_to(int output) const {
  std::vector<char> buffer(64 << 10);
  for (off_t offset = 0;;) {
    const ssize_t size = ::pread(descriptor_, buffer.data(), buffer.size(), offset);
    if (size == 0) return Status::ok();
    if (size < 0) return {Code::kIo, "cannot read the temporary file"};

    DQLITE_TRY(write_all(output, {buffer.data(), static_cast<size_t>(size)}));
    offset += size;
  }
}

// On NFS the directory can be removed only after the file is closed.
void SpoolFile::remove() {
  std::error_code failure;
  if (!directory_.empty()) std::filesystem::remove_all(directory_, failure);
  if (!failure) directory_.clear();
}

}  // namespace dqlite::ctl
