// What a node and dqlite-ctl know of `dqlite-run --files` (extension/programs/files/README.md). Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/big_endian.h"
#include "codec/bytes.h"
#include "codec/cluster_lock.h"

namespace dqlite::codec {

// Returns the name of the database that stores the files of a lock.
inline std::string file_store_name(const std::string& lock) {
  return lock == kDefaultLockName ? "dqlite-files" : "dqlite-files@" + lock;
}

inline bool is_file_store(std::string_view database) {
  constexpr std::string_view kPrefix = "dqlite-files@";
  if (database.starts_with(kPrefix)) return is_lock_name(database.substr(kPrefix.size()));
  return database == "dqlite-files";
}

// The limit for the size of all stored files of one lock.
inline constexpr uint64_t kMaxStoredBytes = uint64_t{32} << 30;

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
  return directory + base::kFilesStateDirectory + "/" + lock + ending;
}

// What a launcher tells its node with each request.
enum class FilesReadiness : uint8_t {
  kUnused,
  kReady,
  kNotReady,
  kSource,     // this machine is to provide the first content, so no other machine is awaited
  kReturning,  // with a release: the launcher has lost contact with the majority, and will wait again
};

// What a node tells the process that keeps the files.
struct FilesFacts {
  // In `databases`, this follows the names of plain files that the node may import. It is no valid name.
  static constexpr const char* kEndOfReserved = "/";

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

// Further facts, which the process asks for less often.
struct FilesDetails {
  uint64_t lineage = 0;            // changes with a forced recovery, and when this node joins a cluster anew
  bool has_brought_data = false;   // true if this machine had a database of its own when it became a member
  bool has_older_members = false;  // unused; keeps the position of the next field
  std::vector<std::string>
      key_paths{};  // absolute: the files with this node's private key and its certificate

  static void fields(auto& m, auto& each) {
    each(m.lineage, m.has_brought_data, m.has_older_members, m.key_paths);
  }
};

// The outcome of raising the feature level for databases that are stored page by page.
struct PagesAnswer {
  Status status{};

  static void fields(auto& m, auto& each) { each(m.status); }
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

// The content of the file LOCK.watches, which counts like LOCK.status.
struct FilesWatches {
  uint64_t needed = 0;  // one for each directory
  uint64_t limit = 0;   // of inotify, for the launcher's user; 0 if it is unknown

  static void fields(auto& m, auto& each) { each(m.needed, m.limit); }
  bool operator==(const FilesWatches&) const = default;
};

// The content of base::kFilesAsideSummary. It is no part of a status, because the files of all locks are moved to one directory, and
// outlast their launchers.
struct FilesAside {
  uint64_t stamp = 0;  // of that directory; the summary counts only while it stays the same
  uint64_t count = 0;
  uint64_t bytes = 0;
  int64_t newest_unix_s = 0;  // when the last of the files was moved there

  static void fields(auto& m, auto& each) { each(m.stamp, m.count, m.bytes, m.newest_unix_s); }
  bool operator==(const FilesAside&) const = default;
};

// A path for which the promise of --files does not hold.
struct UnprotectedPath {
  // The numbers are stored in LOCK.risks and in the marks of a store. Older versions have used 7, 9, 11 and 13.
  enum class Cause : uint8_t {
    kUnreadable,
    kTooLarge,
    kOutsideLink,
    kNetworkMount,
    kMapped,
    kLargeOpenFile,
    kLargeOpenDatabase,
    kLocalDatabase = 8,  // a SQLite file that has come to a waiting machine, and is not stored
    kCopyOfKey = 10,     // a copy of the cluster key, which is not stored
    kSideFile = 12,      // a database, one of whose side files cannot be stored
    kUnstable = 14,      // a large open file that gives no consistent read
    kUnreachedDatabase,  // the file of --database, which a program has written without the library
    kMissingDatabase,    // that file, if it is to be stored page by page, and the program has not created it
    kSharedStorage,      // a directory that a waiting machine shares with another one
    kMountedFile,  // a file that is a mount point, and that the program has written here or on another machine
  };

  std::string path{};  // absolute
  Cause cause = Cause::kUnreadable;
  // The target of a link, a side file, the type of a network file system, or when the run began that has marked a mounted file.
  std::string detail{};

  static void fields(auto& m, auto& each) { each(m.path, m.cause, m.detail); }
  bool operator==(const UnprotectedPath&) const = default;
};

// The content of the file LOCK.risks, which counts like LOCK.status. The rest of a longer content may follow.
struct FilesRisks {
  static constexpr size_t kMaxPaths = 1000;

  // True if FilesStatus::problem makes COMMITs and responses fail, or keeps the program from starting here or on the other machines.
  bool is_blocked = false;
  uint64_t unprotected_count = 0;
  std::vector<UnprotectedPath> unprotected{};  // the first kMaxPaths

  static void fields(auto& m, auto& each) { each(m.is_blocked, m.unprotected_count, m.unprotected); }
  bool operator==(const FilesRisks&) const = default;
};

}  // namespace dqlite::codec
