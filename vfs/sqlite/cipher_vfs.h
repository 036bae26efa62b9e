// Works with SQLite3 Multiple Ciphers, the encrypting default VFS of libSQL and better-sqlite3-multiple-ciphers. A key for a
// plain database is honored, and a key for a replicated database is refused.
//
// The cipher VFS ignores a key, encrypts only some pages, or hangs, unless four conditions hold:
//
// 1. The cipher VFS has opened a main file under the database's name, which it compares as a pointer.
// 2. That file has the methods that the cipher VFS gave it.
// 3. The cipher VFS follows the connection's VFS in SQLite's list.
// 4. The connection's VFS has the private fields of the cipher VFS. Version 1.8, which libSQL contains, reads them from any VFS.
//
// A replicated file is not opened through the cipher VFS, which discards the errors of reads. A KeyProbe takes its place for
// condition 1. tests/integration/languages/encryption_keys_test.py checks all this with the real drivers.
//
// Called on the thread that uses the connection.
#pragma once

#include <memory>
#include <vector>

#include "codec/base/status.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// A VFS with the layout of the cipher VFS, for condition 4.
struct KeyableVfs : sqlite3_vfs {
  sqlite3_mutex* files_mutex = nullptr;
  void* first_file = nullptr;
};

// Makes the cipher find its open files through `vfs`. Does nothing if there is no cipher VFS.
void share_cipher_files(KeyableVfs& vfs);

// Called at each load, before a VFS is registered. Does nothing unless the application's VFS is the cipher VFS.
void adapt_cipher_vfs();

// Returns the part of a file of `vfs` whose methods may be replaced: the file below the cipher VFS, or `file` itself.
sqlite3_file* below_cipher(const sqlite3_vfs& vfs, sqlite3_file* file);

// A file of the cipher VFS that has no storage. It receives the key that the application gives to a replicated database.
class KeyProbe {
 public:
  // `name` is the argument of xOpen. Returns null if there is no cipher VFS. kRefused: the URI has a key.
  static Result<std::unique_ptr<KeyProbe>> open(const char* name);

  explicit KeyProbe(const char* name);
  KeyProbe(const KeyProbe&) = delete;
  KeyProbe& operator=(const KeyProbe&) = delete;
  ~KeyProbe();

  // Returns an error if the database has a key.
  Status check();
  // Refuses the pragmas that set a key, and answers the search for the cipher VFS. Otherwise returns SQLITE_NOTFOUND.
  int file_control(int operation, void* argument);

 private:
  sqlite3_file* file() { return storage_.data(); }

  const char* name_;
  std::vector<sqlite3_file> storage_;
};

}  // namespace dqlite::vfs
