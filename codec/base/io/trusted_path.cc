#include "codec/base/io/trusted_path.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <optional>
#include <string_view>

#include "codec/base/io/database_path.h"
#include "codec/base/io/descriptors.h"

namespace dqlite::base {
namespace {

constexpr int kPassageFlags = O_PATH | O_DIRECTORY;

int fail_with(int error) {
  errno = error;
  return -1;
}

// Closes a descriptor at the end of a scope, and keeps errno.
class PathDescriptor {
 public:
  explicit PathDescriptor(int descriptor) : descriptor_(descriptor) {}
  ~PathDescriptor() { reset(-1); }
  PathDescriptor(const PathDescriptor&) = delete;
  PathDescriptor& operator=(const PathDescriptor&) = delete;

  [[nodiscard]] int get() const { return descriptor_; }
  void reset(int descriptor) {
    const int error = errno;
    if (descriptor_ >= 0) close_file(descriptor_);
    descriptor_ = descriptor;
    errno = error;
  }

 private:
  int descriptor_;
};

bool is_directory_of(uid_t user, int directory) {
  struct stat found {};
  return ::fstatat(directory, ".", &found, 0) == 0 && found.st_uid == user;
}

// The kernel makes these links, and their text need not be a path, as for /proc/self/fd/1.
bool is_link_in_proc(int link) {
  struct statfs found {};
  return ::fstatfs(link, &found) == 0 && found.f_type == PROC_SUPER_MAGIC;
}

// Opens one path as root. It allocates only to follow a link, because destructors remove files.
class TrustedWalk {
 public:
  // The user whose link is being followed, and to whom its end must therefore belong.
  using LinkOwner = std::optional<uid_t>;

  explicit TrustedWalk(Placement placement = Placement::kHigh) : placement_(placement) {}

  int open(int base, std::string_view path, int flags, LinkOwner owner = {}) {
    if (path.empty()) return fail_with(ENOENT);
    // As in the kernel, a final slash makes a link count as its directory.
    if (path.ends_with('/')) flags = (flags | O_DIRECTORY) & ~O_NOFOLLOW;

    PathDescriptor held(-1);
    for (int directory = base;; directory = held.get()) {
      // The root directory counts as a component.
      const size_t size = path.starts_with('/') ? 1 : std::min(path.find('/'), path.size());
      std::array<char, NAME_MAX + 1> name{};
      if (size >= name.size()) return fail_with(ENAMETOOLONG);
      path.copy(name.data(), size);
      path.remove_prefix(std::min(path.find_first_not_of('/', size), path.size()));

      const bool is_last = path.empty();
      const int next = is_last ? enter(directory, name.data(), flags, owner)
                               : enter(directory, name.data(), kPassageFlags, {});
      // The caller may go on to create what is missing.
      if (next < 0 && errno == ENOENT && owner && !is_directory_of(*owner, directory))
        return fail_with(ELOOP);
      if (next < 0 || is_last) return next;
      held.reset(next);
    }
  }

 private:
  int enter(int directory, const char* name, int flags, LinkOwner owner) {
    const auto open_entry = [&](int more_flags) {
      return open_unchecked(directory, name, flags | more_flags, 0,
                            (flags & O_PATH) != 0 ? Placement::kHigh : placement_);
    };
    if ((flags & O_NOFOLLOW) != 0) return open_entry(0);

    // With O_PATH alone, the open would succeed on the link itself.
    if (!owner && flags != O_PATH) {
      const int opened = open_entry(O_NOFOLLOW);
      if (opened >= 0 || (errno != ELOOP && errno != ENOTDIR)) return opened;
    }

    // The owner and the text of a link are read from one descriptor, so that they are those of the same link.
    const PathDescriptor entry(open_unchecked(directory, name, O_PATH | O_NOFOLLOW));
    struct stat found {};
    if (entry.get() < 0 || ::fstat(entry.get(), &found) != 0) return -1;

    if (!S_ISLNK(found.st_mode)) {
      const bool is_trusted =
          !owner || found.st_uid == *owner || (!S_ISDIR(found.st_mode) && is_directory_of(*owner, directory));
      return is_trusted ? open_entry(O_NOFOLLOW) : fail_with(ELOOP);
    }
    if (is_link_in_proc(entry.get())) return owner ? fail_with(ELOOP) : open_entry(0);

    if (found.st_uid != 0 && owner.value_or(found.st_uid) != found.st_uid) return fail_with(ELOOP);
    if (found.st_uid != 0) owner = found.st_uid;
    return follow(directory, entry.get(), flags, owner);
  }

