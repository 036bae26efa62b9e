#include "extension/programs/run/unit/runtime_directories.h"

#include <fcntl.h>
#include <unistd.h>

#include <cstdlib>
#include <functional>

#include "codec/base/io/posix_io.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/descriptor.h"

namespace dqlite::launcher {
namespace {

struct RuntimeFile {
  int directory;
  std::string name;
  std::string path;
  struct stat info {};
};

using RuntimeVisitor = std::function<void(const RuntimeFile&)>;

// Visits a directory's files before the directory. Descriptors lead the way, because a launcher that is root must not follow a link
// that the program's user has put in place of a directory. Other file systems are skipped.
void visit_runtime_files(const Descriptor& directory, const std::string& path, const RuntimeVisitor& visit) {
  struct stat own {};
  if (::fstat(directory.get(), &own) != 0) return;

  for (const std::string& name : base::names_in(path)) {
    RuntimeFile file{directory.get(), name, (path + "/").append(name)};
    if (::fstatat(file.directory, name.c_str(), &file.info, AT_SYMLINK_NOFOLLOW) != 0) continue;
    if (file.info.st_dev != own.st_dev) continue;

    if (S_ISDIR(file.info.st_mode)) {
      const Descriptor inner(
          ::openat(file.directory, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
      visit_runtime_files(inner, file.path, visit);
    }
    visit(file);
  }
}

void visit_runtime_files(const std::vector<std::string>& directories, const RuntimeVisitor& visit) {
  for (const std::string& path : directories)
    visit_runtime_files(Descriptor(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)), path, visit);
}

}  // namespace

RuntimeDirectories::RuntimeDirectories(bool are_preserved) {
  const char* const list = std::getenv("RUNTIME_DIRECTORY");
  if (list != nullptr && !are_preserved) directories_ = base::parts_of(list, ":");
}

// A new file may get the inode of a deleted one.
RuntimeDirectories::Identity RuntimeDirectories::identity_of(const struct stat& file) {
  return {file.st_ino, file.st_ctim.tv_sec, file.st_ctim.tv_nsec};
}

void RuntimeDirectories::begin_run() {
  before_run_.clear();
  visit_runtime_files(directories_, [this](const RuntimeFile& file) {
    const auto left = leftovers_.find(file.path);
    const bool is_leftover = left != leftovers_.end() && left->second == identity_of(file.info);
    const int flags = S_ISDIR(file.info.st_mode) ? AT_REMOVEDIR : 0;
    if (!is_leftover || ::unlinkat(file.directory, file.name.c_str(), flags) != 0)
      before_run_.insert(file.path);
  });
}

void RuntimeDirectories::end_run() {
  leftovers_.clear();
  visit_runtime_files(directories_, [this](const RuntimeFile& file) {
    if (!before_run_.contains(file.path)) leftovers_[file.path] = identity_of(file.info);
  });
}

}  // namespace dqlite::launcher
