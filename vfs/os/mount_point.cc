#include "vfs/os/mount_point.h"

#include <fcntl.h>

#include <array>
#include <string_view>

#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"
#include "vfs/os/database_path.h"

namespace dqlite::vfs {
namespace {

// Returns the line of /proc that identifies the mount of `path`, or an empty text. The device would not do: a bind mount may have
// that of its directory, and a file of overlayfs may not. statx() tells it only since Linux 5.8.
std::string mount_id_of(const std::string& path) {
  const int file = base::open_file(path, O_PATH);
  if (file < 0) return "";

  const int info = base::close_unless_owned(
      file, [file] { return base::open_file("/proc/self/fdinfo/" + std::to_string(file), O_RDONLY); });
  std::array<uint8_t, 256> bytes{};
  const auto [size, error] = base::read_at(info, 0, bytes);
  if (info >= 0) base::close_file(info);
  base::close_file(file);

  const std::string_view text(reinterpret_cast<const char*>(bytes.data()), size);
  const size_t begin = text.find("mnt_id:");
  if (error != 0 || begin == std::string_view::npos) return "";
  return std::string(text.substr(begin, text.find('\n', begin) - begin));
}

std::string right_mount_for(const std::string& path) {
  const Path file = locate_database(path);
  return "mount a directory that contains " + file.name + " at " + file.directory +
         ", as in -v ./data:" + file.directory;
}

}  // namespace

bool is_mount_point(const std::string& path) {
  const std::string of_file = mount_id_of(path);
  if (of_file.empty()) return false;

  const std::string of_directory = mount_id_of(split_path(path).directory);
  return !of_directory.empty() && of_directory != of_file;
}

Status check_not_mounted(const std::string& path) {
  if (!is_mount_point(path)) return Status::ok();
  return {
      Code::kRefused,
      "cannot replicate " + path +
          ": the file is a mount point, so the newest commits, which are in dqlite-node beside it, would be lost "
          "with the container; " +
          right_mount_for(path)};
}

std::string mounted_file_warning(const std::string& path) {
  return path +
         " is a mount point: the newest commits are in dqlite-node, which is outside that mount, and are lost with the "
         "container; save them with dqlite-ctl backup before you remove the container, and then " +
         right_mount_for(path);
}

}  // namespace dqlite::vfs
