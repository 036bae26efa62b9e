// A file, symbolic link or directory as it is stored. Pure.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/bytes.h"
#include "extension/programs/files/tree/extended_attributes.h"

namespace dqlite::launcher::files {

// Part of the format, because a digest depends on it.
inline constexpr size_t kChunkBytes = 64 << 10;

// A larger file is not read whole each time that it grows. Otherwise each COMMIT during an upload would read all of it again.
inline constexpr uint64_t kLargeFileBytes = 8 << 20;

struct ChunkRef {
  int64_t id = 0;
  uint64_t checksum = 0;

  static void fields(auto& m, auto& each) { each(m.id, m.checksum); }
  bool operator==(const ChunkRef&) const = default;
};

// The content of a database that is stored page by page. It has no side files.
struct Pages {
  int64_t file = 0;  // identifies its rows in the table `page`
  uint32_t page_size = 0;
  uint64_t sum = 0;  // of `page_checksum` for all pages, so that a change need not read the others

  static void fields(auto& m, auto& each) { each(m.file, m.page_size, m.sum); }
  bool operator==(const Pages&) const = default;
};

// Pages are counted from 1. Never returns 0.
uint64_t page_checksum(uint64_t number, ByteView page);

struct Entry {
  uint32_t mode = 0;  // with the type; as ExtendedAttributes::mode_without_acl, so that it is safe by itself
  std::string owner{};  // as in owners.h
  std::string group{};
  int64_t mtime_ns = 0;  // 0 for a directory
  uint64_t size = 0;     // of a file
  std::vector<ChunkRef> chunks{};
  std::string target{};          // of a link
  std::optional<Pages> pages{};  // instead of chunks
  // Unset if they are unknown, as in the entries of version 0.30.0. A file then keeps those that it has or inherits.
  std::optional<ExtendedAttributes> extended{};

  [[nodiscard]] bool is_file() const { return S_ISREG(mode); }
  [[nodiscard]] bool is_directory() const { return S_ISDIR(mode); }
  [[nodiscard]] bool is_link() const { return S_ISLNK(mode); }
  [[nodiscard]] bool is_paged() const { return pages.has_value(); }
  [[nodiscard]] uint64_t page_count() const {
    return pages && pages->page_size != 0 ? size / pages->page_size : 0;
  }
  // False for a device or another special file, if the chunks do not match the size, and for invalid attributes.
  [[nodiscard]] bool is_valid() const;
  // Returns the permissions without setuid and, unless it is a directory, without setgid.
  [[nodiscard]] mode_t permissions() const { return mode & (is_directory() ? 03777 : 0777); }
  // Identifies the type and the content, but not the attributes or the IDs of the chunks. It differs between the two forms of a file.
  [[nodiscard]] uint64_t digest() const;

  bool operator==(const Entry&) const = default;
};

// The entries of one publication, by key. An entry is unset for a deletion.
using Batch = std::map<std::string, std::optional<Entry>>;

}  // namespace dqlite::launcher::files
