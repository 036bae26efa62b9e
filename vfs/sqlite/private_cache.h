// Keeps SQLite from sharing the page cache of a replicated database, whatever the application asks for [V-C4].
//
// Handles with one cache have one snapshot. While one of them reads, the others would see no commit of another machine,
// and SQLite would refuse their writes without calling the busy handler.
//
// A VFS has no switch for this. SQLite shares a cache if the result of xFullPathname equals the name of an open pager
// (btree.c, sqlite3BtreeOpen). So xFullPathname marks the path with a second leading slash, and xOpen removes the mark
// from the pager's name. The two never match, and the application sees the usual name. The names of the journal and
// the WAL keep the mark. A marked path names the same file, so it does no harm if it reaches another VFS.
//
// Called on the thread that opens the database.
#pragma once

namespace dqlite::vfs {

// Marks the absolute path in a buffer of `size` bytes.
void mark_path(char* path, int size);
// Returns the part of `path` after the mark, if it has one. SQLite's functions for URI parameters accept the result.
const char* without_mark(const char* path);
// Removes the mark from the name that xOpen has received for a main database.
void remove_mark(const char* name);
// True if SQLite has searched for a cache to share, which the flags of xOpen do not say. Call it once in each xOpen.
bool take_shared_cache_request();

}  // namespace dqlite::vfs
