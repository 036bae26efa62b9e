// Writes the chunks of large open files ahead while those are held back, so that their close delays no COMMIT for long. One thread;
// calls block on the disk.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/files/holder/store_writer.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class Uploads {
 public:
  Uploads(const Tree& tree, StoreWriter& writer) : tree_(tree), writer_(writer) {}

  [[nodiscard]] bool contains(const std::string& key) const { return growing_.contains(key); }
  [[nodiscard]] std::vector<std::string> keys() const { return keys_below(growing_, ""); }

  // Does nothing if that file is known.
  void begin(const std::string& key, ino_t inode);
  // Keeps its chunks until the next publication, by its inode, because the file may have a new name that is read first.
  void end(const std::string& key);
  void abandon(const std::string& key) { growing_.erase(key); }

  // Returns the size and the chunks that were written ahead for a file, if there are any.
  [[nodiscard]] std::optional<Entry> content_of(const std::string& key, ino_t inode) const;
  // Returns false if no file has grown enough.
  Result<bool> write_some();
  // Called after the writer has released all chunks.
  void note_published();

 private:
  struct GrowingFile {
    ino_t inode = 0;
    std::vector<ChunkRef> chunks{};
  };

  Result<bool> write_ahead(const std::string& key, GrowingFile& growing);

  const Tree& tree_;
  StoreWriter& writer_;
  std::map<std::string, GrowingFile> growing_;  // by key
  std::map<ino_t, std::vector<ChunkRef>> ended_;
};

}  // namespace dqlite::launcher::files
