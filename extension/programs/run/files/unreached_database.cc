#include "extension/programs/run/files/unreached_database.h"

#include <fcntl.h>
#include <unistd.h>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

// The launcher's file with this ending has the path of the database, without links.
constexpr const char* kUnreachedEnding = ".unreached";

}  // namespace

std::string store_of_unreached_database(const std::string& node_directory, const std::string& database) {
  const std::string state = node_directory + base::kFilesStateDirectory + "/";
  for (const std::string& name : base::names_in(state)) {
    if (name.ends_with(kUnreachedEnding) &&
        base::read_note(state + name) == codec::without_links(database).string())
      return codec::file_store_name(name.substr(0, name.rfind('.')));
  }
  return "";
}

// Without the file, a restart adopts the database. That loses nothing, so a failure is ignored.
void UnreachedDatabase::save_note() const {
  forget_note();
  const std::string path = codec::without_links(path_);
  const Descriptor file(base::create_node_file(task_.state_path(kUnreachedEnding), O_WRONLY));
  if (file.is_open() && base::write_at(file.get(), 0, Bytes(path.begin(), path.end())).error == 0)
    ::fsync(file.get());
}

void UnreachedDatabase::forget_note() const {
  base::remove_file(task_.state_path(kUnreachedEnding));
}

Status UnreachedDatabase::load() {
  DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(session_.store()));
  is_unreached_ = stored.marks.contains(key_) && stored.marks.at(key_).cause == Cause::kUnreachedDatabase;
  if (key_.empty()) forget_note();
  review();
  return Status::ok();
}

// The node writes the file only when the cluster has the database, so it is asked afterwards.
void UnreachedDatabase::poll() {
  if (!needs_polling()) return;

  for (const char* ending : {"", "-wal"}) {
    FileInfo info{};
    const std::string file = codec::without_links(path_).string() + ending;
    is_unreached_ |= ::stat(file.c_str(), &info) == 0 && info.st_size != 0 && mtime_ns_of(info) >= began_ns_;
  }
  if (is_unreached_) review();
  if (is_unreached_) save_note();
}

void UnreachedDatabase::review() {
  if (key_.empty()) return;

  const Result<NamedDatabase> named = session_.named_database();
  if (!named.is_ok() || *named == NamedDatabase::kPlainFile) return;

  is_unreached_ = false;
  forget_note();
  if (*named == NamedDatabase::kReplicated) key_.clear();
}

Marks UnreachedDatabase::marks() const {
  if (!is_unreached_) return {};
  return {{key_, {codec::without_links(path_), Cause::kUnreachedDatabase}}};
}

}  // namespace dqlite::launcher::files
