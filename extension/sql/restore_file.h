// A plain file from which a database is to be restored, as its directory shows it. dqlite_replace() and `dqlite-ctl restore` share these
// checks, which are inline because dqlite-ctl does not link this module.
//
// Any thread; calls block on the disk. A message gives the cause and the remedy, and the caller names the file.
#pragma once

#include <sys/stat.h>

#include <cerrno>
#include <string>
#include <system_error>

#include "codec/base/formatted.h"
#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/status.h"

namespace dqlite::extension {

// True if `path` is the copy of a dropped database (vfs/replica/dropped_copies.h).
inline bool is_dropped_copy(const std::string& path) {
  return base::split_path(path).directory.ends_with(base::node_file_in("", base::kDroppedDirectory));
}

// True if `path` has the name of a file that a node has kept, and no longer writes.
inline bool was_kept(const std::string& path) {
  return is_dropped_copy(path) || !base::name_before_move(path).empty();
}

struct RestoreFile {
  std::string path;
  uint64_t size_bytes = 0;
  std::string version;  // changes when the file is written or replaced

  // Fails unless `path` can be a database. It does not open the file, because that would block on a FIFO.
  static Result<RestoreFile> inspect(const std::string& path) {
    struct stat found {};
    if (::stat(path.c_str(), &found) != 0)
      return Status(Code::kNotFound, std::generic_category().message(errno));
    if (S_ISDIR(found.st_mode))
      return Status(Code::kRefused, "it is a directory; give the path of a database file");
    if (!S_ISREG(found.st_mode))
      return Status(Code::kRefused, "it is not a regular file; save the database to a file first");

    // SQLite regards a file of 0 or 1 bytes as an empty database, whose restore would delete all data.
    constexpr off_t kSmallestDatabase = 512;
    if (found.st_size < kSmallestDatabase)
      return Status(Code::kRefused, "the file is empty or too short for a database");

    return RestoreFile{path, static_cast<uint64_t>(found.st_size),
                       formatted("{}:{}:{}:{}.{}", found.st_dev, found.st_ino, found.st_size,
                                 found.st_mtim.tv_sec, found.st_mtim.tv_nsec)};
  }

  Status check_unchanged() const {
    const Result<RestoreFile> present = inspect(path);
    if (present.is_ok() && present->version == version) return Status::ok();
    return {Code::kRefused, "the file has changed since it was checked; try again when nothing writes to it"};
  }
};

// Returns the refusal of a file whose page size is not that of the database.
inline Status other_page_size(const std::string& of_file, const std::string& of_database) {
  return {Code::kRefused, formatted("its page size is {}, and the database's is {}; convert it with: PRAGMA "
                                    "page_size = {}; VACUUM INTO 'converted.db'",
                                    of_file, of_database, of_database)};
}

}  // namespace dqlite::extension
