#include "codec/base/io/node_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <list>
#include <optional>
#include <string_view>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_access.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::base {

namespace {

constexpr size_t kKeptDirectories = 8;
constexpr mode_t kOwnersBits = 0700;

struct KeptDirectory {
  std::string path;
  dev_t device = 0;
  ino_t inode = 0;
  std::shared_ptr<const OpenDirectory> open;
};

struct KeptDirectories {
  Mutex mutex;  // never held over a disk call
  std::list<KeptDirectory> newest_last DQLITE_GUARDED_BY(mutex);
};

// The list is leaked on purpose: the log is written until the process is gone.
KeptDirectories& directory_cache = *new KeptDirectories;

std::string parent_of(const std::string& path, std::string& name) {
  const size_t end = path.find_last_not_of('/');
  const size_t slash = end == std::string::npos ? end : path.rfind('/', end);
  name = slash == std::string::npos ? path : path.substr(slash + 1);
  return slash == std::string::npos ? "." : slash == 0 ? "/" : path.substr(0, slash);
}

// Gives a new file to the owner of its directory, and the owner the permissions that the umask took. After a
// failure it stays root's, as on file systems that know no owners.
void settle(int descriptor, const struct stat& directory, mode_t mode) {
  struct stat found {};
  if (::fstat(descriptor, &found) != 0) return;
  if ((directory.st_uid != found.st_uid || directory.st_gid != found.st_gid) &&
      may_give_to(directory.st_uid)) {
    (void)!::fchown(descriptor, directory.st_uid, directory.st_gid);
  }
  const mode_t missing = mode & kOwnersBits & ~found.st_mode;
  if (missing != 0) (void)change_mode(descriptor, (found.st_mode & 07777) | missing);
}

// The directory in which something is created. It is used by its descriptor, so that nobody can replace it in
// between.
class Parent {
 public:
  explicit Parent(const std::string& path, int base = AT_FDCWD)
      : descriptor_(open_trusted(base, parent_of(path, name_), O_PATH | O_DIRECTORY)) {
    if (descriptor_ < 0 || ::fstat(descriptor_, &status_) == 0) return;
    const int error = errno;
    close_file(descriptor_);
    descriptor_ = -1;
    errno = error;
  }
  ~Parent() {
    const int error = errno;
    if (descriptor_ >= 0) close_file(descriptor_);
    errno = error;
  }
  Parent(const Parent&) = delete;
  Parent& operator=(const Parent&) = delete;

  [[nodiscard]] int descriptor() const { return descriptor_; }
  [[nodiscard]] const char* name() const { return name_.c_str(); }
  [[nodiscard]] const struct stat& status() const { return status_; }

 private:
  std::string name_;
  int descriptor_;
  struct stat status_ {};
};

int create_in(const Parent& parent, int flags, mode_t mode) {
  if (parent.descriptor() < 0) return -1;
  const int descriptor =
      open_unchecked(parent.descriptor(), parent.name(), flags | O_CREAT | O_EXCL | O_NOFOLLOW, mode);
  if (descriptor >= 0) settle(descriptor, parent.status(), mode);
  return descriptor;
}

// Retries if `grant_directory` has changed the directory meanwhile, because that may have missed the file.
void follow_directory(int descriptor, const Parent& parent) {
  std::optional<Writers> granted;
  for (std::optional<Writers> writers; (writers = writers_of(parent.descriptor())) && writers != granted;) {
    grant(descriptor, *writers);
    granted = writers;
  }
}

// Returns false if a file was renamed or removed after it was listed.
bool grant_entries(int directory, const std::string& path, const Writers& writers) {
  bool is_complete = true;
  int error = 0;
  for (const std::string& name : names_in(path, error)) {
    int descriptor = open_unchecked(directory, name.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_NOFOLLOW);
    if (descriptor < 0) descriptor = open_unchecked(directory, name.c_str(), O_PATH | O_NOFOLLOW);
    if (descriptor < 0) {
      is_complete = false;
      continue;
    }
    close_unless_owned(descriptor, [&] {
      struct stat found {};
      // A second name may be that of any file of root's.
      if (::fstat(descriptor, &found) == 0 && (S_ISREG(found.st_mode) || S_ISSOCK(found.st_mode)) &&
          found.st_nlink == 1)
        grant(descriptor, writers);
    });
    close_file(descriptor);
  }
  return is_complete;
}

// The files come before the directory, so that whoever gets in can use them, and again after it, for those that
// were created in between.
void grant_with_entries(int directory, const std::string& path, const Writers& writers) {
  constexpr int kMostPasses = 5;
  (void)grant_entries(directory, path, writers);
  grant(directory, writers);
  for (int pass = 0; pass < kMostPasses; pass++) {
    if (grant_entries(directory, path, writers)) break;
  }
}

}  // namespace

int open_file(const std::string& path, int flags) {
  return open_file_at(AT_FDCWD, path, flags);
}

int open_file_at(int base, const std::string& path, int flags) {
  const bool may_write = (flags & (O_WRONLY | O_RDWR)) != 0;
  return may_write ? open_trusted(base, path, flags) : open_unchecked(base, path.c_str(), flags);
}

int open_database_file(const std::string& path) {
  return open_trusted(AT_FDCWD, path, O_RDWR, Placement::kInPlace);
}

int create_file(const std::string& path, int flags, mode_t mode) {
  const Parent parent(path);
  const int descriptor = create_in(parent, flags, mode);
  struct stat found {};
  if (descriptor >= 0 && is_group_directory(parent.status().st_mode) && ::fstat(descriptor, &found) == 0 &&
      (found.st_mode & S_IRGRP) != 0) {
    (void)change_mode(descriptor, (found.st_mode & kModeBits) | S_IWGRP);
  }
  return descriptor;
}

