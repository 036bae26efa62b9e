// What a node and dqlite-ctl know of `dqlite-run --files` (extension/launcher/files/README.md). Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/big_endian.h"
#include "codec/bytes.h"
#include "codec/cluster_lock.h"

namespace dqlite::codec {

// These two follow the directory of the node.
inline constexpr const char* kFilesStateDirectory = "/dqlite-node/files";
inline constexpr const char* kFilesAsideDirectory = "/dqlite-node/files-aside";

// Returns the name of the database that stores the files of a lock.
inline std::string file_store_name(const std::string& lock) {
  return lock == kDefaultLockName ? "dqlite-files" : "dqlite-files@" + lock;
}

inline bool is_file_store(std::string_view database) {
  return database == "dqlite-files" || database.starts_with("dqlite-files@");
}

// The store's application_id, which is "dqlf" in ASCII.
inline constexpr uint32_t kFileStoreId = 0x64716c66;

inline bool has_file_store_header(ByteView first_page) {
  constexpr size_t kApplicationIdOffset = 68;
  return first_page.size() >= kApplicationIdOffset + sizeof kFileStoreId &&
         get_big_endian(&first_page[kApplicationIdOffset]) == kFileStoreId;
}

// Returns the path of a file of the lock's launcher on this machine. `ending` is such as ".lock".
inline std::string files_state_path(const std::string& directory, const std::string& lock,
                                    const char* ending) {
  return directory + kFilesStateDirectory + "/" + lock + ending;
}

// What a launcher tells its node with each claim.
enum class FilesReadiness : uint8_t { kUnused, kReady, kNotReady };

// What a node tells the process that keeps the files.
struct FilesFacts {
  uint64_t member = 0;
  // The last holder of the lock, or else the member that has brought the data. 0 if there is neither.
  uint64_t home_member = 0;
  std::string home_address{};
  uint64_t home_epoch = 0;    // of the last holder, as far as this node knows; otherwise 0
  uint64_t member_count = 0;  // without spares and replicas
  std::vector<std::string> databases{};
  uint64_t listed_count = 0;  // the machines that `join` calls for, which may not be members yet

  static void fields(auto& m, auto& each) {
    each(m.member, m.home_member, m.home_address, m.home_epoch, m.member_count, m.databases, m.listed_count);
  }
};

// The content of the file LOCK.status. It counts only while LOCK.lock is locked.
struct FilesStatus {
  std::string lock{};
  uint64_t count = 0;  // of the stored files, links and directories
  uint64_t bytes = 0;
  // Since when this machine has lacked stored changes or, on the holder, has had changes that are not stored. Otherwise 0.
  uint64_t behind_since_unix_ms = 0;
  std::string problem{};
  std::string notice{};  // names files whose changes are not stored at once

  static void fields(auto& m, auto& each) {
    each(m.lock, m.count, m.bytes, m.behind_since_unix_ms, m.problem, m.notice);
  }
  bool operator==(const FilesStatus&) const = default;
};

}  // namespace dqlite::codec
