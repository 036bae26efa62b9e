#include "vfs/replica/copy_modes.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <optional>

#include "codec/base/file_access.h"
#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "codec/command.h"
#include "codec/fields.h"

namespace dqlite::vfs {
namespace {

// Stands where the questions of vfs/replica/verification.h have their version, so older nodes refuse it.
constexpr uint16_t kCopyModeTag = 0x4d43;
// No entry is applied during this wait. A shorter one would leave more copies private than necessary.
constexpr std::chrono::seconds kCopyModeTimeout{2};

std::optional<mode_t> mode_at(const std::string& path) {
  struct stat file {};
  return ::stat(path.c_str(), &file) == 0 ? std::optional<mode_t>(file.st_mode & base::kModeBits)
                                          : std::nullopt;
}

mode_t restricted_mode(mode_t copy, mode_t original) {
  if ((original & S_IRGRP) == 0) copy &= ~mode_t{S_IRWXG};
  if ((original & S_IROTH) == 0) copy &= ~mode_t{S_IRWXO};
  return copy;
}

// Uses O_PATH, because closing any other descriptor would drop the application's locks on the file [V-C6].
void restrict_file(const std::string& path, mode_t mode, mode_t original) {
  const mode_t wanted = restricted_mode(mode, original);
  if (wanted == mode) return;
  const int descriptor = base::open_file(path, O_PATH | O_NOFOLLOW);
  const int error = descriptor >= 0 && base::change_mode(descriptor, wanted) == 0 ? 0 : errno;
  if (descriptor >= 0) base::close_file(descriptor);
  if (error == 0) return;
  base::queue_log(
      "chmod of " + path + " failed: " + std::strerror(error) +
      "; the file is readable by more users than the original on another member, so run chmod on it "
      "as its owner");
}

std::optional<mode_t> exchange_modes(Replicator& replicator, const std::string& name, mode_t own) {
  const Bytes question = write_fields(kCopyModeTag, uint32_t{own}, name);
  const Result<Bytes> answer = replicator.ask_leader(question, Clock::now() + kCopyModeTimeout);
  if (!answer) return std::nullopt;
  codec::Reader reader(*answer);
  const mode_t mode = reader.u32();
  return reader.failed() ? std::nullopt : std::optional(mode);
}

}  // namespace

void CopyModes::announce_original(const std::string& name, Replicator& replicator) {
  const std::optional<mode_t> mode = mode_at(directory_ + "/" + name);
  if (!mode) return;
  {
    MutexLock lock(mutex_);
    originals_.insert(name);
  }
  if (restricted_mode(base::kPermissionBits, *mode) != base::kPermissionBits)
    (void)exchange_modes(replicator, name, *mode);
}

void CopyModes::restrict_copy(const std::string& name, Replicator* replicator) {
  {
    MutexLock lock(mutex_);
    if (originals_.erase(name) != 0) return;
  }
  const std::string path = directory_ + "/" + name;
  const std::optional<mode_t> mode = mode_at(path);
  if (!mode || restricted_mode(*mode, 0) == *mode) return;
  const std::optional<mode_t> original =
      replicator == nullptr ? std::nullopt : exchange_modes(*replicator, name, base::kPermissionBits);
  restrict_file(path, *mode, original.value_or((*mode & (S_IWGRP | S_IWOTH)) << 1));
}

void CopyModes::forget(const std::string& name) {
  MutexLock lock(mutex_);
  originals_.erase(name);
}

bool CopyModes::is_question(ByteView question) {
  return codec::Reader(question).u16() == kCopyModeTag;
}

Result<Bytes> CopyModes::answer(ByteView question) const {
  codec::Reader reader(question);
  reader.u16();
  const mode_t original = reader.u32();
  const std::string name = reader.text();
  if (reader.failed() || !codec::is_database_name(name))
    return Status(Code::kInvalid, "malformed request for the file mode of a database");
  const std::string path = directory_ + "/" + name;
  const std::optional<mode_t> mode = mode_at(path);
  if (!mode) return Status(Code::kNotFound, path + " does not exist");
  restrict_file(path, *mode, original);
  return write_fields(uint32_t{restricted_mode(*mode, original)});
}

}  // namespace dqlite::vfs