int create_node_file(const std::string& path, int flags) {
  return create_node_file_at(AT_FDCWD, path, flags);
}

int create_node_file_at(int base, const std::string& path, int flags) {
  const Parent parent(path, base);
  const int descriptor = create_in(parent, flags, S_IRUSR | S_IWUSR);
  if (descriptor >= 0) close_unless_owned(descriptor, [&] { follow_directory(descriptor, parent); });
  return descriptor;
}

bool has_sqlite_header(const std::string& path) {
  constexpr std::string_view kHeader = "SQLite format 3";
  struct stat found {};
  if (::stat(path.c_str(), &found) != 0 || !S_ISREG(found.st_mode)) return false;

  const int descriptor = open_file(path, O_RDONLY);
  if (descriptor < 0) return false;

  std::array<uint8_t, kHeader.size()> begin{};
  read_at(descriptor, 0, begin);
  close_file(descriptor);
  return std::ranges::equal(begin, kHeader);
}

ino_t inode_at(const std::string& path) {
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 ? found.st_ino : 0;
}

bool is_empty_directory(int descriptor) {
  const int copy = open_with_reserve([&] { return ::fcntl(descriptor, F_DUPFD_CLOEXEC, 0); });
  DIR* entries = copy < 0 ? nullptr : ::fdopendir(copy);
  if (entries == nullptr) {
    if (copy >= 0) ::close(copy);
    return false;
  }

  bool is_empty = true;
  while (const dirent* entry = ::readdir(entries)) {
    const std::string_view name = entry->d_name;
    is_empty = name == "." || name == "..";
    if (!is_empty) break;
  }
  ::closedir(entries);
  return is_empty;
}

int make_directory(const std::string& path, mode_t mode, bool is_exact) {
  const Parent parent(path);
  if (parent.descriptor() < 0 || ::mkdirat(parent.descriptor(), parent.name(), mode) != 0) return -1;
  const int descriptor =
      open_unchecked(parent.descriptor(), parent.name(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
  if (descriptor < 0) return 0;
  // The owner of the parent may have replaced it with another directory, which must keep its owner.
  if (is_empty_directory(descriptor)) {
    settle(descriptor, parent.status(), mode);
    if (is_exact) (void)change_mode(descriptor, mode);
  }
  close_file(descriptor);
  return 0;
}

// The state of --files has the socket through which the program's COMMITs wait for its files. It comes first, so that whoever
// gets in can use it.
void grant_directory(const std::string& path, const Writers& writers) {
  constexpr int kFlags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW;
  const int directory = open_trusted(AT_FDCWD, path, kFlags);
  if (directory < 0) return;
  close_unless_owned(directory, [&] {
    const std::string state = std::strrchr(kFilesStateDirectory, '/') + 1;
    if (const int inner = open_file_at(directory, state, kFlags); inner >= 0) {
      close_unless_owned(inner, [&] { grant_with_entries(inner, path + "/" + state, writers); });
      close_file(inner);
    }
    grant_with_entries(directory, path, writers);
  });
  close_file(directory);
}

void settle_socket(const std::string& path) {
  const Parent parent(path);
  if (parent.descriptor() < 0) return;
  const int descriptor = open_unchecked(parent.descriptor(), parent.name(), O_PATH | O_NOFOLLOW);
  if (descriptor < 0) return;
  // bind() gives no descriptor of the name, and the directory's owner may have replaced it with a link.
  close_unless_owned(descriptor, [&] {
    struct stat found {};
    if (::fstat(descriptor, &found) == 0 && S_ISSOCK(found.st_mode) && found.st_nlink == 1)
      follow_directory(descriptor, parent);
  });
  close_file(descriptor);
}

OpenDirectory::~OpenDirectory() {
  close_file(descriptor_);
}

std::shared_ptr<const OpenDirectory> open_directory(const std::string& path) {
  struct stat there {};
  if (::stat(path.c_str(), &there) != 0) return nullptr;
  const auto is_it = [&](const KeptDirectory& each) {
    return each.path == path && each.device == there.st_dev && each.inode == there.st_ino &&
           each.open->descriptor() >= 0;
  };
  {
    const MutexLock lock(directory_cache.mutex);
    const auto found =
        std::find_if(directory_cache.newest_last.begin(), directory_cache.newest_last.end(), is_it);
    if (found != directory_cache.newest_last.end()) return found->open;
  }
  const int descriptor = open_file(path, O_RDONLY | O_DIRECTORY);
  if (descriptor < 0) return nullptr;
  auto opened =
      close_unless_owned(descriptor, [&] { return std::make_shared<const OpenDirectory>(descriptor); });
  KeptDirectory oldest;  // closed after the lock is released
  const MutexLock lock(directory_cache.mutex);
  if (directory_cache.newest_last.size() >= kKeptDirectories) {
    oldest = std::move(directory_cache.newest_last.front());
    directory_cache.newest_last.pop_front();
  }
  directory_cache.newest_last.push_back({path, there.st_dev, there.st_ino, opened});
  return opened;
}

// Does not wait for the lock, which a thread that the child does not have may have held. The directories then
// stay open, and do no harm.
void close_node_files_after_fork() {
  if (directory_cache.mutex.try_lock()) {
    directory_cache.newest_last.clear();
    directory_cache.mutex.unlock();
  } else {
    std::construct_at(&directory_cache);
  }
  close_reserve_after_fork();
  forget_locked_directories_after_fork();
}

}  // namespace dqlite::base
