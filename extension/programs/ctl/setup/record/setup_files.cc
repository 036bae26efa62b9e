#include "extension/programs/ctl/setup/record/setup_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/database_path.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/options/path_values.h"

namespace dqlite::ctl {
namespace {

constexpr mode_t kPublicFileMode = 0644;
constexpr mode_t kSecretFileMode = 0600;
constexpr mode_t kDirectoryMode = 0755;

// Returns 0 or an errno. The modes are set explicitly, because the operator's umask must not hide a file from the node.
int write_new_file(const std::string& path, const SetupFile& file) {
  const int descriptor =
      ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, kSecretFileMode);
  if (descriptor < 0) return errno;

  const std::span bytes(reinterpret_cast<const uint8_t*>(file.content.data()), file.content.size());
  const bool has_access = ::fchmod(descriptor, file.reader ? kSecretFileMode : kPublicFileMode) == 0 &&
                          ::fchown(descriptor, file.reader.value_or(0), 0) == 0;
  const int error = has_access ? base::write_durably(descriptor, bytes) : errno;
  ::close(descriptor);
  return error;
}

}  // namespace

InstalledFiles installed_files(const std::vector<std::string>& paths) {
  InstalledFiles files;
  for (const std::string& path : paths) {
    struct stat found {};
    if (::stat(path.c_str(), &found) == 0)
      files[path] = {path, base::read_text_file(path).value_or(""), found.st_uid};
  }
  return files;
}

Status install_file(const SetupFile& file) {
  const std::string directory = base::split_path(file.path).directory;
  if (::mkdir(directory.c_str(), kDirectoryMode) == 0) {
    ::chmod(directory.c_str(), kDirectoryMode);
    DQLITE_TRY(sync_directory_of(directory));
  }

  // systemd ignores a file with this ending.
  const std::string temporary = file.path + ".new";
  const int error = base::rename_or_discard(write_new_file(temporary, file), AT_FDCWD, temporary, file.path);
  if (error != 0) return base::file_failure("write", file.path, error);
  return sync_directory_of(file.path);
}

Status uninstall_file(const std::string& path) {
  if (::unlink(path.c_str()) != 0)
    return errno == ENOENT ? Status::ok() : base::file_failure("remove", path, errno);

  DQLITE_TRY(sync_directory_of(path));
  const std::string directory = base::split_path(path).directory;
  if (directory != kUnitDirectory && directory != kSysctlDirectory) ::rmdir(directory.c_str());
  return Status::ok();
}

Status sync_directory_of(const std::string& path) {
  const std::string directory = base::split_path(path).directory;
  const auto opened = base::open_directory(directory);
  const int error = opened != nullptr && ::fsync(opened->descriptor()) == 0 ? 0 : errno;
  return error == 0 ? Status::ok() : base::file_failure("sync", directory, error);
}

std::vector<Setup> installed_setups() {
  std::vector<std::string> names = base::names_in(kUnitDirectory);
  std::ranges::sort(names);

  std::vector<Setup> setups;
  for (const std::string& name : names) {
    if (!name.starts_with("dqlite-")) continue;

    std::optional<Setup> setup =
        setup_in(base::read_text_file(std::string(kUnitDirectory) + "/" + name).value_or(""));
    if (setup && setup->node_unit() == name) setups.push_back(std::move(*setup));
  }
  return setups;
}

std::optional<Setup> installed_setup(const std::string& unit) {
  return setup_of_unit(installed_setups(), unit);
}

std::optional<Setup> setup_of_directory(const std::string& directory) {
  for (Setup& setup : installed_setups()) {
    const std::string beside = codec::without_links(setup.options.value("database")).parent_path();
    if (beside == directory || setup.options.value("node_directory") == directory) return std::move(setup);
  }
  return std::nullopt;
}

}  // namespace dqlite::ctl
