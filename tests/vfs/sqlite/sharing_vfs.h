// A program's own copy of the VFS that resolves paths by itself. This is the only way for handles to share the cache of a replicated database.
#pragma once

#include "tests/vfs/fixture.h"

namespace dqlite::vfs::test {

inline std::string uri_with_shared_cache(const TestNode& node) {
  static sqlite3_vfs copy = *sqlite3_vfs_find("dqlite");
  copy.zName = "sharing";
  copy.xFullPathname = sqlite3_vfs_find("unix")->xFullPathname;
  sqlite3_vfs_register(&copy, 0);
  return "file:" + node.directory() + "/app.db?vfs=sharing&cache=shared";
}

}  // namespace dqlite::vfs::test
