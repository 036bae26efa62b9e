// A file, symbolic link or directory as it is stored. Pure.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <string>
#include <vector>

#include "codec/bytes.h"

namespace dqlite::launcher::files {

// Part of the format, because a digest depends on it.
inline constexpr size_t kChunkBytes = 64 << 10;

struct ChunkRef {
  int64_t id = 0;
  uint64_t checksum = 0;

  static void fields(auto& m, auto& each) { each(m.id, m.checksum); }
  bool operator==(const ChunkRef&) const = default;
};

struct Entry {
  uint32_t mode = 0;    // with the type
  std::string owner{};  // a name, or else a number
  std::string group{};
  int64_t mtime_ns = 0;  // 0 for a directory
  uint64_t size = 0;     // of a file
  std::vector<ChunkRef> chunks{};
  std::string target{};  // of a link

  [[nodiscard]] bool is_file() const { return S_ISREG(mode); }
  [[nodiscard]] bool is_directory() const { return S_ISDIR(mode); }
  [[nodiscard]] bool is_link() const { return S_ISLNK(mode); }
  // False for a device or another special file, and if the chunks do not match the size.
  [[nodiscard]] bool is_valid() const;
  // Returns the permissions without setuid and, unless it is a directory, without setgid.
  [[nodiscard]] mode_t permissions() const { return mode & (is_directory() ? 03777 : 0777); }
  // Identifies the type and the content, but not the attributes or the IDs of the chunks.
  [[nodiscard]] uint64_t digest() const;

  bool operator==(const Entry&) const = default;
};

}  // namespace dqlite::launcher::files