  int follow(int directory, int link, int flags, LinkOwner owner) {
    if (links_left_-- == 0) return fail_with(ELOOP);

    std::string target(PATH_MAX, '\0');
    const ssize_t size = ::readlinkat(link, "", target.data(), target.size());
    if (size < 0) return -1;
    target.resize(static_cast<size_t>(size));
    return open(directory, target, flags, owner);
  }

  const Placement placement_;
  int links_left_ = 40;  // as in Linux
};

bool has_untrusted_link(const std::string& path) {
  if (::geteuid() != 0) return false;

  const PathDescriptor opened(TrustedWalk().open(AT_FDCWD, path, O_PATH));
  if (opened.get() >= 0 || errno != ELOOP) return false;

  // A real loop is left to the caller's own call.
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 || errno != ELOOP;
}

}  // namespace

int open_unchecked(int base, const char* path, int flags, mode_t mode, Placement placement) {
  const auto open = [&] {
    int descriptor = -1;
    do {
      descriptor = ::openat(base, path, flags | O_CLOEXEC, mode);
    } while (descriptor < 0 && errno == EINTR);
    return descriptor;
  };
  return open_descriptor([&] { return open_with_reserve(open); }, placement);
}

int open_trusted(int base, const std::string& path, int flags, Placement placement) {
  if (::geteuid() != 0) return open_unchecked(base, path.c_str(), flags, 0, placement);
  return TrustedWalk(placement).open(base, path, flags);
}

TrustedName::TrustedName(const std::string& path) : path_(path), name_(path.c_str()), directory_(AT_FDCWD) {
  const size_t end = path.find_last_not_of('/');
  const size_t slash = end == std::string::npos ? end : path.rfind('/', end);
  if (slash == std::string::npos || ::geteuid() != 0) return;

  name_ += slash + 1;
  directory_ = TrustedWalk().open(AT_FDCWD, std::string_view(path).substr(0, slash + 1), kPassageFlags);
}

TrustedName::~TrustedName() {
  const PathDescriptor closed(directory_);
}

std::string TrustedName::path() const {
  if (directory_ < 0) return path_;

  const std::string directory = "/proc/self/fd/" + std::to_string(directory_);
  struct stat found {};
  return ::stat(directory.c_str(), &found) == 0 ? directory + "/" + name_ : path_;
}

int remove_file(const std::string& path) {
  const TrustedName file(path);
  return file ? ::unlinkat(file.directory(), file.name(), 0) : -1;
}

int remove_directory(const std::string& path) {
  const TrustedName file(path);
  return file ? ::unlinkat(file.directory(), file.name(), AT_REMOVEDIR) : -1;
}

int rename_file(const std::string& from, const std::string& to, unsigned flags) {
  const TrustedName source(from);
  if (!source) return -1;
  const TrustedName target(to);
  if (!target) return -1;

  if (flags == 0) return ::renameat(source.directory(), source.name(), target.directory(), target.name());
  // musl has no function for this system call.
  return static_cast<int>(
      ::syscall(SYS_renameat2, source.directory(), source.name(), target.directory(), target.name(), flags));
}

int link_file(const std::string& from, const std::string& to) {
  const TrustedName source(from);
  if (!source) return -1;
  const TrustedName target(to);
  return target ? ::linkat(source.directory(), source.name(), target.directory(), target.name(), 0) : -1;
}

int remove_tree(const std::string& path) {
  const TrustedName top(path);
  if (!top) return errno == ENOENT ? 0 : -1;

  std::error_code failure;
  std::filesystem::remove_all(top.path(), failure);
  return failure ? fail_with(failure.value()) : 0;
}

Status check_links(const std::string& path) {
  if (!has_untrusted_link(path)) return Status::ok();
  return {Code::kRefused, "cannot use " + path + ": " + link_error_text(path)};
}

std::string link_error_text(const std::string& path) {
  std::string prefix;
  struct stat link {};
  for (size_t end = 0; end != std::string::npos;) {
    end = path.find('/', end + 1);
    prefix = path.substr(0, end);
    if (::lstat(prefix.c_str(), &link) != 0) return std::strerror(ELOOP);
    if (!S_ISLNK(link.st_mode)) continue;

    const bool is_node_file = end == std::string::npos && is_in_node_directory(split_path(prefix).directory);
    if (is_node_file) return prefix + " is a symbolic link, which a node's file must not be; remove the link";
    if (!has_untrusted_link(prefix)) continue;

    const std::string whose = link.st_uid == 0 ? " leads through a link of another user"
                                               : " is a link of the user " + std::to_string(link.st_uid);
    return prefix + whose +
           ", and root follows such a link only to that user's own files; remove the link or, if it is intended, "
           "give it to root with chown -h";
  }
  return std::strerror(ELOOP);
}

}  // namespace dqlite::base
