// Opens and creates the files of a node, for the log and for the databases alike.
//
// If the process has no descriptor left, these functions use a reserve (codec/base/io/descriptors.h).
// What root creates is given to the owner of its directory, as SQLite does with its journals: a command that
// was run once with `sudo` must not lock out the service's own user. A file is given away by the descriptor
// that has just created it, never by its name: the owner of a directory can put a link there that leads to
// any file of root's.
//
// Descriptors are close-on-exec, and entered in codec/base/io/descriptor_table.h. After a failure the functions
// return -1 or null, with errno; no call ends with EINTR. Any thread may call them.
#pragma once

#include <sys/types.h>

#include <memory>
#include <string>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/file_access.h"

namespace dqlite::base {

// Opens a file that exists. To write it, as to create one, root follows only trusted links (trusted_path.h).
int open_file(const std::string& path, int flags);
// Does the same for a path that is relative to the descriptor `base`, as openat() does.
int open_file_at(int base, const std::string& path, int flags);
// Opens a database file that exists, to read and write it. The descriptor may be a low one (Placement::kInPlace).
int open_database_file(const std::string& path);
// Creates a file. Fails with EEXIST if the name is taken, even by a link that leads nowhere. The umask takes
// no permission from the owner. In a directory that a group shares, the group may write what it may read.
int create_file(const std::string& path, int flags, mode_t mode);
// Creates a file like `create_file`, for exactly those who may write its directory, whatever the umask is.
int create_node_file(const std::string& path, int flags);
// Does the same for a path that is relative to the descriptor `base`.
int create_node_file_at(int base, const std::string& path, int flags);
// Returns the result of `make`, which must own the descriptor and close it some day. If `make` throws, the
// descriptor is closed here.
template <typename Make>
auto close_unless_owned(int descriptor, const Make& make) {
  try {
    return make();
  } catch (...) {
    close_file(descriptor);
    throw;
  }
}
// True if `path` leads to a regular file that begins like a SQLite database.
bool has_sqlite_header(const std::string& path);
// Returns 0 if nothing has that name.
ino_t inode_at(const std::string& path);
// True if the directory can be read, and has no entries. Changes the offset of the descriptor.
bool is_empty_directory(int descriptor);
// Returns 0 or -1. `is_exact`: the umask does not apply.
int make_directory(const std::string& path, mode_t mode, bool is_exact = false);
// Gives a node's directory, the state of --files in it, and their files to `writers` (see `grant`). Follows no link. Best effort.
void grant_directory(const std::string& path, const Writers& writers);
// Lets those who may write the directory, and nobody else, connect to a socket that was just bound. Best effort.
void settle_socket(const std::string& path);

// A directory that is open for its sync.
class OpenDirectory {
 public:
  explicit OpenDirectory(int descriptor) : descriptor_(descriptor) {}
  ~OpenDirectory();
  OpenDirectory(const OpenDirectory&) = delete;
  OpenDirectory& operator=(const OpenDirectory&) = delete;
  [[nodiscard]] int descriptor() const { return readable_descriptor(descriptor_); }

 private:
  const int descriptor_;
};

// Opens a directory. The last few stay open, so that a renamed file can always be made durable.
std::shared_ptr<const OpenDirectory> open_directory(const std::string& path);

// In a forked child: closes the directories and the reserve of descriptors.
void close_node_files_after_fork();

}  // namespace dqlite::base
