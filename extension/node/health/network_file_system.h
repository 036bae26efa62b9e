// Recognizes a node's directory on a network file system. Any thread; blocks on the disk.
//
// A new node is refused there. One that has data only warns, because it works as long as one machine uses the directory and the
// server stays reachable. FUSE and 9p are not reported, because local disks of containers and virtual machines have those types, too.
#pragma once

#include <sys/vfs.h>
#include <unistd.h>

#include <cstdint>
#include <string>
#include <utility>

#include "codec/base/io/node_names.h"
#include "codec/base/status.h"

namespace dqlite::extension {

// Returns an empty text if the file system is local or unknown.
inline std::string network_file_system_warning(const std::string& directory) {
  // The values of f_type in statfs(2).
  constexpr std::pair<uint32_t, const char*> kNetworkTypes[] = {
      {0x6969, "NFS"},     {0xff534d42, "SMB"}, {0xfe534d42, "SMB"},   {0x00c36400, "CephFS"},
      {0x5346414f, "AFS"}, {0x6b414653, "AFS"}, {0x0bd00bd0, "Lustre"}};
  struct statfs found {};
  if (::statfs(directory.c_str(), &found) != 0) return "";

  for (const auto& [type, name] : kNetworkTypes) {
    if (type != static_cast<uint32_t>(found.f_type)) continue;
    return formatted(
        "unsupported network file system: {} is on {}, where a lost lock or a stale cache can corrupt the "
        "databases; move them to a local disk, and use network storage only for the archive",
        directory, name);
  }
  return "";
}

// Refuses the directory of a node that has no data yet.
inline Status check_file_system_of_new_node(const std::string& directory) {
  // Otherwise `setup` could not be repeated for a node that has data there.
  const std::string parent = directory.substr(0, directory.rfind('/'));
  if (directory.ends_with(base::kTrialDirectory) &&
      ::access(base::node_directory_in(parent).c_str(), F_OK) == 0)
    return Status::ok();

  for (const std::string& path : {directory, base::node_directory_in(directory)}) {
    const std::string warning = network_file_system_warning(path);
    if (!warning.empty()) return {Code::kRefused, "cannot create a node: " + warning};
  }
  return Status::ok();
}

}  // namespace dqlite::extension
