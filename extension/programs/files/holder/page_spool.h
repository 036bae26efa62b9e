// Changed pages of one database that wait for their publication in a file without a name. A later version of a page overwrites the earlier
// one, so the file never takes more space than the database. One thread; calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

class PageSpool {
 public:
  // The file has the name `path` only while it is being created.
  explicit PageSpool(std::string path) : path_(std::move(path)) {}

  // Returns the lowest page number, or 0 if there is none.
  [[nodiscard]] uint32_t first() const { return first_; }

  // All pages must have the same size. After a failure, the spool does not have the page.
  Status add(uint32_t number, ByteView page);
  Result<Bytes> read(uint32_t number) const;
  // Does nothing if there is no such page.
  void remove(uint32_t number);
  // Frees the disk space of the pages before the first.
  void trim();

 private:
  std::string path_;
  Descriptor file_;
  uint32_t page_size_ = 0;
  std::vector<bool> has_page_;  // by number
  uint32_t first_ = 0;
};

}  // namespace dqlite::launcher::files
