#include "vfs/sqlite/first_write.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <new>

namespace dqlite::vfs {
namespace {

// Lies behind the inner VFS's part of the file.
struct WriteWatch {
  sqlite3_io_methods methods;  // first, so that the file's `pMethods` leads here
  const sqlite3_io_methods* original;
  const char* name;
  void (*callback)(const char*) noexcept;
};

size_t offset_of_watch(const sqlite3_vfs& inner) {
  return (static_cast<size_t>(inner.szOsFile) + alignof(WriteWatch) - 1) / alignof(WriteWatch) *
         alignof(WriteWatch);
}

// A table of an older version ends earlier.
size_t size_of_methods(int version) {
  if (version >= 3) return sizeof(sqlite3_io_methods);
  return version == 2 ? offsetof(sqlite3_io_methods, xFetch) : offsetof(sqlite3_io_methods, xShmMap);
}

int write_first(sqlite3_file* file, const void* data, int amount, sqlite3_int64 offset) {
  const auto* watch = reinterpret_cast<const WriteWatch*>(file->pMethods);
  file->pMethods = watch->original;
  watch->callback(watch->name);
  return file->pMethods->xWrite(file, data, amount, offset);
}

}  // namespace

int size_for_first_write(const sqlite3_vfs& inner) {
  return static_cast<int>(offset_of_watch(inner) + sizeof(WriteWatch));
}

void on_first_write(const sqlite3_vfs& inner, sqlite3_file* file, const char* name,
                    void (*callback)(const char* name) noexcept) {
  auto* watch = new (reinterpret_cast<char*>(file) + offset_of_watch(inner))
      WriteWatch{{}, file->pMethods, name, callback};
  std::memcpy(&watch->methods, file->pMethods, size_of_methods(file->pMethods->iVersion));
  watch->methods.iVersion = std::min(watch->methods.iVersion, 3);
  watch->methods.xWrite = write_first;
  file->pMethods = &watch->methods;
}

}  // namespace dqlite::vfs
