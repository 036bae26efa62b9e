// Tells whether the node for the databases of a directory is in another directory, as with `dqlite-run --node-directory`.
//
// The sign is an abstract Unix socket of the launcher, which is named after the directory's inode, and is visible in its network namespace.
// A file cannot serve as the sign, because programs archive and replace all that is in their directories. Nor can a lock on the directory,
// which --files and some programs lock themselves. Any thread.
#pragma once

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <string>

#include "codec/base/status.h"

namespace dqlite::codec {

// Returns a socket on which `operation`, which is bind() or connect(), has succeeded with the name for `directory`, or else -1.
// All versions must use the same name, or they miss each other's launchers.
template <typename Operation>
int open_separate_node_sign(const std::string& directory, Operation operation) {
  struct stat found {};
  if (::stat(directory.c_str(), &found) != 0) return -1;

  const std::string name =
      "dqlite-separate-node:" + std::to_string(found.st_dev) + ":" + std::to_string(found.st_ino);
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  name.copy(&address.sun_path[1], name.size());

  const int sign = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (sign < 0 || operation(sign, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0)
    return sign;
  ::close(sign);
  return -1;
}

// The sign lasts until this process and its forked children have exited or called exec().
inline void announce_separate_node(const std::string& directory) {
  // If the directory is deleted, this descriptor keeps an unrelated directory from getting its inode number.
  if (::open(directory.c_str(), O_PATH | O_CLOEXEC) >= 0) open_separate_node_sign(directory, ::bind);
}

// Must succeed before a node is created for the databases of `directory`.
inline Status check_no_separate_node(const std::string& directory) {
  const int sign = open_separate_node_sign(directory, ::connect);
  if (sign < 0) return Status::ok();

  ::close(sign);
  return {
      Code::kRefused,
      "cannot create a second node for " + directory +
          ": a running dqlite-run stores its database page by page, and has the node elsewhere; open the database "
          "without dqlite on the active machine, and give dqlite-ctl the --node-directory of that dqlite-run"};
}

}  // namespace dqlite::codec
