#include "extension/programs/files/local/unprotected.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

#include "codec/base/io/posix_io.h"
#include "codec/base/text/quoting.h"
#include "codec/unprotected_path_text.h"
#include "extension/programs/files/store/marks.h"
#include "extension/programs/files/tree/sqlite_files.h"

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

// `is_exempt` is true for a file that may be a database of the node, which has no limit.
Result<UnprotectedList> survey(const Tree& tree, const Limits& limits,
                               const std::function<bool(const std::string& key)>& is_exempt) {
  UnprotectedList list;
  const auto examine = [&](const std::string& key) {
    const std::optional<Tree::Found> found = tree.find(key);
    if (!found) return;

    // A WAL is not stored if its database takes the form of pages.
    const std::optional<Cause> cause = why_unstorable(tree, *found, limits);
    const bool is_large_wal = cause == Cause::kTooLarge && main_file_of(key) != key;
    if (cause && !is_large_wal && !is_exempt(key)) list.add(tree, key, *cause);

    const LinkTarget target = S_ISLNK(found->info.st_mode) ? target_of_link(tree, key) : LinkTarget();
    if (!target.outside_directory.empty()) list.add(tree, key, Cause::kOutsideLink, target.outside_directory);
  };
  for (const Root& root : tree.selection().roots()) DQLITE_TRY(tree.walk(root.prefix, {.key = examine}));
  return list;
}

Status refuse_first_loss(const Tree& tree, const UnprotectedList& list,
                         const std::vector<std::string>& accepted_paths) {
  for (const auto& [key, each] : list.by_key()) {
    const bool is_data_link = each.cause == Cause::kOutsideLink && !is_system_path(each.detail);
    if (!is_data_link && each.cause != Cause::kTooLarge) continue;
    if (std::ranges::any_of(accepted_paths, std::bind_front(is_at_or_below, each.path))) continue;

    return {Code::kRefused,
            "a failover would lose the changes of " + each.path + ": " + codec::unprotected_cause_text(each) +
                (is_data_link ? "; add --files " + base::shell_word(each.detail) + " to replicate it, or "
                              : "; add ") +
                exclusion_option(tree, key) + " if each machine may have its own, or --accept-loss " +
                base::shell_word(each.path)};
  }
  return Status::ok();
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

std::optional<Cause> why_unstorable(const Tree& tree, const Tree::Found& found, const Limits& limits) {
  if (S_ISDIR(found.info.st_mode) && is_unreadable_directory(found.place)) return Cause::kUnreadable;
  if (!S_ISREG(found.info.st_mode)) return std::nullopt;

  FileInfo info{};
  const Result<Descriptor> file = found.place.open_file(info);
  if (is_unreadable(file.status())) return Cause::kUnreadable;
  if (!file.is_ok()) return std::nullopt;

  const auto size = static_cast<uint64_t>(info.st_size);
  if (size > limits.file_bytes && (size > limits.database_bytes || !read_main_header(*file)))
    return Cause::kTooLarge;
  if (is_copy_of_secret(tree, *file, info)) return Cause::kCopyOfKey;
  return std::nullopt;
}

bool is_system_path(const std::string& path) {
  return is_at_or_below(path, "/usr") || is_at_or_below(path, "/etc");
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
  if (error) return {.is_missing_outside = !is_inside && !is_system_path(named)};
  if (tree.key_of(target + "/") || !std::filesystem::is_directory(target, error)) return {true};
  return {true, target};
}

// The part below the selected directory is a pattern.
std::string exclusion_option(const Tree& tree, const std::string& key) {
  const Root& root = *tree.selection().root_of(key);
  std::string pattern = root.path + "/";
  for (const char each : key.substr(root.prefix.size())) {
    if (std::string_view("*?[\\{|$\n").find(each) != std::string_view::npos) pattern += '\\';
    pattern += each;
  }
  return "--files-exclude " + base::shell_word(pattern);
}

Status refuse_known_losses(const Tree& tree, const std::vector<std::string>& accepted_paths,
                           const Limits& limits) {
  DQLITE_TRY_VALUE(const UnprotectedList list,
                   survey(tree, limits, [](const std::string&) { return false; }));
  return refuse_first_loss(tree, list, accepted_paths);
}

Result<std::vector<std::string>> check_directories(const Selection& selection, const DirectoryCheck& check) {
  DQLITE_TRY_VALUE(const Tree tree, Tree::open_without_node(selection, check.node_directory));
  for (const Root& root : selection.roots()) {
    if (::access(root.path.c_str(), W_OK) != 0) return failed_to("write to", root.path);
  }

  // Only a running node knows its databases.
  const auto may_be_nodes = [&](const std::string& key) {
    return key != tree.key_of(check.paged_database) && tree.plain_database_of(key);
  };
  DQLITE_TRY_VALUE(UnprotectedList list, survey(tree, {}, may_be_nodes));
  DQLITE_TRY(refuse_first_loss(tree, list, check.accepted_losses));
  list.add_network_mounts(tree, mounts_of(tree));

  std::vector<std::string> warnings = mount_notes(tree);
  for (const auto& [key, path] : list.by_key()) warnings.push_back(codec::unprotected_path_text(path));
  return warnings;
}

}  // namespace dqlite::launcher::files
