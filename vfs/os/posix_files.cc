// The `Files` of vfs/os/files.h on POSIX.
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <optional>
#include <string_view>

#include "codec/base/io/database_path.h"
#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/file_store.h"
#include "vfs/os/descriptor_cache.h"
#include "vfs/os/files.h"
#include "vfs/os/posix_file.h"

namespace dqlite::vfs {
namespace {

constexpr mode_t kMode = 0644;  // SQLite's for a new database; the umask applies

bool is_file_store_path(const std::string& path) {
  const base::Path file = base::split_path(path);
  return codec::is_file_store(file.name) && base::has_node(file.directory);
}

// A store is private from the start, because a descriptor outlasts a chmod. NodePermissions adds the node's other users.
int create_database_file(const std::string& path) {
  if (is_file_store_path(path)) return base::create_file(path, O_RDWR, S_IRUSR | S_IWUSR);
  return base::create_file(path, O_RDWR, kMode);
}

// A journal gets the owner and permissions of its database: a program that may read the database but not the
// journal would take half a checkpoint for the whole.
int create_other_file(const std::string& path) {
  constexpr std::string_view kJournal = "-journal";
  if (!path.ends_with(kJournal)) return base::create_node_file(path, O_RDWR);
  const std::optional<Ownership> database = ownership_at(path.substr(0, path.size() - kJournal.size()));
  const int descriptor = base::create_file(path, O_RDWR, S_IRUSR | S_IWUSR);
  if (descriptor >= 0 && database)
    (void)base::close_unless_owned(descriptor, [&] { return give_owner(*database, descriptor, path); });
  return descriptor;
}

int open_truncated(const std::string& path) {
  return base::open_file(path, O_RDWR | O_NOFOLLOW | O_TRUNC);
}

// Only the two directories of a node stay open, or its subdirectories would take their place in the cache.
std::shared_ptr<const base::OpenDirectory> open_for_sync(const std::string& path) {
  if (path.ends_with(base::node_directory_in("")) || base::has_node(path)) return base::open_directory(path);
  const int descriptor = base::open_file(path, O_RDONLY | O_DIRECTORY);
  if (descriptor < 0) return nullptr;
  return base::close_unless_owned(descriptor,
                                  [&] { return std::make_shared<const base::OpenDirectory>(descriptor); });
}

class PosixFiles : public Files {
 public:
  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    return DescriptorCache::of_process().open(path, [&] {
      return create ? open_or_create(path, base::open_database_file, create_database_file)
                    : base::open_database_file(path);
    });
  }

  // Follows no link: otherwise the owner of the directory could make a node that runs as root truncate any
  // file.
  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
    return own(path, create ? open_or_create(path, open_truncated, create_other_file)
                            : base::open_file(path, O_RDWR | O_NOFOLLOW));
  }

  Result<std::shared_ptr<DataFile>> create_new(const std::string& path) override {
    if (!base::may_change_files()) return failed_open(path, errno);
    return own(path, base::create_node_file(path, O_RDWR));
  }

  Result<std::shared_ptr<DataFile>> create_private(const std::string& path) override {
    return own(path, base::create_file(path, O_RDWR, S_IRUSR | S_IWUSR));
  }

  bool is_forbidden(const std::string& path) override {
    return ::faccessat(AT_FDCWD, path.c_str(), R_OK | W_OK, AT_EACCESS) != 0 &&
           (errno == EACCES || errno == EPERM || errno == EROFS);
  }

  Result<bool> exists(const std::string& path) override {
    struct stat info {};
    if (::stat(path.c_str(), &info) == 0) return true;
    if (errno == ENOENT) return false;
    return failed_call("stat", path, errno);
  }

  Result<FileInfo> path_info(const std::string& path) override {
    struct stat info {};
    if (::stat(path.c_str(), &info) == 0) return info_from(info);
    // No file has a name that is too long, such as that of a database with a suffix.
    return failed_call("stat", path, errno == ENAMETOOLONG ? ENOENT : errno);
  }

  Result<uint64_t> free_bytes(const std::string& path) override {
    uint64_t bytes = 0;
    if (base::free_bytes(path, bytes) != 0) return failed_call("statvfs", path, errno);
    return bytes;
  }

  bool may_compress(const std::string& path) override {
    // The values of f_type for Btrfs, ZFS, bcachefs, UBIFS and JFFS2. FUSE may be any of them.
    constexpr uint32_t kTypes[] = {0x9123683e, 0x2fc12fc1, 0xca451a4e, 0x24051905, 0x72b6, 0x65735546};
    struct statfs found {};
    return ::statfs(path.c_str(), &found) == 0 &&
           std::ranges::contains(kTypes, static_cast<uint32_t>(found.f_type));
  }

