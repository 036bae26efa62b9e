// The file system (codec/base/io/file_system.h), as the databases use it. They need what SQLite's locking asks for:
// open-file-description locks, and descriptors that are closed only while the application has no lock on the file [V-C6].
//
// Failures have the codes of base::code_of. `remove` is ok if there is no such file. `make_directory` gives access to those
// who may write the parent. `sync_directory` returns kUnsupported if the file system cannot sync directories, and kRefused
// if the directory may not be read.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "codec/base/io/file_system.h"
#include "codec/bytes.h"

namespace dqlite::vfs {

// The bytes of a database file that SQLite locks (os_unix.c, "Locking"). vfs/file/file_lock.h describes their use.
constexpr uint64_t kPendingByte = 0x40000000;
constexpr uint64_t kReservedByte = kPendingByte + 1;
constexpr uint64_t kSharedFirst = kPendingByte + 2;
constexpr uint64_t kSharedSize = 510;
// The last of these bytes is read-locked by guests, and left out by the node: it keeps stock writers away
// while there is no host [G26, G27].
constexpr uint64_t kGuestByte = kSharedFirst + kSharedSize - 1;

// Identity, size and time of the last change of a file: tells without reading it whether it is as it was.
struct FileInfo {
  uint64_t device = 0;
  uint64_t inode = 0;
  uint64_t size_bytes = 0;
  int64_t changed_ns = 0;      // ctime
  bool is_deleted = false;     // true if an open file is known to have no name left
  bool is_unfinished = false;  // see DataFile::mark_unfinished
  bool operator==(const FileInfo&) const = default;
};

enum class LockKind : uint8_t { kNone, kRead, kWrite };

// `sync` calls fsync. After it has failed, every later `sync` fails, too.
class DataFile : public base::File {
 public:
  // Write-back ahead of `sync`: `begin_write_back` starts writing dirty pages to the disk, and waits for
  // those of the call before. Callers that write much call it every kWriteBackBytes. Then the final `sync` is
  // short, and the small writes of the Raft log do not queue behind a lot of data. Best effort: a failure
  // shows in the next `sync`.
  static constexpr uint64_t kWriteBackBytes = 256 << 10;
  virtual void begin_write_back() {}
  virtual Result<FileInfo> info() = 0;
  Result<uint64_t> size() override {
    DQLITE_TRY_VALUE(const FileInfo found, info());
    return found.size_bytes;
  }
  struct Extent {
    uint64_t begin = UINT64_MAX;  // UINT64_MAX if no data follows
    uint64_t end = UINT64_MAX;
  };
  // Returns the first extent at or after `offset` that is not a hole.
  virtual Extent next_data(uint64_t offset) { return {offset}; }
  // Drops the file from the page cache, so that the next reads come from the disk. Best effort.
  virtual void forget_cached() {}
  // True if this process or another one has the file open apart from this object, and where the system cannot
  // tell.
  virtual bool is_open_elsewhere() = 0;
  // Sets this descriptor's lock on a byte range without waiting: kBusy if a conflicting lock is in the way.
  // The lock survives when other descriptors of the file are closed.
  virtual Status lock(uint64_t offset, uint64_t length, LockKind kind) = 0;
  // Gives the file at `path` the owner and the permissions of this one, which may have been unlinked.
  virtual Status copy_owner_to(const std::string& path) = 0;
  // Sets or removes a mark that distinguishes an unfinished copy from a user's file. Best effort. On POSIX the mark is the
  // sticky bit, which has no other meaning on a regular file.
  virtual void mark_unfinished(bool /*is_unfinished*/) {}
};

class Files : public base::FileSystem {
 public:
  // Opens a database file: returns the same object for the same inode. Its locks end with its last owner. An idle
  // one may have no descriptor (vfs/os/virtual_file.h).
  virtual Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) = 0;
  // Opens any other file of the node, whose descriptor is closed with the object. `create` truncates an
  // existing file.
  virtual Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) = 0;
  // Creates a file, or returns kRefused if it exists. kFull also means that descriptors or kernel memory have
  // run out: like disk space, they may be there again later.
  virtual Result<std::shared_ptr<DataFile>> create_new(const std::string& path) = 0;
  // Like `create_new`, for a file that only its owner may read and write.
  virtual Result<std::shared_ptr<DataFile>> create_private(const std::string& path) {
    return create_new(path);
  }
  // True if permissions, or a read-only file system, keep this process from reading or writing the file.
  virtual bool is_forbidden(const std::string& /*path*/) { return false; }
  // True if the file system can compress, so that more than `free_bytes` may fit.
  virtual bool may_compress(const std::string& /*path*/) { return false; }
  // Describes a file without opening it; kNotFound if there is none.
  virtual Result<FileInfo> path_info(const std::string& path) = 0;
  // Returns the type and the permissions, as lstat() does: a symbolic link is not followed.
  virtual Result<uint32_t> mode_at(const std::string& path) = 0;
  // Creates a directory for databases with this mode, whatever the umask is. Ok if the name exists.
  virtual Status make_subdirectory(const std::string& path, uint32_t mode) = 0;
  // Fails unless the directory is empty.
  virtual Status remove_directory(const std::string& path) = 0;
  // Gives `to` the owner and the permissions of `from`.
  virtual Status copy_owner(const std::string& from, const std::string& to) = 0;
  // Renames like `rename`, but returns kRefused if `to` exists, and leaves that file alone.
  virtual Status rename_new(const std::string& from, const std::string& to) = 0;
  // Closes every descriptor that this object still holds. Called in a forked child.
  virtual void close_after_fork() = 0;

  Result<std::shared_ptr<base::File>> open_existing(const std::string& path) final {
    DQLITE_TRY_VALUE(std::shared_ptr<base::File> file, open(path, false));
    return file;
  }
  Result<std::shared_ptr<base::File>> create_empty(const std::string& path) final {
    DQLITE_TRY_VALUE(std::shared_ptr<base::File> file, open(path, true));
    return file;
  }
};

Files& posix_files();

}  // namespace dqlite::vfs
