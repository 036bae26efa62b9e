// The node's directory, as a guest reaches it.
//
// A daemon may open its database, and then call chroot() or drop root. The path then leads nowhere, so the guest finds the next host
// through a descriptor that it has opened before. The directory's own permissions still apply. Any thread.
#pragma once

#include <sys/types.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/status.h"

namespace dqlite::extension {

class HeldDirectory {
 public:
  // The first two arguments of openat().
  struct Place {
    int base;
    std::string path;
  };

  explicit HeldDirectory(std::string path);

  // True if this process cannot use the path any more, because it has changed its root directory or its user.
  [[nodiscard]] bool is_hidden() const;
  // Returns where the directory can be found now.
  [[nodiscard]] Place place() const;
  // kPoisoned: the directory is gone, or another one has its name [G33]. kRefused: this process has lost its permission.
  [[nodiscard]] Status check() const;

 private:
  using Identity = std::pair<dev_t, ino_t>;

  // Returns nothing, with errno, if the file cannot be examined.
  static std::optional<Identity> identity_at(int base, const std::string& path);

  const std::string path_;
  const std::optional<Identity> identity_;
  const std::optional<Identity> root_;
  const std::shared_ptr<const base::OpenDirectory> opened_;  // null if the open has failed
};

}  // namespace dqlite::extension