  Result<std::vector<std::string>> list(const std::string& directory) override {
    int error = 0;
    std::vector<std::string> names = base::names_in(directory, error);
    if (error != 0) return failed_call("opendir", directory, error);
    return names;
  }

  Status rename(const std::string& from, const std::string& to) override {
    if (!base::may_change_files() || base::rename_file(from, to) != 0)
      return failed_call("rename", from + " to " + to, errno);
    DescriptorCache::of_process().note_name(to);
    return Status::ok();
  }

  Status copy_owner(const std::string& from, const std::string& to) override {
    std::optional<Ownership> ownership = ownership_at(from);
    if (!ownership) return failed_call("stat", from, errno);

    if (is_file_store_path(from) || is_file_store_path(to))
      ownership->mode = base::without_read_only_access(ownership->mode);
    return give_owner(*ownership, to);
  }

  Status rename_new(const std::string& from, const std::string& to) override {
    if (base::may_change_files() && base::rename_file(from, to, RENAME_NOREPLACE) == 0) {
      DescriptorCache::of_process().note_name(to);
      return Status::ok();
    }
    if (errno != EINVAL && errno != ENOSYS) return failed_call("rename", from + " to " + to, errno);
    // RENAME_NOREPLACE is missing on some file systems: two steps there. lstat also finds a link that leads
    // nowhere.
    struct stat info {};
    const int error = ::lstat(to.c_str(), &info) == 0 ? EEXIST : errno;
    if (error != ENOENT) return failed_call("rename", from + " to " + to, error);
    return rename(from, to);
  }

  Status link(const std::string& from, const std::string& to) override {
    if (base::may_change_files() && base::link_file(from, to) == 0) return Status::ok();
    return failed_call("link", from, errno);
  }

  Status make_directory(const std::string& path) override {
    if (base::make_directory(path, S_IRWXU) != 0)
      return errno == EEXIST ? Status::ok() : failed_call("mkdir", path, errno);
    if (const auto writers = base::writers_of(path + "/..")) base::grant_directory(path, *writers);
    return Status::ok();
  }

  Result<uint32_t> mode_at(const std::string& path) override {
    struct stat info {};
    if (::lstat(path.c_str(), &info) != 0) return failed_call("lstat", path, errno);
    return uint32_t{info.st_mode};
  }

  Status make_subdirectory(const std::string& path, uint32_t mode) override {
    if (base::make_directory(path, mode, true) == 0 || errno == EEXIST) return Status::ok();
    return failed_call("mkdir", path, errno);
  }

  Status remove_directory(const std::string& path) override {
    if (base::may_change_files() && base::remove_directory(path) == 0) return Status::ok();
    return failed_call("rmdir", path, errno);
  }

  Status remove(const std::string& path) override {
    if ((base::may_change_files() && base::remove_file(path) == 0) || errno == ENOENT) return Status::ok();
    return failed_call("unlink", path, errno);
  }

  Status sync_directory(const std::string& path) override {
    const auto directory = open_for_sync(path);
    if (!directory) return failed_open(path, errno);
    if (::fsync(directory->descriptor()) == 0) return Status::ok();
    const int error = errno;
    const bool is_unsupported = error == EINVAL || error == ENOTSUP;
    return {is_unsupported ? Code::kUnsupported : Code::kIo, failed_call("fsync", path, error).message()};
  }

  void close_after_fork() override {
    PosixFile::close_all_after_fork();
    DescriptorCache::abandon_after_fork();
    base::close_node_files_after_fork();
  }

 private:
  // Takes the result of an open.
  static Result<std::shared_ptr<DataFile>> own(const std::string& path, int descriptor) {
    if (descriptor < 0) return failed_open(path, errno);
    return base::close_unless_owned(
        descriptor, [&] { return std::shared_ptr<DataFile>(std::make_shared<PosixFile>(path, descriptor)); });
  }

  static int open_or_create(const std::string& path, int (*open)(const std::string&),
                            int (*create)(const std::string&)) {
    if (!base::may_change_files()) return -1;

    // Others may create and remove the file meanwhile, so one attempt is not enough; a link that leads
    // nowhere never goes away, so the attempts are limited.
    constexpr int kAttempts = 10;
    for (int i = 0; i < kAttempts; i++) {
      int descriptor = open(path);
      if (descriptor >= 0 || errno != ENOENT) return descriptor;
      descriptor = create(path);
      if (descriptor >= 0 || errno != EEXIST) return descriptor;
    }
    return -1;
  }
};

}  // namespace

Files& posix_files() {
  // Never destroyed: its locks must hold until the process ends.
  static PosixFiles* const files = new PosixFiles;
  return *files;
}

}  // namespace dqlite::vfs
