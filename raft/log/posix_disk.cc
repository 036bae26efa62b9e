// The real disk: pread, pwrite, fdatasync, and fsync of a directory for its names.
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#ifndef STATX_NLINK  // musl declares statx from 1.2.5 on
#include <linux/stat.h>
#endif

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string>
#include <utility>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/status.h"
#include "codec/bytes.h"
#include "raft/log/disk.h"

namespace dqlite::raft {
namespace {

// Appends to a file past the page cache, by one call that returns when the bytes are durable (O_DIRECT,
// O_DSYNC). This is faster than a write and a sync where several processes sync at once.
//
// A disk takes whole blocks, so the last one is written again together with what is appended to it, as the
// page cache would do, too. Not every file system supports this: then nothing is written, and the caller
// writes and syncs the usual way. Used by one thread at a time.
class DirectWriter {
 public:
  // `descriptor`: the file, opened through the page cache. `open_files`: the list in which this object notes
  // its own descriptor. Both must outlive this object.
  DirectWriter(int descriptor, base::Descriptors& open_files)
      : descriptor_(descriptor), open_files_(open_files) {}
  ~DirectWriter() { close(); }
  DirectWriter(const DirectWriter&) = delete;
  DirectWriter& operator=(const DirectWriter&) = delete;

  // Appends at `offset`, if the file is long enough already and has only zeros from there on. False: not
  // possible this way, and the caller must write all of `bytes`.
  Result<bool> append(uint64_t offset, ByteView bytes);
  void close();

 private:
  static constexpr size_t kBlockBytes = 4096;
  static constexpr size_t kMaxBytes = 32 * kBlockBytes;  // larger writes are as fast through the page cache

  bool open();
  bool load_first_block(uint64_t block, uint64_t offset);
  bool is_inside(uint64_t end);

  struct Free {
    void operator()(uint8_t* memory) const { std::free(memory); }
  };

