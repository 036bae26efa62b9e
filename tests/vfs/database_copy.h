// Copies of a database in memory, made as applications make them.
#pragma once

#include <memory>
#include <string>

#include "tests/vfs/fixture.h"

namespace dqlite::vfs::test {

// Copies `schema` with sqlite3_serialize(), which also works inside a write transaction. Null if that fails.
inline std::unique_ptr<Sql> serialized_copy(Sql& source, const char* schema = "main") {
  sqlite3_int64 size = 0;
  unsigned char* bytes = sqlite3_serialize(source.handle(), schema, &size, 0);
  if (bytes == nullptr) return nullptr;
  bytes[18] = bytes[19] = 1;  // a database in memory cannot be in WAL mode
  auto copy = std::make_unique<Sql>(":memory:");
  sqlite3_deserialize(copy->handle(), "main", bytes, size, size,
                      SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE);
  return copy;
}

// Copies `schema` with the backup API. Null if that fails.
inline std::unique_ptr<Sql> backup_copy(Sql& source, const char* schema = "main") {
  auto copy = std::make_unique<Sql>(":memory:");
  sqlite3_backup* backup = sqlite3_backup_init(copy->handle(), "main", source.handle(), schema);
  const bool is_done = sqlite3_backup_step(backup, -1) == SQLITE_DONE;
  sqlite3_backup_finish(backup);
  return is_done ? std::move(copy) : nullptr;
}

}  // namespace dqlite::vfs::test
