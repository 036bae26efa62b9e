// Writes the chunks of large open files ahead while those are held back, so that their close delays no COMMIT for long. One thread;
// calls block on the disk.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/files/holder/file_states.h"
#include "extension/programs/files/holder/store_writer.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

class Uploads {
 public:
  Uploads(const Tree& tree, StoreWriter& writer, FileStates& states)
      : tree_(tree), writer_(writer), states_(states) {}

  // Called when the key is in kUploading. Keeps its chunks only if it still names the same file.
  void begin(const std::string& key, ino_t inode);
  // Called before the key is released. Keeps its chunks until the next publication, by its inode, because the file may have a new name
  // that is read first.
  void end(const std::string& key);

  // Returns the size and the chunks that were written ahead for a file, if there are any.
  [[nodiscard]] std::optional<Entry> content_of(const std::string& key, ino_t inode) const;
  // Returns false if no file has grown enough.
  Result<bool> write_some();
  // Called after the writer has released all chunks.
  void note_published();

 private:
  Result<bool> write_ahead(const std::string& key, FileStates::Upload& growing);

  const Tree& tree_;
  StoreWriter& writer_;
  FileStates& states_;
  std::map<ino_t, std::vector<ChunkRef>> ended_;
};

}  // namespace dqlite::launcher::files
