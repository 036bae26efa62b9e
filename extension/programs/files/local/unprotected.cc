#include "extension/programs/files/local/unprotected.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <memory>

#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"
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

using Kind = LinkTarget::Kind;

bool may_write(const std::string& path) {
  return ::faccessat(AT_FDCWD, path.c_str(), W_OK, AT_EACCESS) == 0;
}

// Packages and administrators write there, and programs only read. Root's permissions do not show that.
bool is_system_path(const std::string& path) {
  return is_at_or_below(path, "/usr") || is_at_or_below(path, "/etc");
}

// The target of /dev/stdout differs from process to process, and may be a regular file.
bool is_kernel_path(const std::string& path) {
  const auto is_above = std::bind_front(is_at_or_below, path);
  return path.starts_with("/dev/std") ||
         std::ranges::any_of(std::array{"/dev/fd", "/proc", "/sys"}, is_above);
}

// `path` has no links and no final slash.
bool is_above_selected_directory(const Tree& tree, const std::string& path) {
  return std::ranges::any_of(tree.selection().roots(), [&](const Root& root) {
    return path == "/" || is_at_or_below(codec::without_links(root.path), path);
  });
}

bool is_exempt(const Tree& tree, Kind kind, const std::string& path) {
  if (kind == Kind::kDirectory && is_above_selected_directory(tree, path)) return true;
  if (::geteuid() == 0 && is_system_path(path)) return true;
  if (kind == Kind::kFile) return !may_write(path);

  // Elsewhere, a directory that the user cannot write often has a writable one below it.
  return is_system_path(path) && !may_write(kind == Kind::kMissing ? parent_prefix(path) : path);
}

// A directory that cannot be listed may have anything. Only one name is needed, however large the directory is.
bool has_content(const std::string& directory) {
  const std::unique_ptr<DIR, int (*)(DIR*)> stream(::opendir(directory.c_str()), ::closedir);
  if (stream == nullptr) return errno != ENOENT;

  while (const dirent* next = ::readdir(stream.get())) {
    if (is_plain_path(next->d_name) && std::string_view(next->d_name) != "lost+found") return true;
  }
  return false;
}

struct Survey {
  UnprotectedList unprotected;
  std::map<std::string, LinkTarget> links;  // by key: those that may lead to data
  std::set<std::string> losses;             // the keys in `unprotected` that a run would mark
};

// `is_unlimited` is true for a file that may be a database of the node.
Result<Survey> survey(const Tree& tree, const Limits& limits,
                      const std::function<bool(const std::string& key)>& is_unlimited) {
  Survey surveyed;
  const auto examine = [&](const std::string& key) {
    const std::optional<Tree::Found> found = tree.find(key);
    if (!found) return;

    // A WAL is not stored if its database takes the form of pages.
    const std::optional<Cause> cause = why_unstorable(tree, *found, limits);
    const bool is_large_wal = cause == Cause::kTooLarge && main_file_of(key) != key;
    if (cause && !is_large_wal && !is_unlimited(key)) {
      surveyed.unprotected.add(tree, key, *cause);
      if (cause == Cause::kTooLarge) surveyed.losses.insert(key);
    }

    const LinkTarget target = S_ISLNK(found->info.st_mode) ? target_of_link(tree, key) : LinkTarget();
    const bool is_loss = target.may_have_data() && has_data_behind(found->place.path, target, INT64_MAX);
    if (is_loss) surveyed.losses.insert(key);
    if (is_loss || (target.is_exempt && target.may_be_directory())) {
      surveyed.unprotected.add(tree, key, Cause::kOutsideLink, target.path);
    } else if (target.may_have_data()) {
      surveyed.links[key] = target;
    }
  };
  for (const Root& root : tree.selection().roots()) DQLITE_TRY(tree.walk(root.prefix, {.key = examine}));
  return surveyed;
}

bool is_accepted(const std::string& path, const std::vector<std::string>& accepted_paths) {
  return std::ranges::any_of(accepted_paths, std::bind_front(is_at_or_below, path));
}

// Returns the options that keep the key from being marked. `directory` is the outside one with its data, if there is one.
std::string options_against_mark(const Tree& tree, const std::string& key, const std::string& directory) {
  const std::string replication =
      directory.empty() ? "" : "--files " + base::shell_word(directory) + " to replicate it, or ";
  return formatted("add {}{} if each machine may have its own, or --accept-loss {}", replication,
                   exclusion_option(tree, key), base::shell_word(tree.path_of(key)));
}

