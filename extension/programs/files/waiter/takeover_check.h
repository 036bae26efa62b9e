// Finds what would stop the program on a waiting machine although it has all files: a directory that cannot be written or watched, or a
// full disk. It writes nothing and examines no file, so it can run much more often than a comparison. One thread; calls block on the disk.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/files/store/store.h"
#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

struct TakeoverObstacle {
  std::string text{};  // empty if there is none
  // True if the launcher could not even start the program. Otherwise this machine is still better than none.
  bool prevents_start = false;

  bool operator==(const TakeoverObstacle&) const = default;
};

class TakeoverCheck {
 public:
  TakeoverCheck(const Tree& tree, Store& store) : tree_(tree), store_(store) {}

  // Fails only if the store cannot be read. A comparison may remove the obstacle, because it restores the modes of directories.
  Result<TakeoverObstacle> run(const Position& position);
  // Returns how many watches a holder needs, as of the last `run`.
  [[nodiscard]] size_t watch_count() const { return directories_.size(); }

 private:
  struct Needed {
    std::string prefix;
    bool is_written = false;  // true if the program may write there on the holder
  };

  Status list_directories();
  [[nodiscard]] Status check_watches() const;
  [[nodiscard]] Status check_access(const Needed& directory) const;
  [[nodiscard]] Status check_excluded(const std::string& key) const;

  const Tree& tree_;
  Store& store_;

  std::optional<Position> listed_;  // the position of `directories_`
  std::vector<Needed> directories_;
  std::vector<std::string> excluded_;  // the keys of the excluded directories in which the program may write
};

}  // namespace dqlite::launcher::files
