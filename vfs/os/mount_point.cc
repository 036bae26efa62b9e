#include "vfs/os/mount_point.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <string_view>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"

namespace dqlite::vfs {
namespace {

// Returns an empty text if the file cannot be read. Files in /proc have no size.
std::string read_proc_file(const std::string& path) {
  const int descriptor = base::open_file(path, O_RDONLY);
  if (descriptor < 0) return "";

  std::string text;
  base::close_unless_owned(descriptor, [&] {
    std::array<char, 4096> part{};
    for (ssize_t size = 0; (size = ::read(descriptor, part.data(), part.size())) > 0;)
      text.append(part.data(), static_cast<size_t>(size));
  });
  base::close_file(descriptor);
  return text;
}

// Returns the line of /proc that identifies the mount of `path`, or an empty text. The device would not do: a bind mount may have
// that of its directory, and a file of overlayfs may not. statx() tells it only since Linux 5.8.
std::string mount_id_of(const std::string& path) {
  const int file = base::open_file(path, O_PATH | O_NOFOLLOW);
  if (file < 0) return "";

  const std::string text = base::close_unless_owned(
      file, [file] { return read_proc_file("/proc/self/fdinfo/" + std::to_string(file)); });
  base::close_file(file);

  const size_t begin = text.find("mnt_id:");
  if (begin == std::string::npos) return "";
  return text.substr(begin, text.find('\n', begin) - begin);
}

// Takes a line of /proc/self/mounts, whose second field is the path, with \040 for a space.
std::string path_of_mount(std::string_view line) {
  constexpr size_t kOctalDigits = 3;
  std::string path;
  for (size_t at = line.find(' ') + 1; at < line.size() && line[at] != ' '; at++) {
    unsigned code = static_cast<unsigned char>(line[at]);
    if (line[at] == '\\' && at + kOctalDigits < line.size()) {
      std::from_chars(&line[at + 1], &line[at + 1] + kOctalDigits, code, 8);
      at += kOctalDigits;
    }
    path += static_cast<char>(code);
  }
  return path;
}

std::string right_mount_for(const std::string& path) {
  const base::Path file = base::locate_database(path);
  return "mount a directory that contains " + file.name + " at " + file.directory +
         ", as in -v ./data:" + file.directory;
}

}  // namespace

bool is_mount_point(const std::string& path) {
  const std::string of_file = mount_id_of(path);
  if (of_file.empty()) return false;

  const std::string of_directory = mount_id_of(base::split_path(path).directory + "/.");
  return !of_directory.empty() && of_directory != of_file;
}

// The list also has mounts that a later one hides.
std::vector<std::string> mount_points_in(const std::string& directory) {
  const std::string mounts = read_proc_file("/proc/self/mounts");
  const std::string prefix = directory.ends_with('/') ? directory : directory + "/";
  std::vector<std::string> names;
  for (size_t begin = 0, end = 0; (end = mounts.find('\n', begin)) != std::string::npos; begin = end + 1) {
    const std::string path = path_of_mount(std::string_view(mounts).substr(begin, end - begin));
    if (path.starts_with(prefix) && is_mount_point(path)) names.push_back(path.substr(prefix.size()));
  }
  return names;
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
