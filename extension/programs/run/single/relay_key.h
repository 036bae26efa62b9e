// The cluster's key in the relay process. It is read from the path that the node names, and follows changes of its files as the
// node's does. Both `use` and `check_files` may block on the disk for a moment.
#pragma once

#include <string>

#include "extension/programs/run/single/relay_stream.h"

namespace dqlite::launcher {

class RelayKey {
 public:
  // `path` is empty if no connection needs a key.
  void use(const std::string& path, Deadline now);
  // Reads a changed key, or retries after a failure. Does so at most once a second.
  void check_files(Deadline now);

  [[nodiscard]] bool is_needed() const { return !path_.empty(); }
  // Returns null if the key is not needed, or cannot be read.
  [[nodiscard]] SharedKeyring keyring() const { return keyring_; }
  // Returns why the key cannot be read, or an empty text.
  [[nodiscard]] const std::string& problem() const { return problem_; }

 private:
  std::string path_;
  std::shared_ptr<raft::tls::Keyring> keyring_;
  std::string problem_;
  Deadline next_check_at_{};
};

}  // namespace dqlite::launcher
