// Reads who may write a file, and gives the same users access to another file.
//
// Only root changes an owner or a group, because a seccomp filter may kill any other process for the attempt.
// What owner, group and mode of a file cannot express is written into its POSIX access control list (ACL). On
// a file system without ACLs those users get no access. Any thread; calls block on the disk.
//
// The callers give these modes to the files that they create:
//
//   a new database     0644 minus the umask, plus write permission for the writers of the node's other databases. In a
//                      directory with mode 2775, the group may write if it may read.
//   its copy on        the same, but the group and other users get no access if they have none to the original. If the
//   another member     leader does not send the original's mode, only the writers may read the copy.
//   a store of --files access for exactly the users of dqlite-node, on every member.
//   a backup           no more readers than the database has; 0600 if the source is another machine.
//   the event log      0640 minus the umask. In a directory with mode 2775, the group may also write.
//   dqlite-node        access for exactly those who may write every database, regardless of the umask. After chown or
//                      chmod of a database, it follows within a second for every 32 databases, or at the next start.
//
// A change of permissions applies only to the local machine.
#pragma once

#include <sys/types.h>

#include <optional>
#include <set>
#include <string>

namespace dqlite::base {

constexpr mode_t kPermissionBits = 0777;
constexpr mode_t kModeBits = 07777;  // also set-uid, set-gid and sticky

struct Writers {
  uid_t owner = 0;          // always counts as a writer, since it may change the mode
  gid_t group = 0;          // of the file; a writer only if it is in `groups`
  std::set<uid_t> users{};  // with the owner
  std::set<gid_t> groups{};
  bool everyone = false;

  [[nodiscard]] bool is_shared() const { return everyone || !groups.empty() || users.size() > 1; }
  // True if nobody but root and `other`'s owner is a writer of `other` and not of this.
  [[nodiscard]] bool includes(const Writers& other) const;
  bool operator==(const Writers&) const = default;
};

// Return nothing if the file does not exist. The descriptor may be an O_PATH one, here and below.
std::optional<Writers> writers_of(const std::string& path);
std::optional<Writers> writers_of(int descriptor);
// Returns those who are writers of both.
Writers common_writers(const Writers& one, const Writers& other);

// True if this process is root, and could still use a file after giving it to `owner`. In a container, root may have
// CAP_CHOWN without CAP_DAC_OVERRIDE.
bool may_give_to(uid_t owner);

// Lets `writers` read and write the file, or use the directory. Everybody else gets only the permissions in
// `others_mode`. Best effort: only the file's owner and root may do this.
void grant(int descriptor, const Writers& writers, mode_t others_mode = 0);
// Returns 0 or -1. Also works for root without CAP_FOWNER, on a file that it has given away.
int change_mode(int descriptor, mode_t mode);

// Returns `mode` without the read permission of the group and of other users, unless they may also write.
mode_t without_read_only_access(mode_t mode);
// True for the mode of a directory that a group shares: set-group-ID, writable by the group, and not sticky.
bool is_group_directory(mode_t mode);

}  // namespace dqlite::base
