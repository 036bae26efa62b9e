#include "extension/archive/store/directory_store.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <optional>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_access.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/random.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/whole_file.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension::archive {
namespace {

constexpr const char* kTemporaryPrefix = ".dqlite-tmp-";
constexpr time_t kAbandonedAfterSeconds = 86400;
constexpr int kMostFolderLevels = 2;

int open_below(int folder, const std::string& name, int flags) {
  return base::open_descriptor([&] {
    return ::openat(base::readable_descriptor(folder), name.c_str(), flags | O_CLOEXEC, S_IRUSR | S_IWUSR);
  });
}

// The functions below return 0 or an errno. Some network file systems cannot sync a folder, and need not.
int sync_folder(int folder) {
  return ::fsync(folder) == 0 || errno == EINVAL ? 0 : errno;
}

// Who gets new files and folders.
struct Access {
  base::Writers writers;
  bool closes_folders = false;  // true if a folder that is open to everyone is given to `writers` too
};

// Returns nothing if the directory does not exist. A directory like /tmp does not say whose archive it has.
std::optional<Access> access_in(const std::string& root, const std::string& node_directory) {
  const std::optional<base::Writers> of_root = base::writers_of(root);
  if (!of_root) return std::nullopt;
  if (!of_root->everyone) return Access{*of_root};

  const base::Writers own{::geteuid(), ::getegid(), {::geteuid()}};
  base::Writers writers = base::writers_of(node_directory).value_or(own);
  if (struct stat found{}; ::stat(root.c_str(), &found) == 0 && (found.st_mode & S_ISGID) != 0) {
    writers.group = found.st_gid;
    writers.groups.insert(found.st_gid);
  }
  return Access{writers, !writers.everyone};
}

int write_file_in(int folder, const std::string& name, const std::string& temporary, ByteView bytes,
                  const base::Writers& writers) {
  const int descriptor = open_below(folder, temporary, O_WRONLY | O_CREAT | O_EXCL);
  if (descriptor < 0) return errno;
  int error = 0;
  {
    const vfs::HeldDescriptor file(descriptor);
    base::grant(descriptor, writers);
    error = base::write_durably(descriptor, bytes);
  }
  return base::rename_or_discard(error, folder, temporary, name);
}

// True if the folder is still as mkdir() has left it. Its creator may have died before it could grant access.
bool is_new_folder(int folder) {
  struct stat found {};
  const bool is_private = ::fstat(folder, &found) == 0 && (found.st_mode & (S_IRWXG | S_IRWXO)) == 0;
  return is_private && base::is_empty_directory(folder);
}

bool is_open_to_everyone(int folder) {
  struct stat found {};
  return ::fstat(folder, &found) == 0 && (found.st_mode & S_IWOTH) != 0;
}

// Takes over the descriptor `folder`, or the errno of its failed open. Follows no link, so that root cannot be led to
// give away a file elsewhere. Every level is synced, because the creator of a folder may have died before its sync.
int write_below(int folder, const std::string& name, const std::string& temporary, ByteView bytes,
                const Access& access, bool is_subfolder) {
  if (folder < 0) return errno;
  const vfs::HeldDescriptor held(folder);
  if (is_subfolder && (is_new_folder(folder) || (access.closes_folders && is_open_to_everyone(folder))))
    base::grant(folder, access.writers);
  int error = 0;
  if (const size_t slash = name.find('/'); slash == std::string::npos) {
    error = write_file_in(folder, name, temporary, bytes, access.writers);
  } else {
    const std::string child = name.substr(0, slash);
    const std::string rest = name.substr(slash + 1);
    if (::mkdirat(folder, child.c_str(), S_IRWXU) != 0 && errno != EEXIST) return errno;
    error = write_below(open_below(folder, child, O_RDONLY | O_DIRECTORY | O_NOFOLLOW), rest, temporary,
                        bytes, access, true);
  }
  return error != 0 ? error : sync_folder(folder);
}

// Both times are the file system's, so the clock of this machine does not matter.
void remove_if_abandoned(const std::string& folder_path, const std::string& name) {
  const std::string path = folder_path + name;
  struct stat folder {};
  struct stat file {};
  if (::stat(folder_path.c_str(), &folder) == 0 && ::lstat(path.c_str(), &file) == 0 &&
      file.st_mtime < folder.st_mtime - kAbandonedAfterSeconds)
    base::remove_file(path);
}

// Returns the sorted names in a folder. A scan may miss a file that appears meanwhile and yet find a later one, which would
// look like a gap. So a first scan only finds the last name, and a second one all names up to it.
std::vector<std::string> names_without_holes(const std::string& folder, int& error) {
  std::string last;
  for (const std::string& name : base::names_in(folder, error)) {
    if (is_object_name(name) && name > last) last = name;
  }
  std::vector<std::string> names = base::names_in(folder, error);
  std::erase_if(names, [&](const std::string& name) { return name > last && is_object_name(name); });
  std::ranges::sort(names);
  return names;
}

}  // namespace

