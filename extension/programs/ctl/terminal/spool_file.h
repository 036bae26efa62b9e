// A temporary file for a backup that goes to standard output, or is converted. It is in a private directory, which ends with this object.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/status.h"

namespace dqlite::ctl {

class SpoolFile {
 public:
  SpoolFile() = default;
  ~SpoolFile();
  SpoolFile(const SpoolFile&) = delete;
  SpoolFile& operator=(const SpoolFile&) = delete;

  // Creates the directory, below TMPDIR, /var/tmp or else where SQLite has its temporary files. The caller then creates the file at `path`.
  Status prepare();
  [[nodiscard]] std::string path() const { return directory_ + "/backup.db"; }

  // Opens the file and removes its name, so that even a kill leaves nothing behind. Without `prepare`, the file is new.
  Status open_unnamed();
  [[nodiscard]] int descriptor() const { return descriptor_; }
  [[nodiscard]] const std::string& parent() const { return parent_; }
  [[nodiscard]] uint64_t size_bytes() const;
  // Writes the content of that file to `output`. Fails after a stop signal, or if the reader is gone.
  Status copy_to(int output) const;

 private:
  void remove();

  std::string parent_;
  std::string directory_;  // empty if there is none
  int descriptor_ = -1;
};

}  // namespace dqlite::ctl
