#include "extension/programs/files/tree/directory.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>
#ifndef STATX_BTIME  // musl declares statx from 1.2.5 on
#include <linux/stat.h>
#endif

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstring>
#include <ctime>
#include <memory>

#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/checksum.h"
#include "extension/programs/files/tree/owners.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {
namespace {

constexpr int64_t kNanosecondsPerSecond = 1000000000;
constexpr int kDirectoryFlags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;

int64_t nanoseconds_of(const timespec& time) {
  constexpr int64_t kMaxSeconds = INT64_MAX / kNanosecondsPerSecond - 1;
  return std::clamp<int64_t>(time.tv_sec, -kMaxSeconds, kMaxSeconds) * kNanosecondsPerSecond + time.tv_nsec;
}

// Equals the checksum of `write_fields`, which would grow its buffer several times for each file of a comparison.
uint64_t checksum_of_numbers(std::initializer_list<int64_t> numbers) {
  Bytes bytes;
  bytes.reserve(numbers.size() * sizeof(int64_t));
  for (const int64_t number : numbers) codec::Writer(bytes).u64(static_cast<uint64_t>(number));
  return codec::checksum(bytes);
}

// A file of another type counts as missing, because that happens whenever the program replaces a file.
Status failed_to_find(const char* action, const std::string& path) {
  const bool has_other_type = errno == ENOTDIR || errno == ELOOP || errno == ENXIO || errno == EINVAL;
  if (has_other_type) errno = ENOENT;
  return failed_to(action, path);
}

}  // namespace

int64_t mtime_ns_of(const FileInfo& file) {
  return nanoseconds_of(file.st_mtim);
}

int64_t ctime_ns_of(const FileInfo& file) {
  return nanoseconds_of(file.st_ctim);
}

int64_t file_clock_ns() {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME_COARSE, &now);
  return nanoseconds_of(now);
}

Birth birth_of(int directory, const std::string& name) {
  constexpr int kFlags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW;
  struct statx found {};
  if (::syscall(SYS_statx, directory, name.c_str(), kFlags, STATX_INO | STATX_BTIME, &found) == 0 &&
      (found.stx_mask & STATX_BTIME) != 0)
    return {found.stx_ino, nanoseconds_of({found.stx_btime.tv_sec, found.stx_btime.tv_nsec})};

  FileInfo file{};
  return {::fstatat(directory, name.c_str(), &file, kFlags) == 0 ? file.st_ino : 0};
}

uint64_t signature_of(const FileInfo& file) {
  return checksum_of_numbers(
             {static_cast<int64_t>(file.st_ino), file.st_size, mtime_ns_of(file), ctime_ns_of(file)}) |
         1;
}

bool is_writable_hard_link(const FileInfo& file) {
  return S_ISREG(file.st_mode) && file.st_nlink > 1 && (file.st_mode & (S_IWUSR | S_IWGRP | S_IWOTH)) != 0;
}

uint64_t identity_of(const FileInfo& file) {
  return checksum_of_numbers({static_cast<int64_t>(file.st_ino), file.st_size, mtime_ns_of(file)});
}

Entry attributes_of(const FileInfo& file) {
  return {file.st_mode, owner_text(OwnerKind::kUser, file.st_uid), owner_text(OwnerKind::kGroup, file.st_gid),
          S_ISDIR(file.st_mode) ? 0 : mtime_ns_of(file)};
}

Result<Entry> attributes_of(const FileInfo& file, int descriptor, const std::string& path) {
  Entry entry = attributes_of(file);
  DQLITE_TRY_VALUE(entry.extended, read_extended_attributes(descriptor, path));
  entry.mode = entry.extended->mode_without_acl(entry.mode);
  return entry;
}

// --- Place ---

Result<std::optional<FileInfo>> Place::info() const {
  FileInfo file{};
  if (::fstatat(parent.get(), name.c_str(), &file, AT_SYMLINK_NOFOLLOW) == 0) return std::optional(file);
  if (errno == ENOENT || errno == ENAMETOOLONG) return std::optional<FileInfo>();
  return failed_to("examine", path);
}

