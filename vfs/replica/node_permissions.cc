#include "vfs/replica/node_permissions.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <optional>

#include "codec/base/file_access.h"
#include "codec/base/log_queue.h"
#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"
#include "codec/command.h"
#include "codec/fields.h"

namespace dqlite::vfs {
namespace {

// Uses O_PATH, because closing any other descriptor would drop the application's locks on the file [V-C6].
void give_writers(const std::string& path, const base::Writers& writers, mode_t kept_bits) {
  const int descriptor = base::open_file(path, O_PATH | O_NOFOLLOW);
  if (descriptor < 0) return;
  base::close_unless_owned(descriptor, [&] {
    struct stat file {};
    if (::fstat(descriptor, &file) == 0 && S_ISREG(file.st_mode) && file.st_nlink == 1)
      base::grant(descriptor, writers, file.st_mode & kept_bits);
  });
  base::close_file(descriptor);
}

void narrow(std::optional<base::Writers>& common, const base::Writers& writers) {
  common = common ? base::common_writers(*common, writers) : writers;
}

bool is_denied(const std::string& path, int wanted) {
  return ::faccessat(AT_FDCWD, path.c_str(), wanted, AT_EACCESS) != 0 && errno == EACCES;
}

// Stands where the questions of vfs/replica/verification.h have their version, so older nodes refuse it.
constexpr uint16_t kCopyModeTag = 0x4d43;
// No entry is applied during this wait. A shorter one would leave more copies private than necessary.
constexpr std::chrono::seconds kCopyModeTimeout{2};

std::optional<mode_t> mode_at(const std::string& path) {
  struct stat file {};
  return ::stat(path.c_str(), &file) == 0 ? std::optional<mode_t>(file.st_mode & base::kModeBits)
                                          : std::nullopt;
}

mode_t readable_by_writers(mode_t mode) {
  return (mode & (S_IWGRP | S_IWOTH)) << 1;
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

Bytes with_modes(Bytes message, const DirectoryTree::Modes& modes) {
  codec::Writer writer(message);
  for (const uint32_t mode : modes) writer.u32(mode);
  return message;
}

DirectoryTree::Modes read_modes(codec::Reader& reader) {
  DirectoryTree::Modes modes;
  while (!reader.failed() && reader.remaining() >= sizeof(uint32_t)) modes.push_back(reader.u32());
  return modes;
}

// Returns the mode of the leader's file, followed by those of its subdirectories; nothing if there is no answer.
DirectoryTree::Modes exchange_modes(Replicator* replicator, const std::string& name,
                                    mode_t own = base::kPermissionBits,
                                    const DirectoryTree::Modes& subdirectories = {}) {
  if (replicator == nullptr) return {};
  const Bytes question = with_modes(write_fields(kCopyModeTag, uint32_t{own}, name), subdirectories);
  const Result<Bytes> answer = replicator->ask_leader(question, Clock::now() + kCopyModeTimeout);
  if (!answer) return {};
  codec::Reader reader(*answer);
  return read_modes(reader);
}

}  // namespace

void NodePermissions::remember(const std::string& name) {
  MutexLock lock(mutex_);
  names_.insert(name);
}

void NodePermissions::follow(const std::string& name, bool is_new) {
  const std::string path = directory_ + "/" + name;
  MutexLock lock(mutex_);
  names_.insert(name);
  if (is_new && of_databases_ && base::writers_of(path) != of_databases_)
    give_writers(path, *of_databases_, S_IRGRP | S_IROTH);
  const std::optional<base::Writers> writers = base::writers_of(path);
  if (!writers) return;
  if (!last_examined_.empty()) narrow(of_examined_, *writers);
  of_databases_ = of_databases_ ? base::common_writers(*of_databases_, *writers) : *writers;
  apply(*of_databases_);
}

void NodePermissions::forget(const std::string& name) {
  MutexLock lock(mutex_);
  names_.erase(name);
}

void NodePermissions::restore(const std::string& name) const {
  if (const std::optional<base::Writers> writers = base::writers_of(node_directory_))
    give_writers(directory_ + "/" + name, *writers, 0);
}

void NodePermissions::refresh(size_t count) {
  MutexLock lock(mutex_);
  auto next = names_.upper_bound(last_examined_);
  for (; next != names_.end() && count > 0; ++next, count--) {
    if (const std::optional<base::Writers> writers = base::writers_of(directory_ + "/" + *next))
      narrow(of_examined_, *writers);
    last_examined_ = *next;
  }
  if (next == names_.end()) {
    if (of_examined_) of_databases_ = of_examined_;
    of_examined_.reset();
    last_examined_.clear();
  } else if (of_examined_) {
    narrow(of_databases_, *of_examined_);
  }
  if (of_databases_) return apply(*of_databases_);
  struct stat directory {};
  if (::stat(directory_.c_str(), &directory) != 0 || !base::is_group_directory(directory.st_mode)) return;
  apply({directory.st_uid, directory.st_gid, {directory.st_uid}, {directory.st_gid}});
}

// The directory is changed only when the databases' writers change, so that an operator's chmod of it lasts.
void NodePermissions::apply(const base::Writers& writers) {
  if (applied_ != writers) base::grant_directory(node_directory_, writers);
  applied_ = writers;
  const std::optional<base::Writers> found = base::writers_of(node_directory_);
  MutexLock lock(warning_mutex_);
  warning_.clear();
  if (!found || writers.includes(*found)) return;
  warning_ = node_directory_ +
             " is accessible to users who lack write permission on some of the node's databases; give all "
             "databases the same owner, group and mode, or restrict that directory with chmod as its owner";
}

std::string NodePermissions::warning() {
  MutexLock lock(warning_mutex_);
  return warning_;
}

Status check_permissions(const std::string& database_path, const std::string& node_directory) {
  const std::string user = "user " + std::to_string(::geteuid());
  if (is_denied(database_path, R_OK | W_OK)) {
    return {Code::kRefused,
            "permission denied: " + user + " cannot write to " + database_path +
                ", and every process that uses the node needs write permission, even to read; change the "
                "file's owner, group or mode, or read it with plain SQLite"};
  }
  if (!is_denied(node_directory, R_OK | W_OK | X_OK)) return Status::ok();
  return {Code::kBusy,
          "permission denied: " + user + " cannot access " + node_directory +
              ", which is restricted to the users who had write permission on all of the node's databases "
              "when the node last ran; run chown -R and chmod -R on it to match the databases, or open a "
              "database once as root"};
}

void restore_access(const std::string& node_directory) {
  const std::optional<base::Writers> writers = base::writers_of(node_directory);
  if (!writers || is_denied(node_directory, W_OK)) return;
  const std::string prefix = node_directory + "/";
  int error = 0;
  for (const std::string& name : base::names_in(node_directory, error)) {
    if (is_denied(prefix + name, R_OK | W_OK)) give_writers(prefix + name, *writers, 0);
  }
}

void CopyModes::announce_original(const std::string& name, Replicator& replicator) {
  const std::optional<mode_t> mode = mode_at(directory_ + "/" + name);
  const Result<DirectoryTree::Modes> subdirectories = tree_.modes_of(name);
  if (!mode || !subdirectories) return;
  {
    MutexLock lock(mutex_);
    originals_.insert(name);
  }
  if (restricted_mode(base::kPermissionBits, *mode) != base::kPermissionBits || !subdirectories->empty())
    (void)exchange_modes(&replicator, name, *mode, *subdirectories);
}

bool CopyModes::apply_announced(const std::string& name) {
  mutex_.lock();
  const auto original = announced_.extract(name);
  mutex_.unlock();
  if (!original) return false;
  const std::string path = directory_ + "/" + name;
  if (const std::optional<mode_t> mode = mode_at(path)) restrict_file(path, *mode, original.mapped());
  return true;
}

// Without an answer the subdirectory may be too open, so the file gets the mode for that case, too.
void CopyModes::expect_subdirectories(const std::string& name, Replicator* replicator) {
  const Result<DirectoryTree::Modes> existing = tree_.modes_of(name);
  if (!existing || std::ssize(*existing) == std::ranges::count(name, '/')) return;
  const DirectoryTree::Modes modes = exchange_modes(replicator, name);
  if (!modes.empty()) tree_.expect_modes(name, {modes.begin() + 1, modes.end()});
  const mode_t original =
      !modes.empty() ? modes.front() : readable_by_writers(mode_at(directory_ + "/dqlite-node").value_or(0));
  MutexLock lock(mutex_);
  announced_[name] = original;
}

void CopyModes::restrict_copy(const std::string& name, Replicator* replicator) {
  {
    MutexLock lock(mutex_);
    if (originals_.erase(name) != 0) return;
  }
  if (apply_announced(name)) return;
  const std::string path = directory_ + "/" + name;
  const std::optional<mode_t> mode = mode_at(path);
  if (!mode || restricted_mode(*mode, 0) == *mode) return;
  const DirectoryTree::Modes original = exchange_modes(replicator, name);
  restrict_file(path, *mode, original.empty() ? readable_by_writers(*mode) : original.front());
}

void CopyModes::forget(const std::string& name) {
  MutexLock lock(mutex_);
  originals_.erase(name);
  announced_.erase(name);
}

bool CopyModes::is_question(ByteView question) {
  return codec::Reader(question).u16() == kCopyModeTag;
}

Result<Bytes> CopyModes::answer(ByteView question) {
  codec::Reader reader(question);
  reader.u16();
  const mode_t original = reader.u32();
  const std::string name = reader.text();
  if (reader.failed() || !codec::is_database_name(name))
    return Status(Code::kInvalid, "malformed request for the file mode of a database");
  const std::string path = directory_ + "/" + name;
  tree_.expect_modes(name, read_modes(reader));
  DQLITE_TRY_VALUE(const DirectoryTree::Modes subdirectories, tree_.modes_of(name));
  const Result<uint32_t> found = tree_.mode_at(path);
  if (!found || !S_ISREG(*found)) {
    if (MutexLock lock(mutex_); original != base::kPermissionBits) announced_[name] = original;
    return Status(Code::kNotFound, path + " does not exist");
  }
  const mode_t mode = *found & base::kModeBits;
  restrict_file(path, mode, original);
  return with_modes(write_fields(uint32_t{restricted_mode(mode, original)}), subdirectories);
}

}  // namespace dqlite::vfs
