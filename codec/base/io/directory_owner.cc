#include "codec/base/io/directory_owner.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"

namespace dqlite::base {

void DirectoryOwner::load(bool has_databases) {
  if (::geteuid() != 0) return;

  const std::string text = read_note(record_path());
  char* rest = nullptr;
  const auto user = static_cast<uid_t>(std::strtoul(text.c_str(), &rest, 10));
  const auto group = static_cast<gid_t>(std::strtoul(rest, nullptr, 10));

  // A user who may write the node's directory must not obtain the files of another by naming that user.
  struct stat file {};
  if (text.ends_with('\n') && ::lstat(record_path().c_str(), &file) == 0 && file.st_uid == user) {
    recorded_ = Writers{user, group, {user}};
    return;
  }

  if (const std::optional<Writers> owner = present_owner(); owner && !has_databases) record(*owner);
}

void DirectoryOwner::note_foreign(const std::string& path) {
  struct stat file {};
  if (::stat(path.c_str(), &file) != 0 || file.st_size == 0) return;
  if (recorded_ && file.st_uid != recorded_->owner) return;

  recorded_.reset();
  remove_file(record_path());
}

std::optional<Writers> DirectoryOwner::successor() const {
  if (!recorded_) return std::nullopt;

  std::optional<Writers> owner = present_owner();
  if (!owner || owner->owner == recorded_->owner || owner->owner == 0 || !may_give_to(owner->owner))
    return std::nullopt;
  return owner;
}

// Uses O_PATH, because closing any other descriptor would drop the application's locks on the file [V-C6].
void DirectoryOwner::hand_over(const std::string& name, const Writers& successor) const {
  int current = open_trusted(AT_FDCWD, directory_, O_PATH | O_DIRECTORY);

  // Whoever may write to a directory above may have put one of their own at that path for a moment.
  struct stat directory {};
  const bool is_of_successor = ::fstat(current, &directory) == 0 && directory.st_uid == successor.owner;
  for (const std::filesystem::path& part : std::filesystem::path(name)) {
    if (current < 0 || !is_of_successor) break;

    const int next = open_file_at(current, part, O_PATH | O_NOFOLLOW);
    close_file(std::exchange(current, next));
    if (current >= 0) give(current, successor);
  }
  if (current >= 0) close_file(current);
}

void DirectoryOwner::give(int descriptor, const Writers& successor) const {
  struct stat file {};
  if (!recorded_ || ::fstat(descriptor, &file) != 0 || file.st_uid != recorded_->owner) return;
  // A second name may be that of any file of the former owner.
  if (!S_ISDIR(file.st_mode) && !(S_ISREG(file.st_mode) && file.st_nlink == 1)) return;

  const gid_t group = file.st_gid == recorded_->group ? successor.group : file.st_gid;
  (void)!::fchownat(descriptor, "", successor.owner, group, AT_EMPTY_PATH);
}

// The file is not synced. Without it, the files only keep their owner.
void DirectoryOwner::record(const Writers& owner) {
  recorded_ = owner;

  const std::string path = record_path();
  const std::string text = std::to_string(owner.owner) + " " + std::to_string(owner.group) + "\n";
  remove_file(path);
  const int descriptor = create_node_file(path, O_WRONLY);
  if (descriptor < 0) return;

  (void)!::write(descriptor, text.data(), text.size());
  close_file(descriptor);
}

std::optional<Writers> DirectoryOwner::present_owner() const {
  struct stat directory {};
  if (::stat(directory_.c_str(), &directory) != 0) return std::nullopt;
  return Writers{directory.st_uid, directory.st_gid, {directory.st_uid}};
}

std::string DirectoryOwner::record_path() const {
  return node_file_in(directory_, "directory-owner");
}

}  // namespace dqlite::base
