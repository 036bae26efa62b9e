// Tells which files of a node's directory `dqlite-run --files` stores page by page (extension/programs/files/README.md). They are
// plain files, so the node must neither adopt them nor create databases under their names.
//
// The launcher of a lock lists their names in the file LOCK.paged, each followed by a NUL. The list counts only while the lock's
// store exists, and never for a database that the node has already. Any thread; calls block on the disk.
#pragma once

#include <map>
#include <set>
#include <string>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/status.h"
#include "codec/file_store.h"

namespace dqlite::codec {

inline constexpr const char* kPagedListEnding = ".paged";

// Returns no names if the list cannot be read.
inline std::set<std::string> read_paged_list(const std::string& directory, const std::string& lock) {
  const std::string path = files_state_path(directory, lock, kPagedListEnding);
  constexpr base::ReadRules kRules{.follows_link = false, .may_wait = false, .uses_reserve = true};
  const std::string text = base::read_text_file(path, kRules).value_or("");

  std::set<std::string> names;
  for (size_t begin = 0, end = 0; (end = text.find('\0', begin)) != std::string::npos; begin = end + 1)
    names.insert(text.substr(begin, end - begin));
  return names;
}

// Returns the name of each such file, with the name of its store.
inline std::map<std::string, std::string> paged_databases(const std::string& directory) {
  std::map<std::string, std::string> stores;
  for (const std::string& file : base::names_in(directory + base::kFilesStateDirectory)) {
    if (!file.ends_with(kPagedListEnding)) continue;

    const std::string lock = file.substr(0, file.rfind('.'));
    if (base::inode_at(directory + "/" + file_store_name(lock)) == 0) continue;
    for (const std::string& name : read_paged_list(directory, lock)) stores[name] = file_store_name(lock);
  }
  return stores;
}

inline Status check_not_paged(const std::string& directory, const std::string& name) {
  if (!paged_databases(directory).contains(name)) return Status::ok();
  return {
      Code::kRefused,
      name +
          " is stored page by page: it is a plain file of --files, and no replicated database; use it through 'dqlite-ctl run' on the "
          "active machine, or get a copy with 'dqlite-ctl files extract'"};
}

}  // namespace dqlite::codec
