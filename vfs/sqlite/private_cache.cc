#include "vfs/sqlite/private_cache.h"

#include <cstring>
#include <functional>
#include <string_view>
#include <utility>

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {
namespace {

// SQLite resolves a path once for the pager, and once before that if it searches for a cache.
struct MarkedPath {
  size_t hash = 0;
  bool is_repeated = false;
};
thread_local MarkedPath last_marked;

}  // namespace

void mark_path(char* path, int size) {
  const std::string_view text = path;
  // SQLite refuses a path that fills the buffer anyway.
  if (!text.starts_with('/') || text.size() + 2 > static_cast<size_t>(size)) return;
  const size_t hash = std::hash<std::string_view>()(text);
  last_marked = {hash, hash == last_marked.hash};
  std::memmove(path + 1, path, text.size() + 1);
}

const char* without_mark(const char* path) {
  return path[0] == '/' && path[1] == '/' ? path + 1 : path;
}

// The name, the URI parameters and the names of the journal and the WAL follow each other in one allocation (pager.c,
// sqlite3PagerOpen). The pager points to the last two, so these stay, and another slash fills the gap before them.
void remove_mark(const char* name) {
  if (without_mark(name) == name) return;
  std::memmove(const_cast<char*>(name), name + 1, static_cast<size_t>(sqlite3_filename_journal(name) - name));
}

bool take_shared_cache_request() {
  return std::exchange(last_marked, {}).is_repeated;
}

}  // namespace dqlite::vfs
