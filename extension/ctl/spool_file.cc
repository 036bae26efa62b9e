#include "extension/ctl/spool_file.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>
#include <vector>

#include "extension/ctl/terminal.h"

namespace dqlite::ctl {
namespace {

// Waits in poll(), because a write() to a full pipe would miss a signal that has arrived just before it. A pipe that
// is ready has room for only PIPE_BUF bytes.
Status write_all(int descriptor, std::string_view bytes) {
  constexpr int kSignalCheckMs = 100;
  while (!bytes.empty()) {
    if (stop_signal() != 0) return {Code::kRefused, "interrupted"};
    pollfd output{descriptor, POLLOUT, 0};
    if (::poll(&output, 1, kSignalCheckMs) <= 0) continue;
    const ssize_t written = ::write(descriptor, bytes.data(), std::min<size_t>(bytes.size(), PIPE_BUF));
    if (written < 0 && errno != EINTR && errno != EAGAIN) return {Code::kIo, std::strerror(errno)};
    if (written > 0) bytes.remove_prefix(static_cast<size_t>(written));
  }
  return Status::ok();
}

}  // namespace

// /tmp is often in memory, and too small for a database.
Status SpoolFile::prepare() {
  // Also a warning on a closed pipe must not end the process while the directory exists.
  (void)std::signal(SIGPIPE, SIG_IGN);
  const char* chosen = std::getenv("TMPDIR");
  std::string parent = ::access("/var/tmp", W_OK | X_OK) == 0 ? "/var/tmp" : "/tmp";
  if (chosen != nullptr && *chosen != '\0') parent = chosen;
  std::string name = parent + "/dqlite-ctl.XXXXXX";
  if (::mkdtemp(name.data()) == nullptr)
    return {Code::kIo, "cannot create a temporary file in " + parent + ": " + std::strerror(errno) +
                           "; set TMPDIR to a directory with room for the database"};
  directory_ = name;
  return Status::ok();
}

Status SpoolFile::move_to(int descriptor) {
  const std::unique_ptr<FILE, int (*)(FILE*)> file(std::fopen(path().c_str(), "rbe"), std::fclose);
  if (file == nullptr) return {Code::kIo, "cannot open " + path() + ": " + std::strerror(errno)};
  remove();
  std::vector<char> buffer(64 << 10);
  while (const size_t size = std::fread(buffer.data(), 1, buffer.size(), file.get()))
    DQLITE_TRY(write_all(descriptor, {buffer.data(), size}));
  if (std::ferror(file.get()) != 0) return {Code::kIo, "cannot read the temporary file"};
  return Status::ok();
}

void SpoolFile::remove() {
  std::error_code ignored;
  if (!directory_.empty()) std::filesystem::remove_all(directory_, ignored);
  directory_.clear();
}

}  // namespace dqlite::ctl
