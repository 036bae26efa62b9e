#include "extension/programs/run/files/keeper/unreached_database.h"

#include "vfs/options/path_values.h"

namespace dqlite::launcher::files {

Status UnreachedDatabase::load() {
  DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(session_.store()));
  is_unreached_ = stored.marks.contains(key_) && stored.marks.at(key_).cause == Cause::kUnreachedDatabase;
  review();
  return Status::ok();
}

// The node writes the file only when the cluster has the database, so it is asked afterwards.
void UnreachedDatabase::poll() {
  if (!needs_polling()) return;

  for (const char* ending : {"", "-wal"}) {
    FileInfo info{};
    const std::string file = vfs::without_links(path_).string() + ending;
    is_unreached_ |= ::stat(file.c_str(), &info) == 0 && info.st_size != 0 && mtime_ns_of(info) >= began_ns_;
  }
  if (is_unreached_) review();
}

void UnreachedDatabase::review() {
  if (key_.empty()) return;

  const Result<NamedDatabase> named = session_.named_database();
  if (!named.is_ok() || *named == NamedDatabase::kPlainFile) return;

  is_unreached_ = false;
  if (*named == NamedDatabase::kReplicated) key_.clear();
}

Marks UnreachedDatabase::marks() const {
  if (!is_unreached_) return {};
  return {{key_, {vfs::without_links(path_), Cause::kUnreachedDatabase}}};
}

}  // namespace dqlite::launcher::files