Result<Descriptor> Place::open() const {
  Descriptor opened(
      ::openat(parent.get(), name.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  if (!opened.is_open()) return failed_to_find("read", path);
  return opened;
}

Result<Entry> Place::attributes(const FileInfo& file) const {
  if (S_ISLNK(file.st_mode)) return attributes_of(file);

  const Result<Descriptor> opened = open();
  if (opened.status().code() == Code::kNotFound || is_unreadable(opened.status())) return attributes_of(file);
  DQLITE_TRY(opened);
  return attributes_of(file, opened->get(), path);
}

Result<Descriptor> Place::open_file(FileInfo& file) const {
  DQLITE_TRY_VALUE(Descriptor opened, open());
  if (::fstat(opened.get(), &file) != 0) return failed_to("examine", path);
  if (!S_ISREG(file.st_mode)) return Status(Code::kNotFound, path + " is no longer a regular file");
  return opened;
}

Result<std::string> Place::read_link() const {
  std::array<char, PATH_MAX> target{};
  const ssize_t size = ::readlinkat(parent.get(), name.c_str(), target.data(), target.size());
  if (size < 0) return failed_to_find("read the link", path);
  return std::string(target.data(), static_cast<size_t>(size));
}

Result<Place> Place::sibling(const std::string& other_name) const {
  Descriptor copy(::fcntl(parent.get(), F_DUPFD_CLOEXEC, 0));
  if (!copy.is_open()) return failed_to("write", path);
  return Place{std::move(copy), other_name, parent_prefix(path) + other_name};
}

// --- Directory ---

Result<Directory> Directory::open(const std::string& path) {
  Descriptor root(base::open_trusted(AT_FDCWD, path, kDirectoryFlags));
  if (!root.is_open()) return failed_to("open the directory", path);
  return Directory(std::move(root), path);
}

Result<Directory> Directory::open_or_create(const std::string& path) {
  const std::string above = parent_prefix(path);
  DQLITE_TRY_VALUE(const Directory parent, open(above));
  if (::mkdirat(parent.descriptor(), &path[above.size()], S_IRWXU) == 0) {
    ::fsync(parent.descriptor());
  } else if (errno != EEXIST) {
    return failed_to("create", path);
  }
  return open(path);
}

bool Directory::is_in_place() const {
  FileInfo opened{};
  FileInfo named{};
  return ::fstat(root_.get(), &opened) == 0 && ::stat(path_.c_str(), &named) == 0 && opened.st_nlink != 0 &&
         opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

bool Directory::is_mount_point() const {
  FileInfo own{};
  FileInfo parent{};
  return ::fstat(root_.get(), &own) == 0 && ::fstatat(root_.get(), "..", &parent, 0) == 0 &&
         own.st_dev != parent.st_dev;
}

// A directory can have only shared record locks. flock() is left to the programs, some of which lock their directories with it.
bool Directory::reserve() const {
  if (!set_range_lock(root_.get(), F_RDLCK, 0, 0)) return true;
  return !is_range_locked(root_.get(), 0, 0);
}

Result<Descriptor> Directory::open_directory(const std::string& relative, mode_t missing_mode) const {
  if (relative.empty()) return open_subdirectory(root_.get(), ".", path_);

  Descriptor current;
  std::string path = path_;
  for (size_t begin = 0, end = 0; (end = relative.find('/', begin)) != std::string::npos; begin = end + 1) {
    const int parent = begin == 0 ? root_.get() : current.get();
    const std::string name = relative.substr(begin, end - begin);
    path.append("/").append(name);
    if (missing_mode != 0 && ::mkdirat(parent, name.c_str(), missing_mode) == 0) {
      ::fsync(parent);
    } else if (missing_mode != 0 && errno != EEXIST) {
      return failed_to("create", path);
    }

    DQLITE_TRY_VALUE(current, open_subdirectory(parent, name, path));
  }
  return current;
}

Result<Place> Directory::locate(const std::string& relative, mode_t parent_mode) const {
  begin_step();
  if (!is_plain_path(relative))
    return Status(Code::kInvalid, "the path '" + relative + "' would lead out of " + path_);

  const std::string parent = parent_prefix(relative);
  DQLITE_TRY_VALUE(Descriptor opened, open_directory(parent, parent_mode));
  return Place{std::move(opened), relative.substr(parent.size()), path_ + "/" + relative};
}

Result<Descriptor> open_subdirectory(int parent, const std::string& name, const std::string& path) {
  Descriptor opened(::openat(parent, name.c_str(), kDirectoryFlags | O_NOFOLLOW));
  if (!opened.is_open()) return failed_to_find("open the directory", path);
  return opened;
}

Result<std::vector<ListedName>> list_directory(const Descriptor& directory, const std::string& path) {
  begin_step();
  const int copy = ::openat(directory.get(), ".", kDirectoryFlags);
  const std::unique_ptr<DIR, int (*)(DIR*)> stream(copy < 0 ? nullptr : ::fdopendir(copy), ::closedir);
  if (stream == nullptr) return failed_to("list", path);

  std::vector<ListedName> names;
  for (;;) {
    errno = 0;
    const dirent* next = ::readdir(stream.get());
    if (next == nullptr && errno != 0) return failed_to("list", path);
    if (next == nullptr) return names;
    if (!is_plain_path(next->d_name)) continue;

    FileInfo file{};
    const bool is_examined =
        next->d_type == DT_UNKNOWN && ::fstatat(copy, next->d_name, &file, AT_SYMLINK_NOFOLLOW) == 0;
    const bool is_directory = is_examined ? S_ISDIR(file.st_mode) : next->d_type == DT_DIR;
    names.push_back({next->d_name, is_directory, next->d_ino});
  }
}

std::vector<ListedName> names_within(const Result<Descriptor>& directory) {
  Result<std::vector<ListedName>> names =
      directory.is_ok() ? list_directory(*directory, "") : directory.status();
  if (!names.is_ok()) return {};
  return std::move(*names);
}

Status list_tree(const Directory& top, const std::string& prefix,
                 const std::function<Status(const std::string&, const FileInfo&)>& take) {
  for (std::vector<std::string> pending{""}; !pending.empty();) {
    const std::string current = std::move(pending.back());
    pending.pop_back();

    const std::string relative = prefix + current;
    const Result<Descriptor> directory = top.open_directory(relative);
    if (directory.status().code() == Code::kNotFound) continue;
    DQLITE_TRY(directory);

    DQLITE_TRY_VALUE(const std::vector<ListedName> names,
                     list_directory(*directory, top.path() + "/" + relative));
    for (const ListedName& each : names) {
      FileInfo info{};
      if (::fstatat(directory->get(), each.name.c_str(), &info, AT_SYMLINK_NOFOLLOW) != 0) continue;

      DQLITE_TRY(take(current + each.name, info));
      if (S_ISDIR(info.st_mode)) pending.push_back(current + each.name + "/");
    }
  }
  return Status::ok();
}

Status read_padded(const Descriptor& file, const std::string& path, uint64_t offset, std::span<uint8_t> out) {
  begin_step();
  const base::Transferred got = base::read_at(file.get(), offset, out);
  errno = got.error;
  if (got.error != 0) return failed_to("read", path);

  std::ranges::fill(out.subspan(got.bytes), 0);
  return Status::ok();
}

Result<uint64_t> read_chunks(const Descriptor& file, const std::string& path, uint64_t offset, uint64_t size,
                             const std::function<Status(ByteView)>& take) {
  Bytes chunk(std::min<uint64_t>(size, kChunkBytes));
  while (offset < size) {
    begin_step();
    const std::span wanted = std::span(chunk).first(std::min<uint64_t>(size - offset, kChunkBytes));
    const base::Transferred got = base::read_at(file.get(), offset, wanted);
    errno = got.error;
    if (got.error != 0) return failed_to("read", path);

    if (got.bytes != 0) DQLITE_TRY(take(wanted.first(got.bytes)));
    offset += got.bytes;
    if (got.bytes < wanted.size()) break;
  }
  return offset;
}

}  // namespace dqlite::launcher::files
