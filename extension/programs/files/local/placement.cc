#include "extension/programs/files/local/placement.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdio>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/random.h"
#include "extension/programs/common/users.h"
#include "extension/programs/files/tree/owners.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {
namespace {

constexpr mode_t kPermissionBits = 07777;
constexpr unsigned kRenameNoReplace = 1;
constexpr unsigned kRenameExchange = 2;

// Lets the owner change a directory that is read-only, until the object is destroyed. Keeps errno.
class WritableParent {
 public:
  explicit WritableParent(const Place& place) : directory_(place.parent.get()) {
    begin_step();
    FileInfo info{};
    if (::fstat(directory_, &info) != 0 || (info.st_mode & S_IWUSR) != 0) return;
    if (::fchmod(directory_, (info.st_mode & kPermissionBits) | S_IWUSR) == 0)
      former_mode_ = info.st_mode & kPermissionBits;
  }
  ~WritableParent() {
    const int error = errno;
    if (former_mode_) ::fchmod(directory_, *former_mode_);
    errno = error;
  }
  WritableParent(const WritableParent&) = delete;
  WritableParent& operator=(const WritableParent&) = delete;

 private:
  const int directory_;
  std::optional<mode_t> former_mode_;
};

// Returns 0, or -1 with errno.
int rename_without_replacing(const Place& from, const Place& to) {
  const WritableParent source(from);
  const WritableParent target(to);
  if (::syscall(SYS_renameat2, from.parent.get(), from.name.c_str(), to.parent.get(), to.name.c_str(),
                kRenameNoReplace) == 0)
    return 0;
  if (errno != EINVAL && errno != ENOSYS) return -1;

  FileInfo existing{};
  if (::fstatat(to.parent.get(), to.name.c_str(), &existing, AT_SYMLINK_NOFOLLOW) != 0)
    return ::renameat(from.parent.get(), from.name.c_str(), to.parent.get(), to.name.c_str());
  errno = EEXIST;
  return -1;
}

// SQLite creates an empty file when a tool opens a database that is missing.
bool is_vacant(const Place& place) {
  const Result<std::optional<FileInfo>> info = place.info();
  if (!info.is_ok() || !*info || !S_ISREG((*info)->st_mode)) return false;
  return (*info)->st_size == 0 || is_placeholder(place, **info);
}

using TakeChunk = std::function<Status(ByteView)>;

// `produce` passes the content to its argument. `path` is for messages.
Status write_new_file(const Place& place, const std::string& path, Sync sync,
                      const std::function<Status(const TakeChunk&)>& produce) {
  const WritableParent writable(place);
  const Descriptor file(::openat(place.parent.get(), place.name.c_str(),
                                 O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
  if (!file.is_open()) return failed_to("create", path);

  uint64_t size = 0;
  DQLITE_TRY(produce([&](ByteView chunk) {
    begin_step();
    errno = base::write_at(file.get(), std::exchange(size, size + chunk.size()), chunk).error;
    return errno == 0 ? Status::ok() : failed_to("write", path);
  }));
  return sync == Sync::kLater || ::fsync(file.get()) == 0 ? Status::ok() : failed_to("sync", path);
}

Status write_new_link(const Place& place, const std::string& path, const std::string& target) {
  const WritableParent writable(place);
  return ::symlinkat(target.c_str(), place.parent.get(), place.name.c_str()) == 0 ? Status::ok()
                                                                                  : failed_to("create", path);
}

Status pass_stored_chunks(const Entry& entry, Store& store, const std::string& path, const TakeChunk& take) {
  uint64_t left = entry.size;
  for (const ChunkRef& chunk : entry.chunks) {
    const Result<Bytes> data = store.read_chunk(chunk);
    if (!data.is_ok()) return data.status().in("cannot write " + path);
    if (data->size() != std::min<uint64_t>(left, kChunkBytes))
      return {Code::kCorrupt,
              "cannot write " + path +
                  ": a stored chunk has the wrong size; restore the stored files from a backup"};

    DQLITE_TRY(take(*data));
    left -= data->size();
  }
  return Status::ok();
}

Status pass_stored_pages(const Entry& entry, const Pages& pages, Store& store, const std::string& path,
                         const TakeChunk& take) {
  uint64_t sum = 0;
  Status written;
  const Status read =
      store.list_pages(pages.file, 1, entry.page_count(), [&](uint32_t number, const ChunkRef& chunk) {
        DQLITE_TRY_VALUE(const Bytes page, store.read_page(pages, number, chunk));
        sum += chunk.checksum;
        written = take(page);
        return written;
      });
  DQLITE_TRY(written);
  DQLITE_TRY(read.in("cannot write " + path));
  return sum == pages.sum ? Status::ok() : pages_do_not_match(path);
}

// `write` creates a file or link at its argument, which gets the attributes of `entry` and then the name of `place`.
Status create_through_temporary(const Place& place, const Entry& entry,
                                const std::function<Status(const Place&)>& write) {
  DQLITE_TRY_VALUE(const Place temporary, temporary_beside(place));
  Status outcome = write(temporary);
  if (outcome.is_ok()) outcome = adopt_file(temporary, place, entry);
  if (!outcome.is_ok()) (void)delete_file(temporary);
  return outcome;
}

Status copy_place(const Place& from, const Place& to, Sync sync) {
  DQLITE_TRY_VALUE(std::optional<FileInfo> info, from.info());
  if (!info) return Status::ok();

  DQLITE_TRY_VALUE(const Entry attributes, from.attributes(*info));
  return create_through_temporary(to, attributes, [&](const Place& temporary) {
    if (S_ISLNK(info->st_mode)) {
      DQLITE_TRY_VALUE(const std::string target, from.read_link());
      return write_new_link(temporary, to.path, target);
    }

    DQLITE_TRY_VALUE(const Descriptor source, from.open_file(*info));
    return write_new_file(temporary, to.path, sync, [&](const TakeChunk& take) {
      return read_chunks(source, from.path, 0, UINT64_MAX, take).status();
    });
  });
}

// fchmodat() would follow a link that has just replaced the file. It is needed only for a file that its owner cannot read.
int change_mode(const Place& place, mode_t mode) {
  const Descriptor file(
      ::openat(place.parent.get(), place.name.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  if (file.is_open()) return ::fchmod(file.get(), mode);
  return errno == EACCES ? ::fchmodat(place.parent.get(), place.name.c_str(), mode, 0) : -1;
}

timespec time_of(int64_t nanoseconds) {
  const auto seconds = std::chrono::floor<std::chrono::seconds>(std::chrono::nanoseconds(nanoseconds));
  return {seconds.count(), (std::chrono::nanoseconds(nanoseconds) - seconds).count()};
}

uid_t user_of(const Entry& entry) {
  return owner_id(OwnerKind::kUser, entry.owner);
}

gid_t group_of(const Entry& entry) {
  return owner_id(OwnerKind::kGroup, entry.group);
}

// A file that its owner cannot read is readable while its attributes are set.
Status set_permissions(const Place& place, const FileInfo& file, const Entry& entry) {
  if (entry.is_link()) return Status::ok();
  if (!entry.extended) {
    const bool is_set = has_mode(file, entry) || change_mode(place, entry.permissions()) == 0;
    return is_set ? Status::ok() : failed_to("change the mode of", place.path);
  }

  if ((file.st_mode & S_IRUSR) == 0 && ::geteuid() != 0) change_mode(place, S_IRUSR);
  DQLITE_TRY_VALUE(const Descriptor opened, place.open());
  return set_extended_attributes(opened.get(), place.path, *entry.extended, entry.permissions());
}

Status set_time(const Place& place, const FileInfo& file, const Entry& entry) {
  if (entry.is_directory() || mtime_ns_of(file) == entry.mtime_ns) return Status::ok();

  const std::array<timespec, 2> times{timespec{0, UTIME_OMIT}, time_of(entry.mtime_ns)};
  return ::utimensat(place.parent.get(), place.name.c_str(), times.data(), AT_SYMLINK_NOFOLLOW) == 0
             ? Status::ok()
             : failed_to("change the time of", place.path);
}

// A container may forbid any change.
Status change_owner(const Place& place, uid_t user, gid_t group) {
  if (!may_call_chown() ||
      ::fchownat(place.parent.get(), place.name.c_str(), user, group, AT_SYMLINK_NOFOLLOW) == 0)
    return Status::ok();
  return errno == EPERM || errno == EINVAL ? Status::ok() : failed_to("change the owner of", place.path);
}

bool is_id_or_unknown(uint32_t id, uint32_t wanted) {
  return id == wanted || wanted == kUnknownOwner;
}

// Users other than root can choose only among their own groups.
bool needs_other_owner(const FileInfo& file, const Entry& entry) {
  const gid_t group = group_of(entry);
  const bool needs_group = !is_id_or_unknown(file.st_gid, group);
  if (::geteuid() == 0) return needs_group || !is_id_or_unknown(file.st_uid, user_of(entry));
  return needs_group && file.st_uid == ::geteuid() && is_own_group(group);
}

}  // namespace

bool is_placeholder(const Place& place, const FileInfo& info) {
  if (static_cast<size_t>(info.st_size) != kPlaceholderText.size()) return false;

  FileInfo opened{};
  const Result<Descriptor> file = place.open_file(opened);
  Bytes content(kPlaceholderText.size());
  return file.is_ok() && base::read_at(file->get(), 0, content).error == 0 &&
         std::ranges::equal(content, kPlaceholderText);
}

Result<Place> temporary_beside(const Place& place) {
  DQLITE_TRY_VALUE(const uint64_t number, base::random_number());
  return place.sibling(std::string(kTemporaryPrefix) + std::to_string(number));
}

Status create_entry(const Place& place, const Entry& entry, Store& store, Sync sync) {
  if (entry.is_directory()) {
    const WritableParent writable(place);
    if (::mkdirat(place.parent.get(), place.name.c_str(), S_IRWXU) != 0)
      return failed_to("create", place.path);
    return set_attributes(place, entry);
  }

  return create_through_temporary(place, entry, [&](const Place& temporary) {
    if (entry.is_link()) return write_new_link(temporary, place.path, entry.target);
    return write_new_file(temporary, place.path, sync, [&](const TakeChunk& take) {
      return entry.pages ? pass_stored_pages(entry, *entry.pages, store, place.path, take)
                         : pass_stored_chunks(entry, store, place.path, take);
    });
  });
}

Result<std::string> write_unsynced_file(const Place& place, const Entry& entry, Store& store) {
  DQLITE_TRY_VALUE(const Place temporary, temporary_beside(place));
  const Status written = write_new_file(temporary, place.path, Sync::kLater, [&](const TakeChunk& take) {
    return pass_stored_chunks(entry, store, place.path, take);
  });
  if (written.is_ok()) return temporary.name;

  (void)delete_file(temporary);
  return written;
}

Status pages_do_not_match(const std::string& path) {
  return {Code::kCorrupt,
          "cannot write " + path + ": its stored pages were changed; restore the stored files from a backup"};
}

Status adopt_file(const Place& source, const Place& place, const Entry& entry) {
  DQLITE_TRY(set_attributes(source, entry));
  if (rename_without_replacing(source, place) == 0) return Status::ok();

  Status failure = failed_to("create", place.path);
  const WritableParent writable(place);
  const bool is_replaced =
      entry.is_paged() && is_vacant(place) &&
      ::renameat(source.parent.get(), source.name.c_str(), place.parent.get(), place.name.c_str()) == 0;
  return is_replaced ? Status::ok() : failure;
}

bool has_mode(const FileInfo& file, const Entry& entry) {
  const mode_t mode = file.st_mode & kPermissionBits;
  if (entry.is_link() || mode == entry.permissions()) return true;
  return entry.extended && mode == entry.extended->mode_with_acl(entry.permissions());
}

bool has_owners(const FileInfo& file, const Entry& entry) {
  return file.st_uid == user_of(entry) && file.st_gid == group_of(entry);
}

bool has_extended_attributes(const Place& place, const FileInfo& file, const Entry& entry) {
  if (!entry.extended || entry.is_link() || (file.st_mode & S_IFMT) != (entry.mode & S_IFMT)) return true;

  const Result<Descriptor> opened = place.open();
  if (!opened.is_ok()) return true;

  const Result<bool> has_them =
      has_extended_attributes(opened->get(), place.path, *entry.extended, entry.permissions());
  return !has_them.is_ok() || *has_them;
}

bool has_foreign_owner(const FileInfo& file, const Entry& entry) {
  const uid_t own = ::geteuid();
  return own != 0 && file.st_uid != own && user_of(entry) == own;
}

bool grants_write(const Entry& entry) {
  const uid_t own = ::geteuid();
  if (own == 0 || user_of(entry) == own) return (entry.mode & S_IWUSR) != 0;
  return (entry.mode & (is_own_group(group_of(entry)) ? S_IWGRP : S_IWOTH)) != 0;
}

bool has_attributes(const FileInfo& file, const Entry& entry) {
  if (!has_mode(file, entry) || has_foreign_owner(file, entry)) return false;
  if (!entry.is_directory() && mtime_ns_of(file) != entry.mtime_ns) return false;
  return ::geteuid() != 0 || !needs_other_owner(file, entry);
}

Status set_attributes(const Place& place, const Entry& entry) {
  begin_step();
  FileInfo file{};
  if (::fstatat(place.parent.get(), place.name.c_str(), &file, AT_SYMLINK_NOFOLLOW) != 0)
    return failed_to("examine", place.path);

  // Without CAP_FOWNER, which a container may lack, root can change only its own files. So it gives the file away last.
  const bool is_root = ::geteuid() == 0;
  const uid_t owner = is_root && user_of(entry) != kUnknownOwner ? user_of(entry) : file.st_uid;
  const uid_t first_owner = is_root && !base::has_capability(CAP_FOWNER) ? 0 : owner;
  if (first_owner != file.st_uid || needs_other_owner(file, entry))
    DQLITE_TRY(change_owner(place, is_root ? first_owner : kUnknownOwner, group_of(entry)));

  // Without CAP_FSETID, the kernel silently clears the setgid bit unless the caller is in the directory's group.
  Status outcome;
  const auto set = [&] { outcome = set_permissions(place, file, entry); };
  const bool needs_group =
      is_root && (entry.permissions() & S_ISGID) != 0 && !base::has_capability(CAP_FSETID);
  if (!needs_group || !base::access_files_as(0, group_of(entry), set)) set();
  if (outcome.is_ok()) outcome = set_time(place, file, entry);
  if (first_owner != owner) DQLITE_TRY(change_owner(place, owner, kUnknownOwner));
  return outcome;
}

Result<Descriptor> create_private_file(const Place& place) {
  const WritableParent writable(place);
  Descriptor file(::openat(place.parent.get(), place.name.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC,
                           S_IRUSR | S_IWUSR));
  if (!file.is_open()) return failed_to("create", place.path);
  return file;
}

Status exchange_places(const Place& first, const Place& second) {
  const WritableParent writable(first);
  const long outcome = ::syscall(SYS_renameat2, first.parent.get(), first.name.c_str(), second.parent.get(),
                                 second.name.c_str(), kRenameExchange);
  return outcome == 0 ? Status::ok() : failed_to("move", first.path);
}

Status rename_place(const Place& from, const Place& to) {
  return rename_without_replacing(from, to) == 0 ? Status::ok() : failed_to("move", from.path);
}

Status move_place(const Place& from, const Place& to, Sync sync) {
  const bool is_renamed = rename_without_replacing(from, to) == 0;
  if (!is_renamed && errno != EXDEV) return failed_to("move", from.path + " to " + to.path);
  if (!is_renamed) DQLITE_TRY(copy_place(from, to, sync));

  if (sync == Sync::kNow && ::fsync(to.parent.get()) != 0) return failed_to("sync", to.path);
  return is_renamed ? Status::ok() : delete_file(from);
}

Status delete_file(const Place& place) {
  const WritableParent writable(place);
  if (::unlinkat(place.parent.get(), place.name.c_str(), 0) == 0 || errno == ENOENT) return Status::ok();
  return failed_to("delete", place.path);
}

Status remove_if_empty(const Place& place) {
  const WritableParent writable(place);
  if (::unlinkat(place.parent.get(), place.name.c_str(), AT_REMOVEDIR) == 0) return Status::ok();

  const bool is_in_use = errno == ENOTEMPTY || errno == EEXIST || errno == EBUSY;
  return is_in_use || errno == ENOENT ? Status::ok() : failed_to("remove", place.path);
}

}  // namespace dqlite::launcher::files