// Never kNotFound, which would mean that an object is missing.
Status DirectoryStore::check_root() const {
  struct stat found {};
  if (::stat(path_of(".").c_str(), &found) == 0) return Status::ok();

  const int error = errno;
  const Status failure = file_failure("use the directory", root_, error);
  if (error == EACCES) return {Code::kIo, failure.message()};
  return {Code::kIo, failure.message() + "; create or mount it"};
}

Status DirectoryStore::put(const std::string& name, ByteView bytes, const Cancel&) {
  DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
  const std::string temporary = kTemporaryPrefix + std::to_string(random);
  const std::optional<Access> access = access_in(root_, node_directory_);
  const int error = !access ? ENOENT
                            : write_below(base::open_trusted(AT_FDCWD, root_, O_RDONLY | O_DIRECTORY), name,
                                          temporary, bytes, *access, false);
  if (error == 0) return Status::ok();
  const Status root = check_root();
  return root ? file_failure("write", path_of(name), error) : root;
}

Result<Bytes> DirectoryStore::get(const std::string& name, const Cancel&) {
  Result<Bytes> bytes = load_file(path_of(name), kMostObjectBytes);
  if (bytes) return bytes;
  const Status root = check_root();
  return root ? bytes.status() : root;
}

// The folder is synced so that deletions survive a crash in their order: a head must not outlive its parts.
Status DirectoryStore::remove(const std::string& name, const Cancel&) {
  const std::string path = path_of(name);
  if (base::remove_file(path) != 0)
    return errno == ENOENT ? check_root() : file_failure("delete", path, errno);
  const int folder = open_below(AT_FDCWD, path.substr(0, path.rfind('/') + 1), O_RDONLY | O_DIRECTORY);
  const int error = folder < 0 ? errno : sync_folder(vfs::HeldDescriptor(folder).number());
  if (error != 0) return file_failure("delete", path, error);
  // Each start from the archive adds folders. A put that loses its empty folder here fails, and is repeated.
  for (size_t end = name.rfind('/'); end != std::string::npos && end != 0; end = name.rfind('/', end - 1)) {
    if (base::remove_directory(path_of(name.substr(0, end))) != 0) break;
  }
  return Status::ok();
}

Status DirectoryStore::list(const std::string& prefix, const std::string& after, const Visit& visit,
                            const Cancel& is_cancelled) {
  const std::string folder = path_of(prefix);
  int error = 0;
  const std::vector<std::string> entries = names_without_holes(folder, error);
  if (error != 0) return error == ENOENT ? check_root() : file_failure("list", folder, error);
  const bool may_descend = std::count(prefix.begin(), prefix.end(), '/') < kMostFolderLevels;
  for (const std::string& entry : entries) {
    if (is_cancelled()) return interrupted();
    if (entry.starts_with(kTemporaryPrefix)) remove_if_abandoned(folder, entry);
    if (!is_object_name(entry)) continue;
    const std::string name = prefix + entry;
    if (!may_descend && name <= after) continue;
    struct stat found {};
    Status status;
    if (::stat(path_of(name).c_str(), &found) != 0) {
      if (errno != ENOENT) status = file_failure("list", path_of(name), errno);
    } else if (may_descend && S_ISDIR(found.st_mode)) {
      status = list(name + "/", after, visit, is_cancelled);
    } else if (name > after) {
      status = visit(name, static_cast<uint64_t>(found.st_size));
    }
    if (!status) return status;
  }
  return Status::ok();
}

}  // namespace dqlite::extension::archive
