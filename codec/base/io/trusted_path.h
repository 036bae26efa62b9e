// Resolves paths so that no other user can direct a change of root's with a symbolic link.
//
// A service's user owns the directory of its node, and root runs commands there. So root follows a link only if it is trusted:
// it belongs to root, or it leads to a file or directory of the link's owner, or to a file in a directory of that owner. Each
// component is opened relative to the one before it, so a link that appears meanwhile is not followed either. For every other user,
// the kernel resolves the path as usual.
//
// Like the system calls that they replace, the functions return -1 with errno, which is ELOOP for a link that is not trusted. They use
// the reserve of descriptors (descriptors.h), and never fail with EINTR. Any thread; calls block on the disk.
#pragma once

#include <sys/types.h>

#include <string>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/status.h"

namespace dqlite::base {

// Behaves as openat(), and follows every link. The descriptor is close-on-exec, and is closed with `close_file`.
int open_unchecked(int base, const char* path, int flags, mode_t mode = 0,
                   Placement placement = Placement::kHigh);
// Does the same for a file that exists, through trusted links only.
int open_trusted(int base, const std::string& path, int flags, Placement placement = Placement::kHigh);

// The arguments with which a call such as unlinkat() reaches the last component of a path through trusted links only.
class TrustedName {
 public:
  // `path` must outlive this object.
  explicit TrustedName(const std::string& path);
  explicit TrustedName(std::string&&) = delete;
  ~TrustedName();
  TrustedName(const TrustedName&) = delete;
  TrustedName& operator=(const TrustedName&) = delete;

  // False if the directory cannot be reached. errno then has the cause.
  explicit operator bool() const { return directory_ != -1; }
  [[nodiscard]] int directory() const { return directory_; }
  [[nodiscard]] const char* name() const { return name_; }
  // Returns a path for a call that takes no descriptor. Without /proc, that is the original path, whose links were checked earlier.
  [[nodiscard]] std::string path() const;

 private:
  const std::string& path_;
  const char* name_;
  int directory_;
};

// These behave as unlink(), rmdir(), renameat2() and link().
int remove_file(const std::string& path);
int remove_directory(const std::string& path);
int rename_file(const std::string& from, const std::string& to, unsigned flags = 0);
int link_file(const std::string& from, const std::string& to);
// Removes a directory with its content. Returns 0 also if it does not exist.
int remove_tree(const std::string& path);

// Refuses a path with a link that is not trusted. Must precede a resolution such as realpath(), whose result hides the links.
// A path that does not exist is accepted.
Status check_links(const std::string& path);
// Returns the cause and the remedy after a call on `path` has failed with ELOOP.
std::string link_error_text(const std::string& path);

}  // namespace dqlite::base
