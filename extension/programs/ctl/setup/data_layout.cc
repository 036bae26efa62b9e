#include "extension/programs/ctl/setup/data_layout.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <sstream>

#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/utf8.h"
#include "codec/options/path_values.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/record/setup_files.h"

namespace dqlite::ctl {
namespace {

// A terminal cuts a pasted token off at 4,095 characters.
constexpr size_t kMaxLayoutFiles = 10;
constexpr size_t kMaxLayoutName = 80;
constexpr mode_t kParentMode = 0755;
constexpr mode_t kPermissionBits = 07777;

using Words = std::vector<std::string>;

std::vector<Words> lines_of_kind(const Layout& layout, std::string_view kind, size_t values) {
  std::vector<Words> lines;
  for (const std::string& line : layout) {
    const Words words = split_unit_words(line);
    if (words.size() > values && words.front() == kind) lines.emplace_back(words.begin() + 1, words.end());
  }
  return lines;
}

std::string directory_line(const std::string& path) {
  struct stat found {};
  if (::stat(path.c_str(), &found) != 0) return "";

  std::ostringstream mode;
  mode << std::oct << (found.st_mode & kPermissionBits);
  return joined_unit_words(
      {"directory", path, user_name(found.st_uid), group_name(found.st_gid), mode.str()});
}

bool is_in_files(const RunOptions& options, const std::string& path) {
  return std::ranges::any_of(options.file_directories(), [&](const std::string& root) {
    return (path + "/").starts_with(codec::without_links(root + "/").native());
  });
}

}  // namespace

Layout describe_layout(const RunOptions& options, const Account& account) {
  Words directories = options.file_directories();
  directories.push_back(std::filesystem::path(options.value("database")).parent_path());
  std::ranges::sort(directories);

  Layout layout{joined_unit_words({"account", account.user, account.group})};
  for (const std::string& path : directories) {
    const std::string line = directory_line(path);
    if (!line.empty() && line != layout.back()) layout.push_back(line);
  }

  size_t files = 0;
  for (const std::string& name : unreplicated_names(options)) {
    if (name.size() <= kMaxLayoutName && base::one_line(name) == name && files++ < kMaxLayoutFiles)
      layout.push_back(joined_unit_words({"file", name}));
  }
  return layout;
}

std::optional<Account> account_in(const Layout& layout) {
  for (const Words& line : lines_of_kind(layout, "account", 2)) {
    if (const auto credentials = credentials_of(line[0], line[1]))
      return Account{line[0], line[1], credentials->user};
  }
  return std::nullopt;
}

std::vector<std::string> unreplicated_names(const RunOptions& options) {
  const ServiceData data(options);
  const Words databases = data.databases();
  Words names = base::names_in(data.directory());
  std::erase_if(names, [&](const std::string& name) {
    const std::string path = data.directory() + "/" + name;
    const auto is_part_of = [&](const std::string& database) {
      return path == database || path.starts_with(database + "-") || path.starts_with(database + kKeptSuffix);
    };
    return name.starts_with("dqlite-") || name.starts_with(".dqlite-") || name == "lost+found" ||
           is_in_files(options, path) || std::ranges::any_of(databases, is_part_of);
  });
  std::ranges::sort(names);
  return names;
}

std::vector<std::string> missing_files(const Layout& layout, const std::string& directory) {
  Words paths;
  for (const Words& line : lines_of_kind(layout, "file", 1)) {
    if (const std::string path = directory + "/" + line[0]; base::inode_at(path) == 0) paths.push_back(path);
  }
  return paths;
}

CreatedDirectories::~CreatedDirectories() {
  for (auto path = paths_.rbegin(); path != paths_.rend(); ++path) base::remove_directory(*path);
}

Status CreatedDirectories::provide(const Layout& layout, const Account& account) {
  const std::vector<Words> accounts = lines_of_kind(layout, "account", 2);
  for (const Words& line : lines_of_kind(layout, "directory", 4)) {
    const std::string& path = line[0];
    const bool is_accounts = !accounts.empty() && line[1] == accounts.front()[0];
    const std::string user = is_accounts ? account.user : line[1];
    const std::optional<Credentials> owner = credentials_of(user, line[2]);

    if (std::error_code ignored; !std::filesystem::exists(path, ignored)) {
      if (!owner)
        return {Code::kRefused, ("cannot create " + path).append(": its owner ").append(user) +
                                    " does not exist here; create that user"};
      DQLITE_TRY(create(path, owner->user, owner->group,
                        static_cast<mode_t>(std::strtoul(line[3].c_str(), nullptr, 8))));
    } else if (is_accounts && owner && !may_write(*owner, path)) {
      return {Code::kRefused,
              formatted("{}, but owns it on the first machine; run: sudo chown {} {}",
                        ("the user " + user).append(" cannot write to ").append(path),
                        base::shell_word(user + ":" + group_name(owner->group)), base::shell_word(path))};
    }
  }
  return Status::ok();
}

Status CreatedDirectories::provide_like(const std::string& path, const std::string& model,
                                        const Account& account) {
  if (base::inode_at(path) != 0) return Status::ok();

  struct stat found {};
  if (::stat(model.c_str(), &found) != 0)
    return {Code::kRefused, base::file_failure_text("read", model, errno)};
  return create(path, account.uid, found.st_gid, (found.st_mode & kPermissionBits) | S_IRWXU);
}

// The owner of the parent could replace the new directory with a link, so it is changed through a descriptor.
Status CreatedDirectories::create(const std::filesystem::path& path, uid_t user, gid_t group, mode_t mode) {
  if (std::error_code ignored; !std::filesystem::exists(path.parent_path(), ignored))
    DQLITE_TRY(create(path.parent_path(), 0, 0, kParentMode));

  int directory = -1;
  if (const base::TrustedName created(path.native());
      created && ::mkdirat(created.directory(), created.name(), S_IRWXU) == 0) {
    paths_.push_back(path);
    directory =
        ::openat(created.directory(), created.name(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  }
  const int error =
      directory >= 0 && ::fchown(directory, user, group) == 0 && ::fchmod(directory, mode) == 0 ? 0 : errno;
  if (directory >= 0) ::close(directory);

  if (error == 0) return sync_directory_of(path);
  return {Code::kRefused, base::file_failure_text("create", path, error)};
}

}  // namespace dqlite::ctl