  const int descriptor_;
  base::Descriptors& open_files_;
  int direct_ = -1;
  bool is_possible_ = true;
  uint64_t size_ = 0;  // lower bound of the file's size
  std::unique_ptr<uint8_t[], Free> blocks_;
  uint64_t end_ = 0;  // end of the last append, whose last block is first in `blocks_`; 0: unknown
};

void DirectWriter::close() {
  blocks_.reset();
  end_ = 0;
  if (direct_ < 0) return;
  open_files_.remove(direct_);
  base::close_descriptor(std::exchange(direct_, -1));
}

// Opens the file a second time through its descriptor, since its name may have changed.
bool DirectWriter::open() {
  if (direct_ >= 0) return true;
  if (!is_possible_) return false;
  blocks_.reset(static_cast<uint8_t*>(std::aligned_alloc(kBlockBytes, kMaxBytes)));
  const auto reopen = [this] {
    const std::string file = "/proc/self/fd/" + std::to_string(base::readable_descriptor(descriptor_));
    return ::open(file.c_str(), O_WRONLY | O_DIRECT | O_DSYNC | O_CLOEXEC);
  };
  if (blocks_) direct_ = base::open_descriptor(reopen);
  is_possible_ = direct_ >= 0;
  if (is_possible_) open_files_.add(direct_);
  return is_possible_;
}

bool DirectWriter::is_inside(uint64_t end) {
  if (end <= size_) return true;
  struct stat found {};
  if (fstat(base::readable_descriptor(descriptor_), &found) == 0)
    size_ = static_cast<uint64_t>(found.st_size);
  return end <= size_;
}

// Loads the bytes of the first block that are in front of `offset`.
bool DirectWriter::load_first_block(uint64_t block, uint64_t offset) {
  if (end_ == offset) return true;
  const size_t size = offset - block;
  return base::read_at(descriptor_, block, {blocks_.get(), size}).bytes == size;
}

Result<bool> DirectWriter::append(uint64_t offset, ByteView bytes) {
  const uint64_t block = offset / kBlockBytes * kBlockBytes;
  const size_t before = offset - block;
  const size_t used = before + bytes.size();
  const size_t size = (used + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
  const bool is_usable =
      size <= kMaxBytes && is_inside(block + size) && open() && load_first_block(block, offset);
  end_ = 0;
  if (!is_usable) return false;
  std::memcpy(blocks_.get() + before, bytes.data(), bytes.size());
  std::memset(blocks_.get() + used, 0, size - used);
  const ssize_t put =
      pwrite(base::writable_descriptor(direct_), blocks_.get(), size, static_cast<off_t>(block));
  // Without space, all of it is written again through the page cache. That tells a failed write, which may be
  // repeated, from a failed sync, which must not.
  const bool is_full = put < 0 && (errno == ENOSPC || errno == EDQUOT);
  if (put < 0 && !is_full && errno != EINVAL && errno != EINTR)
    return Status(Code::kIo, base::file_error_text(errno, ""));
  // Some file systems refuse direct writes only here. What was written is written again through the page
  // cache.
  if (put < 0) is_possible_ = is_full || errno == EINTR;
  if (put != static_cast<ssize_t>(size)) return false;
  const size_t last = (used - 1) / kBlockBytes * kBlockBytes;
  if (used % kBlockBytes != 0 && last != 0) std::memcpy(blocks_.get(), blocks_.get() + last, kBlockBytes);
  end_ = offset + bytes.size();
  return true;
}

Status failed(const std::string& call, const std::string& path, int error) {
  Code code = base::code_of(error);
  // A missing permission can be restored while the node runs, as space on a full disk can, so the log waits
  // for both in the same way.
  if (error == EACCES || error == EPERM || error == EROFS) code = Code::kFull;
  // kRefused means here that a file to be created exists, and nothing else.
  if (code == Code::kRefused && error != EEXIST) code = Code::kIo;
  return {code, base::failed_call_text(call, path, error)};
}

// Turns copy-on-write off, since it needs new space to overwrite. That is possible only while a file is
// empty. A failure does not matter: most file systems have no copy-on-write.
void keep_in_place(int descriptor) {
  int flags = 0;
  if (ioctl(descriptor, FS_IOC_GETFLAGS, &flags) != 0) return;
  flags |= FS_NOCOW_FL;
  (void)ioctl(descriptor, FS_IOC_SETFLAGS, &flags);
}

// The list is leaked on purpose: a file may be closed after the static destructors ran.
base::Descriptors& open_files = *new base::Descriptors;

class DiskFile : public File {
 public:
  DiskFile(std::string path, int descriptor)
      : path_(std::move(path)), descriptor_(descriptor), slot_(open_files.add(descriptor)) {}
  ~DiskFile() override {
    base::Descriptors::remove(slot_);
    base::close_file(descriptor_);
  }
  DiskFile(const DiskFile&) = delete;
  DiskFile& operator=(const DiskFile&) = delete;

  Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
    const auto [done, error] = base::read_at(descriptor_, offset, out);
    if (error != 0) return failed_at("reading", offset + done, error);
    return done;
  }

  Status write(uint64_t offset, ByteView bytes) override {
    const auto [done, error] = base::write_at(descriptor_, offset, bytes);
    return error == 0 ? Status::ok() : failed_at("writing", offset + done, error);
  }

  Status sync() override {
    if (fdatasync(base::readable_descriptor(descriptor_)) != 0)
      return {Code::kIo, failed("sync", path_, errno).message()};
    return check_name();
  }

  Status append_synced(uint64_t offset, ByteView bytes) override {
    Result<bool> appended = direct_.append(offset, bytes);
    if (!appended)
      return appended.status().in("appending at offset " + std::to_string(offset) + " of " + path_);
    return *appended ? check_name() : File::append_synced(offset, bytes);
  }

  void end_appends() override { direct_.close(); }

  Status truncate(uint64_t size) override {
    return ftruncate(base::writable_descriptor(descriptor_), static_cast<off_t>(size)) == 0
               ? Status::ok()
               : failed("truncation", path_, errno);
  }

  Result<uint64_t> size() override {
    struct stat found {};
    if (fstat(base::readable_descriptor(descriptor_), &found) != 0) return failed("stat", path_, errno);
    return static_cast<uint64_t>(found.st_size);
  }

 private:
  [[nodiscard]] Status check_name() const {
    // Only the number of links is requested. On Linux 6.13 and later, reading a file's times makes its next
    // write store new ones, which costs a commit of the file system's journal.
    struct statx found {};
    const long result = syscall(SYS_statx, descriptor_, "", AT_EMPTY_PATH, STATX_NLINK, &found);
    if (result != 0 || found.stx_nlink > 0) return Status::ok();
    return {Code::kIo, path_ + " was deleted while the node was using it: data written to it is lost"};
  }
  [[nodiscard]] Status failed_at(const std::string& doing, uint64_t offset, int error) const {
    return failed(doing + " at offset " + std::to_string(offset), path_, error);
  }

  const std::string path_;
  const int descriptor_;
  base::Descriptors::Slot& slot_;
  DirectWriter direct_{descriptor_, open_files};
};

class PosixDisk : public Disk {
 public:
  Result<std::unique_ptr<File>> open(const std::string& path, bool create) override {
    if (create && !base::may_change_files()) return failed("creation", path, errno);

    const int descriptor =
        create ? base::create_node_file(path, O_RDWR) : base::open_file(path, O_RDWR | O_NOFOLLOW);
    if (descriptor < 0) return failed(create ? "creation" : "opening", path, errno);
    if (create) keep_in_place(descriptor);
    return base::close_unless_owned(
        descriptor, [&] { return std::unique_ptr<File>(std::make_unique<DiskFile>(path, descriptor)); });
  }

