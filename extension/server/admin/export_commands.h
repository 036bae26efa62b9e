// The admin commands behind dqlite_backup_all(), which are not in commands.h because the programs cannot include their types. They
// only read: the caller writes the files, because a guest may have other mounts and other permissions than its host [G40].
#pragma once

#include "extension/server/admin/typed_command.h"
#include "vfs/replica/node_exports.h"

namespace dqlite::admin {

struct Export {
  std::string position;
  vfs::ExportListing listing;
  static void columns(auto& m, auto& each) { each(m.position, m.listing); }
};

// These call the functions of vfs::NodeExports.
inline constexpr Command<Export()> kBeginExport{"dqlite_backup_all"};
inline constexpr Command<std::string(uint64_t id, uint64_t database, uint32_t page)> kReadExport{
    "read_export"};
inline constexpr Command<void(uint64_t id)> kEndExport{"end_export"};

}  // namespace dqlite::admin
