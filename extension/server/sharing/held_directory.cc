#include "extension/server/sharing/held_directory.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/node_names.h"

namespace dqlite::extension {

HeldDirectory::HeldDirectory(std::string path)
    : path_(std::move(path)),
      identity_(identity_at(AT_FDCWD, path_)),
      root_(identity_at(AT_FDCWD, "/")),
      opened_(base::open_directory(path_)) {}

std::optional<HeldDirectory::Identity> HeldDirectory::identity_at(int base, const std::string& path) {
  struct stat found {};
  if (::fstatat(base, path.c_str(), &found, 0) != 0) return std::nullopt;
  return Identity(found.st_dev, found.st_ino);
}

bool HeldDirectory::is_hidden() const {
  if (opened_ == nullptr) return false;

  const std::optional<Identity> found = identity_at(AT_FDCWD, path_);
  if (!found && errno == EACCES) return true;

  // Under the same root, a path that leads elsewhere means that the directory was moved or deleted.
  return found != identity_ && identity_at(AT_FDCWD, "/") != root_;
}

HeldDirectory::Place HeldDirectory::place() const {
  if (is_hidden()) return {opened_->descriptor(), "."};
  return {AT_FDCWD, path_};
}

Status HeldDirectory::check() const {
  const Place directory = place();
  const bool has_identity =
      identity_at(directory.base, directory.path + "/" + base::kIdentityFile).has_value();
  if (!has_identity && errno == EACCES) {
    return {Code::kRefused,
            formatted("permission denied: this process cannot reconnect to its node, because user {} cannot "
                      "access {}; restart the program, or if that user may read and change all the data, "
                      "give it write permission on all of the node's databases",
                      ::geteuid(), path_)};
  }

  if (has_identity && identity_at(directory.base, directory.path) == identity_) return Status::ok();
  return {
      Code::kPoisoned,
      path_ +
          " was deleted or replaced while this process was using it; move it back, or restart the program"};
}

}  // namespace dqlite::extension