  Status make_directory(const std::string& path) override {
    if (base::may_change_files() && base::make_directory(path, 0700) == 0) return Status::ok();
    int error = errno;
    struct stat found {};
    if (error == EEXIST && stat(path.c_str(), &found) == 0 && S_ISDIR(found.st_mode)) return Status::ok();
    return failed("creation", path, error);
  }

  Result<std::vector<std::string>> list(const std::string& directory) override {
    int error = 0;
    std::vector<std::string> names = base::names_in(directory, error);
    if (error != 0) return failed("listing", directory, error);
    return names;
  }

  Status rename(const std::string& from, const std::string& to) override {
    if (base::may_change_files() && base::rename_file(from, to) == 0) return Status::ok();
    return failed("rename", from + " to " + to, errno);
  }

  Status link(const std::string& path, const std::string& second_name) override {
    if (base::may_change_files() && base::link_file(path, second_name) == 0) return Status::ok();
    return failed("hard link", path + " as " + second_name, errno);
  }

  Status remove(const std::string& path) override {
    if (base::may_change_files() && base::remove_file(path) == 0) return Status::ok();
    return failed("removal", path, errno);
  }

  Status sync_directory(const std::string& path) override {
    const auto directory = base::open_directory(path);
    if (!directory) return failed("opening", path, errno);
    if (fsync(directory->descriptor()) == 0) return Status::ok();
    return {Code::kIo, failed("sync", path, errno).message()};
  }

  Result<bool> exists(const std::string& path) override {
    struct stat found {};
    if (stat(path.c_str(), &found) == 0) return true;
    if (errno == ENOENT) return false;
    return failed("stat", path, errno);
  }

  Result<uint64_t> free_bytes(const std::string& path) override {
    uint64_t bytes = 0;
    if (base::free_bytes(path, bytes) != 0) return failed("statvfs", path, errno);
    return bytes;
  }
};

}  // namespace

Disk& posix_disk() {
  // The disk is leaked on purpose: nodes write until the exit handlers of the process have stopped them.
  static auto* disk = new PosixDisk;
  return *disk;
}

void close_posix_files_after_fork() {
  open_files.close_all();
  base::close_node_files_after_fork();
}

}  // namespace dqlite::raft
