#include "vfs/replica/node_permissions.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"

namespace dqlite::vfs {
namespace {

// Uses O_PATH, because closing any other descriptor would drop the application's locks on the file [V-C6].
void give_writers(const std::string& path, const base::Writers& writers, mode_t kept_bits) {
  const int descriptor = base::open_file(path, O_PATH | O_NOFOLLOW);
  if (descriptor < 0) return;
  base::close_unless_owned(descriptor, [&] {
    struct stat file {};
    if (::fstat(descriptor, &file) == 0 && S_ISREG(file.st_mode) && file.st_nlink == 1)
      base::grant(descriptor, writers, file.st_mode & kept_bits);
  });
  base::close_file(descriptor);
}

void narrow(std::optional<base::Writers>& common, const base::Writers& writers) {
  common = common ? base::common_writers(*common, writers) : writers;
}

bool is_denied(const std::string& path, int wanted) {
  return ::faccessat(AT_FDCWD, path.c_str(), wanted, AT_EACCESS) != 0 && errno == EACCES;
}

}  // namespace

void NodePermissions::remember(const std::string& name) {
  MutexLock lock(mutex_);
  names_.insert(name);
}

void NodePermissions::follow(const std::string& name, bool is_new) {
  const std::string path = directory_ + "/" + name;
  MutexLock lock(mutex_);
  names_.insert(name);
  if (is_new && of_databases_ && base::writers_of(path) != of_databases_)
    give_writers(path, *of_databases_, S_IRGRP | S_IROTH);
  const std::optional<base::Writers> writers = base::writers_of(path);
  if (!writers) return;
  if (!last_examined_.empty()) narrow(of_examined_, *writers);
  of_databases_ = of_databases_ ? base::common_writers(*of_databases_, *writers) : *writers;
  apply(*of_databases_);
}

void NodePermissions::forget(const std::string& name) {
  MutexLock lock(mutex_);
  names_.erase(name);
}

void NodePermissions::restore(const std::string& name) const {
  if (const std::optional<base::Writers> writers = base::writers_of(node_directory_))
    give_writers(directory_ + "/" + name, *writers, 0);
}

void NodePermissions::refresh(size_t count) {
  MutexLock lock(mutex_);
  auto next = names_.upper_bound(last_examined_);
  for (; next != names_.end() && count > 0; ++next, count--) {
    if (const std::optional<base::Writers> writers = base::writers_of(directory_ + "/" + *next))
      narrow(of_examined_, *writers);
    last_examined_ = *next;
  }
  if (next == names_.end()) {
    if (of_examined_) of_databases_ = of_examined_;
    of_examined_.reset();
    last_examined_.clear();
  } else if (of_examined_) {
    narrow(of_databases_, *of_examined_);
  }
  if (of_databases_) return apply(*of_databases_);
  struct stat directory {};
  if (::stat(directory_.c_str(), &directory) != 0 || !base::is_group_directory(directory.st_mode)) return;
  apply({directory.st_uid, directory.st_gid, {directory.st_uid}, {directory.st_gid}});
}

// The directory is changed only when the databases' writers change, so that an operator's chmod of it lasts.
void NodePermissions::apply(const base::Writers& writers) {
  if (applied_ != writers) base::grant_directory(node_directory_, writers);
  applied_ = writers;
  const std::optional<base::Writers> found = base::writers_of(node_directory_);
  MutexLock lock(warning_mutex_);
  warning_.clear();
  if (!found || writers.includes(*found)) return;
  warning_ = node_directory_ +
             " is accessible to users who lack write permission on some of the node's databases; give all "
             "databases the same owner, group and mode, or restrict that directory with chmod as its owner";
}

std::string NodePermissions::warning() {
  MutexLock lock(warning_mutex_);
  return warning_;
}

Status check_permissions(const std::string& database_path, const std::string& node_directory) {
  const std::string user = "user " + std::to_string(::geteuid());
  if (is_denied(database_path, R_OK | W_OK)) {
    return {Code::kRefused,
            "permission denied: " + user + " cannot write to " + database_path +
                ", and every process that uses the node needs write permission, even to read; change the "
                "file's owner, group or mode, or read it with plain SQLite"};
  }
  if (!is_denied(node_directory, R_OK | W_OK | X_OK)) return Status::ok();
  return {Code::kBusy,
          "permission denied: " + user + " cannot access " + node_directory +
              ", which is restricted to the users who had write permission on all of the node's databases "
              "when the node last ran; run chown -R and chmod -R on it to match the databases, or open a "
              "database once as root"};
}

void restore_access(const std::string& node_directory) {
  const std::optional<base::Writers> writers = base::writers_of(node_directory);
  if (!writers || is_denied(node_directory, W_OK)) return;
  const std::string prefix = node_directory + "/";
  int error = 0;
  for (const std::string& name : base::names_in(node_directory, error)) {
    if (is_denied(prefix + name, R_OK | W_OK)) give_writers(prefix + name, *writers, 0);
  }
}

}  // namespace dqlite::vfs
