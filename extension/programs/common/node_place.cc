#include "extension/programs/common/node_place.h"

#include <fcntl.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <filesystem>
#include <optional>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/system/proc_files.h"
#include "codec/base/text/quoting.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "codec/options/settings.h"

namespace dqlite::launcher {
namespace {

constexpr int64_t kOverlayFileSystem = 0x794c7630;

// A container that boots systemd is used like a machine, and keeps its root file system.
bool is_in_application_container() {
  if (base::inode_at("/run/systemd/system") != 0) return false;

  struct statfs root {};
  const bool has_overlay =
      ::statfs("/", &root) == 0 && static_cast<int64_t>(root.f_type) == kOverlayFileSystem;
  return has_overlay || base::inode_at("/.dockerenv") != 0 || base::inode_at("/run/.containerenv") != 0;
}

std::optional<uint64_t> mount_at(const std::string& directory) {
  const int descriptor = ::open(nearest_existing(directory).c_str(), O_PATH | O_CLOEXEC);
  if (descriptor < 0) return std::nullopt;

  const std::optional<uint64_t> mount = base::mount_id_of(descriptor);
  ::close(descriptor);
  return mount;
}

// Devices would not tell: with a storage driver other than overlayfs, a volume may have the device of the root.
bool is_on_volume(const std::string& directory) {
  return mount_at(directory) != mount_at("/");
}

}  // namespace

Result<std::string> node_directory_path(const std::string& typed) {
  const std::string invalid = "invalid --node-directory '" + typed + "': ";
  if (typed.empty())
    return Status(Code::kInvalid, invalid + "expected a directory, such as /var/lib/dqlite/app");

  DQLITE_TRY(base::check_links(codec::with_home(typed)));
  std::string path = codec::resolved_path(codec::with_home(typed)).lexically_normal();
  if (path.size() > 1 && path.ends_with('/')) path.pop_back();

  std::error_code ignored;
  if (std::filesystem::exists(path, ignored) && !std::filesystem::is_directory(path, ignored))
    return Status(Code::kInvalid, invalid + "it is not a directory; name one, such as /var/lib/dqlite/app");
  if (base::is_in_node_directory(path))
    return Status(Code::kInvalid,
                  invalid + "the node creates dqlite-node itself; name the directory that contains it");
  return path;
}

Status check_node_has_moved(const std::string& database_directory, const std::string& node_directory,
                            const std::string& lock) {
  using base::shell_word;
  const std::string failure = "cannot use the node directory " + node_directory + ": ";
  if (base::has_node(database_directory) && base::has_node(node_directory)) {
    return {Code::kRefused,
            failure + database_directory +
                " has a node too; move dqlite-node and dqlite-files out of the directory whose node is "
                "not the member"};
  }

  const std::string store = "/" + codec::file_store_name(lock);
  const bool has_left_store = base::has_node(node_directory) && base::inode_at(node_directory + store) == 0 &&
                              base::inode_at(database_directory + store) != 0;
  if (!base::has_node(database_directory) && !has_left_store) return Status::ok();

  return {Code::kRefused,
          formatted("{}{} is in {}; {}stop the node and run as its user: mkdir -p {} && mv {}/dqlite-* {}",
                    failure, has_left_store ? "the node's store" : "the node", database_directory,
                    has_left_store ? "" : "omit the option, or ", shell_word(node_directory),
                    shell_word(database_directory), shell_word(node_directory))};
}

// A node without the files would lose the last edits, and files without their node would come back as a new machine's.
Status check_volumes(const std::string& database_directory, const std::string& node_directory) {
  const bool is_node_on_volume = is_on_volume(node_directory);
  if (is_node_on_volume == is_on_volume(database_directory) || !is_in_application_container())
    return Status::ok();

  const std::string& kept = is_node_on_volume ? node_directory : database_directory;
  const std::string& lost = is_node_on_volume ? database_directory : node_directory;
  return {Code::kRefused, formatted("cannot use the node directory {}: {} is on a volume, but {} is lost "
                                    "with the container; put both directories on volumes",
                                    node_directory, kept, lost)};
}

bool is_lost_with_container(const std::string& directory) {
  return is_in_application_container() && !is_on_volume(directory);
}

std::string nearest_existing(const std::string& directory) {
  std::filesystem::path path = directory;
  while (path.has_relative_path() && base::inode_at(path) == 0) path = path.parent_path();
  return path;
}

}  // namespace dqlite::launcher
