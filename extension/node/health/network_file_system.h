// The warning about a node directory on a network file system. LocalNode asks once, when it starts.
//
// Such a node is not refused, because it works as long as one machine uses the directory and the server stays reachable. FUSE and
// 9p are not reported, because local disks of containers and virtual machines have those types, too.
#pragma once

#include <sys/vfs.h>

#include <cstdint>
#include <string>
#include <utility>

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
    return "unsupported network file system: " + directory + " is on " + name +
           ", where a lost lock or a stale cache can corrupt the databases; move them to a local disk, and use "
           "network storage only for the archive";
  }
  return "";
}

}  // namespace dqlite::extension
