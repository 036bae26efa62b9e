// A temporary file for a backup that goes to standard output, or is converted. It is in a private directory, which ends with this object.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::ctl {

class SpoolFile {
 public:
  SpoolFile() = default;
  ~SpoolFile() { remove(); }
  SpoolFile(const SpoolFile&) = delete;
  SpoolFile& operator=(const SpoolFile&) = delete;

  // Creates the directory, below TMPDIR or else /var/tmp. The caller then creates the file at `path`.
  Status prepare();
  [[nodiscard]] std::string path() const { return directory_ + "/backup.db"; }
  // Removes the file, and then writes its content to `descriptor`. Fails after a stop signal, or if the reader is gone.
  Status move_to(int descriptor);

 private:
  void remove();

  std::string directory_;  // empty if there is none
};

}  // namespace dqlite::ctl
