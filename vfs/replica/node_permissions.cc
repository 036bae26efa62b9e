#include "vfs/replica/node_permissions.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <optional>

#include "codec/base/io/file_access.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/log/log_queue.h"
#include "codec/command.h"
#include "codec/fields.h"
#include "codec/file_store.h"
#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

// Uses O_PATH, because closing any other descriptor would drop the application's locks on the file [V-C6].
void give_writers(const std::string& path, const base::Writers& writers, mode_t kept_bits) {
  const int descriptor = base::open_trusted(AT_FDCWD, path, O_PATH | O_NOFOLLOW);
  if (descriptor < 0) return;
  base::close_unless_owned(descriptor, [&] {
    struct stat file {};
    if (::fstat(descriptor, &file) == 0 && S_ISREG(file.st_mode) && file.st_nlink == 1)
      base::grant(descriptor, writers, file.st_mode & kept_bits);
  });
  base::close_file(descriptor);
}

// Also covers the store's side files, and its copies that were moved aside or are being adopted.
void give_store(const std::string& directory, const std::string& store, const base::Writers& writers) {
  const std::string prefix = directory + "/";
  std::set<std::string> paths{prefix + store, prefix + store + base::kCandidateSuffix};
  int error = 0;
  for (const std::string& name : base::names_in(directory, error)) {
    if (base::name_before_move(name) == store) paths.insert(prefix + name);
  }

  for (const std::string& path : paths) {
    give_writers(path, writers, 0);
    for (const char* suffix : kSideFiles) give_writers(path + suffix, writers, 0);
  }
}

void narrow(std::optional<base::Writers>& common, const base::Writers& writers) {
  common = common ? base::common_writers(*common, writers) : writers;
}

bool is_denied(const std::string& path, int wanted) {
  return ::faccessat(AT_FDCWD, path.c_str(), wanted, AT_EACCESS) != 0 && errno == EACCES;
}

// Stands where the questions of vfs/replica/verification.h have their version, so that the two cannot be confused.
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
  const int descriptor = base::open_trusted(AT_FDCWD, path, O_PATH | O_NOFOLLOW);
  const int error = descriptor >= 0 && base::change_mode(descriptor, wanted) == 0 ? 0 : errno;
  if (descriptor >= 0) base::close_file(descriptor);
  if (error == 0) return;
  base::queue_log(
      base::failed_call_text("chmod", path, error) +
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

// Returns the read permissions of the classes that may pass through all of the subdirectories.
mode_t admitted_by(const DirectoryTree::Modes& subdirectories) {
  mode_t searchable = S_IXGRP | S_IXOTH;
  for (const uint32_t mode : subdirectories) searchable &= mode;
  return searchable << 2;
}

// Returns the leader's modes, or nothing if it does not answer.
std::optional<CopyModes::Modes> exchange_modes(Replicator* replicator, const std::string& name,
                                               const CopyModes::Modes& own = {}) {
  if (replicator == nullptr) return std::nullopt;
  const Bytes question = with_modes(write_fields(kCopyModeTag, own.file, name), own.subdirectories);
  const Result<Bytes> answer = replicator->ask_leader(question, Clock::now() + kCopyModeTimeout);
  if (!answer) return std::nullopt;
  codec::Reader reader(*answer);
  const CopyModes::Modes modes{reader.u32(), read_modes(reader)};
  return reader.failed() ? std::nullopt : std::optional(modes);
}

}  // namespace

void NodePermissions::start(bool has_databases) {
  {
    MutexLock lock(mutex_);
    directory_owner_.load(has_databases);
    if (!has_databases && !directory_owner_.successor()) return;
  }
  refresh();
}

void NodePermissions::remember(const std::string& name) {
  MutexLock lock(mutex_);
  if (codec::is_file_store(name)) {
    stores_.try_emplace(name);
  } else {
    names_.insert(name);
  }
}

void NodePermissions::follow(const std::string& name, bool is_new) {
  const std::string path = directory_ + "/" + name;
  MutexLock lock(mutex_);
  if (codec::is_file_store(name)) return follow_store(name, is_new);

  if (names_.insert(name).second) {
    // A file that is being adopted may have left its name already.
    directory_owner_.note_foreign(path + base::kCandidateSuffix);
    if (!is_new) directory_owner_.note_foreign(path);
  }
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
  stores_.erase(name);
}

void NodePermissions::restore(const std::string& name) const {
  if (const std::optional<base::Writers> writers = base::writers_of(node_directory_))
    give_writers(directory_ + "/" + name, *writers, 0);
}

void NodePermissions::refresh(size_t count) {
  MutexLock lock(mutex_);
  if (const std::optional<base::Writers> successor = directory_owner_.successor()) {
    hand_over(*successor);
    count = SIZE_MAX;  // the program is waiting for its access
  }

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
  if (const std::optional<base::Writers> writers = users()) apply(*writers);
}

// The node's directory follows its databases, unless it has none.
void NodePermissions::hand_over(const base::Writers& successor) {
  std::set<std::string> names = names_;
  for (const auto& [name, known] : stores_) names.insert(name);
  for (const std::string& name : names) {
    directory_owner_.hand_over(name, successor);
    for (const char* suffix : kSideFiles) directory_owner_.hand_over(name + suffix, successor);
  }
  directory_owner_.record(successor);

  of_databases_.reset();
  of_examined_.reset();
  last_examined_.clear();
  if (names.empty()) apply(successor);
}