Status refuse_first_loss(const Tree& tree, const Survey& surveyed,
                         const std::vector<std::string>& accepted_paths) {
  for (const auto& [key, each] : surveyed.unprotected.by_key()) {
    if (!surveyed.losses.contains(key) || is_accepted(each.path, accepted_paths)) continue;

    return {Code::kRefused,
            formatted("a failover would lose the changes of {}: {}; {}", each.path,
                      codec::unprotected_cause_text(each), options_against_mark(tree, key, each.detail))};
  }
  return Status::ok();
}

// Selected directories must not overlap, so the directory of a file may be no remedy.
std::string unwritten_link_text(const Tree& tree, const std::string& key, const LinkTarget& target) {
  const std::string directory = target.kind == Kind::kDirectory
                                    ? target.path
                                    : std::filesystem::path(target.path).parent_path().string();
  const bool can_be_added = target.kind != Kind::kMissing && !is_above_selected_directory(tree, directory);
  return formatted("there is no failover after the first write to {}: {}; {}", tree.path_of(key),
                   codec::unprotected_cause_text({"", Cause::kOutsideLink, target.path}),
                   options_against_mark(tree, key, can_be_added ? directory : ""));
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

LinkTarget target_of_link(const Tree& tree, const std::string& key) {
  std::error_code error;
  const std::filesystem::path link = tree.path_of(key);
  const std::string named =
      (link.parent_path() / std::filesystem::read_symlink(link, error)).lexically_normal();
  if (error || is_kernel_path(named)) return {};

  // An unreachable server would block the holder, and with it all COMMITs.
  const bool is_named_inside =
      named.starts_with(tree.selection().root_of(key)->path + "/") || tree.key_of(named + "/");
  if (!is_named_inside && may_be_remote(named)) return {Kind::kRemote, named, is_system_path(named)};

  FileInfo info{};
  const bool exists = ::stat(link.c_str(), &info) == 0;
  if (exists && !S_ISREG(info.st_mode) && !S_ISDIR(info.st_mode)) return {};

  std::string path = codec::without_links(link);
  if (path.size() > 1 && path.ends_with('/')) path.pop_back();
  if (tree.key_of(path + "/") || base::is_in_node_directory(path) || tree.is_database_of_node(path))
    return {.is_dangling = !exists};

  if (!exists) return {Kind::kMissing, path, is_exempt(tree, Kind::kMissing, path), /*is_dangling=*/true};

  const Kind kind = S_ISDIR(info.st_mode) ? Kind::kDirectory : Kind::kFile;
  return {kind, path, is_exempt(tree, kind, path)};
}

bool has_data_behind(const std::string& link_path, const LinkTarget& target, int64_t since_ns) {
  if (target.kind == Kind::kRemote) return true;

  // A commit may be in the WAL only, whereas a mere reader creates an empty one. The WAL comes first, because a close moves its commits
  // to the main file and deletes it.
  FileInfo info{};
  const bool has_wal = ::stat((target.path + "-wal").c_str(), &info) == 0 && info.st_size != 0;
  if (has_wal && ctime_ns_of(info) >= since_ns) return true;

  if (::stat(link_path.c_str(), &info) != 0) return false;
  return S_ISDIR(info.st_mode) ? has_content(link_path) : ctime_ns_of(info) >= since_ns;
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
  DQLITE_TRY_VALUE(const Survey surveyed, survey(tree, limits, [](const std::string&) { return false; }));
  return refuse_first_loss(tree, surveyed, accepted_paths);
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
  DQLITE_TRY_VALUE(Survey surveyed, survey(tree, {}, may_be_nodes));
  DQLITE_TRY(refuse_first_loss(tree, surveyed, check.accepted_losses));
  surveyed.unprotected.add_network_mounts(tree, mounts_of(tree));

  std::vector<std::string> warnings = mount_notes(tree);
  for (const auto& [key, path] : surveyed.unprotected.by_key())
    warnings.push_back(codec::unprotected_path_text(path));
  for (const auto& [key, target] : surveyed.links) {
    if (!is_accepted(tree.path_of(key), check.accepted_losses))
      warnings.push_back(unwritten_link_text(tree, key, target));
  }
  return warnings;
}

}  // namespace dqlite::launcher::files
