// Reaches the files below one directory without following any symbolic link, so that no path can lead out of it.
// One thread; calls block on the disk.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/status.h"
#include "extension/programs/common/descriptor.h"
#include "extension/programs/files/tree/entry.h"
#include "extension/programs/files/tree/file_calls.h"

namespace dqlite::launcher::files {

using FileInfo = struct stat;

int64_t mtime_ns_of(const FileInfo& file);
int64_t ctime_ns_of(const FileInfo& file);
// Returns a time that is no later than the ctime of any future change.
int64_t file_clock_ns();
// Changes with each change of the file, including its attributes and its name. Never 0.
uint64_t signature_of(const FileInfo& file);
// Unlike a signature, this survives the deletion of another hard link.
uint64_t identity_of(const FileInfo& file);
// True for a regular file that somebody may write through another hard link.
bool is_writable_hard_link(const FileInfo& file);
// Returns the entry of a file, but without its content and its extended attributes.
Entry attributes_of(const FileInfo& file);
// Includes those of an open file or directory. `path` is for messages.
Result<Entry> attributes_of(const FileInfo& file, int descriptor, const std::string& path);

// Tells a file from an earlier one at its path. File systems reuse inodes at once.
struct Birth {
  uint64_t inode = 0;
  int64_t time_ns = 0;  // 0 if the file system has no birth times

  static void fields(auto& m, auto& each) { each(m.inode, m.time_ns); }
  bool operator==(const Birth&) const = default;
};

// An empty name means the directory itself.
Birth birth_of(int directory, const std::string& name = "");

// A name in an open directory.
struct Place {
  Descriptor parent;
  std::string name;
  std::string path;  // for messages

  [[nodiscard]] Result<std::optional<FileInfo>> info() const;
  [[nodiscard]] Birth birth() const { return birth_of(parent.get(), name); }
  // Returns kNotFound if nothing, or no regular file, has the name now. Sets `file`.
  [[nodiscard]] Result<Descriptor> open_file(FileInfo& file) const;
  // Opens a file or directory for its attributes. Returns kNotFound like `open_file`.
  [[nodiscard]] Result<Descriptor> open() const;
  // Like `attributes_of`, for any type. The extended attributes stay unknown if this user cannot open the file, or if it has vanished.
  [[nodiscard]] Result<Entry> attributes(const FileInfo& file) const;
  // Returns kNotFound if it is no link now.
  [[nodiscard]] Result<std::string> read_link() const;
  // Returns the place of another name in the same directory.
  [[nodiscard]] Result<Place> sibling(const std::string& other_name) const;
};

class Directory {
 public:
  // Root follows another user's link in `path` only to a directory of that user.
  static Result<Directory> open(const std::string& path);
  // Like `open`, but creates a missing directory, which only its owner may enter.
  static Result<Directory> open_or_create(const std::string& path);

  [[nodiscard]] const std::string& path() const { return path_; }
  [[nodiscard]] int descriptor() const { return root_.get(); }
  // False if the directory was deleted or moved, or if a file system was mounted or unmounted at its path.
  [[nodiscard]] bool is_in_place() const;
  [[nodiscard]] bool is_mount_point() const;
  // Reserves the directory until the object is destroyed. Returns false if another process has reserved it too.
  [[nodiscard]] bool reserve() const;

  // Returns kNotFound if a parent is missing, or is no directory. Missing parents get `parent_mode` unless that is 0.
  [[nodiscard]] Result<Place> locate(const std::string& relative, mode_t parent_mode = 0) const;
  // `relative` is empty, or ends with a slash. Returns kNotFound like `locate`.
  [[nodiscard]] Result<Descriptor> open_directory(const std::string& relative, mode_t missing_mode = 0) const;

 private:
  Directory(Descriptor root, std::string path) : root_(std::move(root)), path_(std::move(path)) {}

  Descriptor root_;
  std::string path_;
};

// Opens a directory within `parent`. Returns kNotFound if nothing, or no directory, has the name. `path` is for messages.
Result<Descriptor> open_subdirectory(int parent, const std::string& name, const std::string& path);

struct ListedName {
  std::string name;
  bool is_directory = false;
  ino_t inode = 0;
};
Result<std::vector<ListedName>> list_directory(const Descriptor& directory, const std::string& path);
// Returns no names if the directory could not be opened, or cannot be listed.
std::vector<ListedName> names_within(const Result<Descriptor>& directory);
// Passes all that is below `prefix` to `take`, with its path relative to `prefix`. Skips what is missing, or is removed meanwhile.
Status list_tree(const Directory& top, const std::string& prefix,
                 const std::function<Status(const std::string&, const FileInfo&)>& take);

// Fills `out` with zeros beyond the end of the file.
Status read_padded(const Descriptor& file, const std::string& path, uint64_t offset, std::span<uint8_t> out);
// Passes each chunk of the first `size` bytes to `take`, and returns how many bytes there were.
Result<uint64_t> read_chunks(const Descriptor& file, const std::string& path, uint64_t offset, uint64_t size,
                             const std::function<Status(ByteView)>& take);

}  // namespace dqlite::launcher::files