std::optional<base::Writers> NodePermissions::users() const {
  if (of_databases_) return of_databases_;

  std::optional<base::Writers> of_stores;
  for (const auto& [name, known] : stores_) {
    if (const auto writers = base::writers_of(directory_ + "/" + name)) narrow(of_stores, *writers);
  }
  if (of_stores) return of_stores;

  struct stat directory {};
  if (::stat(directory_.c_str(), &directory) != 0 || !base::is_group_directory(directory.st_mode))
    return std::nullopt;
  return base::Writers{directory.st_uid, directory.st_gid, {directory.st_uid}, {directory.st_gid}};
}

// A new store is private, which says nothing about the node's users.
void NodePermissions::follow_store(const std::string& name, bool is_new) {
  stores_.erase(name);
  std::optional<base::Writers> writers;
  if (is_new) writers = users();

  stores_.try_emplace(name);
  if (!writers) writers = users();
  if (writers) apply(*writers);
}

std::string NodePermissions::protect_stores(const base::Writers& writers) {
  std::string warning;
  for (auto& [name, known] : stores_) {
    const std::string path = directory_ + "/" + name;
    if (applied_ != writers || known != ownership_at(path)) {
      give_store(directory_, name, writers);
      known = ownership_at(path);
    }

    if (known && known->mode != base::without_read_only_access(known->mode))
      warning =
          path +
          " is readable by users who may not use the node, and contains the files of --files; restrict it with chmod as its owner";
  }
  return warning;
}

// The directory is changed only when the databases' writers change, so that an operator's chmod of it lasts.
void NodePermissions::apply(const base::Writers& writers) {
  const std::string of_stores = protect_stores(writers);
  if (applied_ != writers) base::grant_directory(node_directory_, writers);
  applied_ = writers;
  const std::optional<base::Writers> found = base::writers_of(node_directory_);
  MutexLock lock(warning_mutex_);
  warning_ = of_stores;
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
    return {
        Code::kRefused,
        formatted(
            "permission denied: {} cannot write to {}, and every process that uses the node needs write "
            "permission, even to read; run the program as the file's owner, or read it with plain SQLite; "
            "change the file's owner, group or mode only if this user may read and change all its data",
            user, database_path)};
  }
  if (!is_denied(node_directory, R_OK | W_OK | X_OK)) return Status::ok();
  return {Code::kBusy,
          formatted("permission denied: {} cannot access {}, which is restricted to the users who had write "
                    "permission on all of the node's databases when the node last ran; run chown -R and "
                    "chmod -R on it to match the databases, or open a database once as root",
                    user, node_directory)};
}

bool may_get_node(const std::string& directory, const std::string& node_directory) {
  const std::optional<base::Writers> outer = base::writers_of(directory);
  const std::optional<base::Writers> node = base::writers_of(node_directory);
  return outer && node && outer->owner == ::geteuid() && node->owner != ::geteuid();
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
    (void)exchange_modes(&replicator, name, {*mode, *subdirectories});
}

std::optional<CopyModes::Modes> CopyModes::announced(const std::string& name) {
  MutexLock lock(mutex_);
  const auto found = announced_.find(name);
  return found == announced_.end() ? std::nullopt : std::optional(found->second);
}

void CopyModes::restrict_to(const std::string& name, const Modes& original) {
  if (codec::is_file_store(name)) return;  // its mode depends only on the users of this node

  const std::string path = directory_ + "/" + name;
  const std::optional<mode_t> mode = mode_at(path);
  const Result<DirectoryTree::Modes> own = tree_.modes_of(name);
  if (mode && own)
    restrict_file(path, *mode, original.file & (admitted_by(original.subdirectories) | ~admitted_by(*own)));
}

void CopyModes::apply_announced(const std::string& name) {
  if (const std::optional<Modes> original = announced(name)) restrict_to(name, *original);
}

void CopyModes::expect_subdirectories(const std::string& name, Replicator* replicator) {
  const Result<DirectoryTree::Modes> existing = tree_.modes_of(name);
  const bool is_missing = existing && std::ssize(*existing) < std::ranges::count(name, '/');
  const std::optional<Modes> original = is_missing ? exchange_modes(replicator, name) : std::nullopt;
  if (original) tree_.expect_modes(name, original->subdirectories);
  MutexLock lock(mutex_);
  announced_.erase(name);  // left by a COMMIT that failed while this node was the leader
  if (original) announced_.emplace(name, *original);
}

void CopyModes::restrict_copy(const std::string& name, bool is_own_proposal, Replicator* replicator) {
  std::optional<Modes> original = announced(name);
  {
    MutexLock lock(mutex_);
    announced_.erase(name);
    if (originals_.erase(name) != 0 || (is_own_proposal && !original)) return;
  }
  const std::optional<mode_t> mode = mode_at(directory_ + "/" + name);
  if (!mode || restricted_mode(*mode, 0) == *mode) return;
  if (!original) original = exchange_modes(replicator, name);
  restrict_to(name, original.value_or(Modes{readable_by_writers(*mode)}));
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
  if (const Modes told{original, read_modes(reader)};
      original != base::kPermissionBits || !told.subdirectories.empty()) {
    tree_.expect_modes(name, told.subdirectories);
    MutexLock lock(mutex_);
    announced_[name] = told;
  }
  DQLITE_TRY_VALUE(const DirectoryTree::Modes subdirectories, tree_.modes_of(name));
  const std::optional<mode_t> mode = mode_at(path);
  if (!mode) return Status(Code::kNotFound, path + " does not exist");
  return with_modes(write_fields(uint32_t{restricted_mode(*mode, original)}), subdirectories);
}

}  // namespace dqlite::vfs
