#include "extension/programs/run/files/unprotected.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

#include "codec/base/posix_io.h"
#include "codec/unprotected_path_text.h"
#include "extension/programs/run/files/store_writer.h"

namespace dqlite::launcher::files {
namespace {

// Listing a directory needs one permission, and examining its files another.
bool is_unreadable_directory(const Place& place) {
  const Descriptor directory(
      ::openat(place.parent.get(), place.name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  FileInfo info{};
  const bool is_usable = directory.is_open() && ::fstatat(directory.get(), ".", &info, 0) == 0;
  return !is_usable && errno == EACCES;
}

bool is_copy_of_secret(const Tree& tree, const Descriptor& file, const FileInfo& info) {
  return std::ranges::any_of(tree.secret_contents(), [&](const std::string& secret) {
    if (secret.size() != static_cast<size_t>(info.st_size)) return false;

    Bytes content(secret.size());
    return base::read_at(file.get(), 0, content).error == 0 && content == Bytes(secret.begin(), secret.end());
  });
}

}  // namespace

void UnprotectedList::add(const Tree& tree, const std::string& key, Cause cause, const std::string& detail) {
  if (!key.ends_with("/lost+found"))
    paths_.try_emplace(key, codec::UnprotectedPath{tree.path_of(key), cause, detail});
}

void UnprotectedList::add_network_mounts(const Tree& tree, const std::vector<Mount>& mounts) {
  for (const Mount& mount : mounts) {
    if (mount.is_network()) add(tree, mount.key, Cause::kNetworkMount, mount.type);
  }
}

std::optional<Cause> why_unstorable(const Tree& tree, const Tree::Found& found, uint64_t max_file_bytes) {
  if (S_ISDIR(found.info.st_mode) && is_unreadable_directory(found.place)) return Cause::kUnreadable;
  if (!S_ISREG(found.info.st_mode)) return std::nullopt;
  if (static_cast<uint64_t>(found.info.st_size) > max_file_bytes) return Cause::kTooLarge;

  FileInfo info{};
  const Result<Descriptor> file = found.place.open_file(info);
  if (is_unreadable(file.status())) return Cause::kUnreadable;
  if (file.is_ok() && is_copy_of_secret(tree, *file, info)) return Cause::kCopyOfKey;
  return std::nullopt;
}

LinkTarget target_of_link(const Tree& tree, const std::string& key) {
  std::error_code error;
  const std::filesystem::path link = tree.path_of(key);

  // An unreachable server would block the holder, and with it all COMMITs.
  const std::string named =
      (link.parent_path() / std::filesystem::read_symlink(link, error)).lexically_normal();
  const bool is_inside =
      named.starts_with(tree.selection().root_of(key)->path + "/") || tree.key_of(named + "/");
  if (!is_inside && may_be_remote(named)) return {true, named};

  const std::string target = std::filesystem::canonical(link, error);
  if (error) return {};
  if (tree.key_of(target + "/") || !std::filesystem::is_directory(target, error)) return {true};
  return {true, target};
}

Result<std::vector<std::string>> check_directories(const Selection& selection, const DirectoryCheck& check) {
  DQLITE_TRY_VALUE(const Tree tree, Tree::open_without_node(selection, check.node_directory));
  UnprotectedList list;
  const auto examine = [&](const std::string& key) {
    const std::optional<Tree::Found> found = tree.find(key);
    if (!found) return;

    // Only a running node knows its databases, which have no limit.
    const std::optional<Cause> cause = why_unstorable(tree, *found, Limits().file_bytes);
    if (cause && !tree.plain_database_of(key)) list.add(tree, key, *cause);

    const LinkTarget target = S_ISLNK(found->info.st_mode) ? target_of_link(tree, key) : LinkTarget();
    if (!target.outside_directory.empty()) list.add(tree, key, Cause::kOutsideLink, target.outside_directory);
  };

  for (const Root& root : selection.roots()) {
    if (::access(root.path.c_str(), W_OK) != 0) return failed_to("write to", root.path);
    DQLITE_TRY(tree.walk(root.prefix, {.key = examine}));
  }
  list.add_network_mounts(tree, mounts_of(tree));

  std::vector<std::string> warnings = mount_notes(tree);
  for (const auto& [key, path] : list.by_key()) warnings.push_back(codec::unprotected_path_text(path));
  return warnings;
}

}  // namespace dqlite::launcher::files
