// Shows the host which databases are open on its machine, so that `on_delete=drop` drops none of those.
//
// The file `dqlite-node/open` exists only with that parameter. Each connection read-locks one byte of it, which the
// name of its database determines. The kernel keeps that list right, whoever is killed and whoever is the host. A
// connection that finds its file deleted when it closes leaves the empty file `dqlite-node/open-<byte>`, so that the
// outcome does not depend on when the host notices the deletion. Any thread.
#pragma once

#include <optional>
#include <string>

#include "codec/base/status.h"
#include "vfs/link/held_descriptor.h"
#include "vfs/options/open_request.h"

namespace dqlite::vfs {

class OpenMark {
 public:
  // Creates or removes the file of the marks. Called by a host when it starts.
  static Status enable(const std::string& directory, bool is_enabled);
  static bool is_enabled(const std::string& directory);
  // True if a connection has the database open, or had it open after its file was deleted. Also true if the system
  // cannot tell.
  static bool is_set(const base::Path& database);
  // Forgets the connections that were open after the file was deleted.
  static void clear(const base::Path& database);

  // Does nothing unless marks are enabled.
  explicit OpenMark(const base::Path& database);
  ~OpenMark();
  OpenMark(const OpenMark&) = delete;
  OpenMark& operator=(const OpenMark&) = delete;

 private:
  std::string database_path_;
  std::string note_path_;
  std::optional<HeldDescriptor> file_;
};

}  // namespace dqlite::vfs
