#include "extension/import/pending_import.h"

#include "vfs/os/database_path.h"
#include "vfs/os/files.h"

namespace dqlite::extension {
namespace {

std::string pending_import_path(const std::string& directory) {
  return directory + "/dqlite-node/import-pending";
}

bool is_import_pending(const std::string& directory) {
  return vfs::posix_files().path_info(pending_import_path(directory)).is_ok();
}

}  // namespace

void set_import_pending(const std::string& directory, bool is_pending) {
  if (is_pending == is_import_pending(directory)) return;

  if (is_pending) {
    (void)vfs::posix_files().create_new(pending_import_path(directory));
  } else {
    (void)vfs::posix_files().remove(pending_import_path(directory));
  }
}

vfs::Selection selection_with_pending(const std::string& directory) {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = vfs::selection_of(directory);
  if (selection.scope == Scope::kNames && is_import_pending(directory))
    selection.scope = vfs::includes_subdirectories(directory) ? Scope::kSubdirectories : Scope::kDirectory;
  return selection;
}

}  // namespace dqlite::extension
