#include "extension/programs/files/local/run_record.h"

#include <fcntl.h>
#include <unistd.h>

#include "codec/base/io/node_files.h"
#include "codec/base/io/trusted_path.h"
#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::launcher::files {

ProgramEnd read_program_end(const std::string& path) {
  FileInfo info{};
  if (::lstat(path.c_str(), &info) != 0) return ProgramEnd::kKilled;
  return info.st_size == 0 ? ProgramEnd::kUnseen : ProgramEnd::kExited;
}

void write_program_end(const std::string& path, ProgramEnd end) {
  base::remove_file(path);
  if (end == ProgramEnd::kKilled) return;

  const Descriptor file(base::create_node_file(path, O_WRONLY));
  if (end == ProgramEnd::kExited) std::ignore = ::ftruncate(file.get(), 1);
}

Result<HeldFile> HeldFile::of(Store& store, const std::string& key, const Tree::Found& found) {
  HeldFile held{found.place.birth()};
  for (const std::string& member : database_files_of(key)) {
    DQLITE_TRY_VALUE(const std::optional<Entry> stored, store.find(member));
    if (!stored) continue;

    held.stored_digest += codec::checksum(write_fields(member, stored->digest()));
    // The stored time may come from another machine's clock.
    if (member == key && stored->mtime_ns <= ctime_ns_of(found.info)) held.not_before_ns = stored->mtime_ns;
  }
  return held;
}

Status RunRecord::write_durably(const std::function<Status()>& work) {
  DQLITE_TRY(database_.run_script("PRAGMA synchronous = FULL"));
  Status written = database_.write(work);
  DQLITE_TRY(database_.run_script("PRAGMA synchronous = NORMAL"));
  return written;
}

Status RunRecord::run_durably(const char* script) {
  return write_durably([&] { return database_.run_script(script); });
}

Result<uint64_t> RunRecord::tenure() {
  DQLITE_TRY_VALUE(const int64_t id, database_.number("SELECT id FROM tenure"));
  return static_cast<uint64_t>(id);
}

Result<RunId> RunRecord::begin_run(uint64_t epoch) {
  DQLITE_TRY(run_durably("INSERT OR IGNORE INTO tenure(rowid, id) VALUES(1, random() | 1)"));
  DQLITE_TRY_VALUE(const uint64_t id, tenure());
  return RunId{id, epoch};
}

Status RunRecord::invalidate() {
  return run_durably("UPDATE tenure SET id = random() | 1");
}

Status RunRecord::clear() {
  return run_durably(
      "DELETE FROM tenure; DELETE FROM clean_stop; DELETE FROM publication; DELETE FROM held_file");
}

Result<std::optional<RunMarker>> RunRecord::marker() {
  std::optional<RunMarker> found;
  DQLITE_TRY(database_.run("SELECT content FROM clean_stop", {}, [&found](const SqlRow& row) {
    if (!read_fields(row.bytes(0), found.emplace())) found.reset();
  }));
  return found;
}

Status RunRecord::set_marker(const RunMarker& marker) {
  const Bytes content = write_fields(marker);
  return write_durably([&] {
    if (marker.is_clean()) DQLITE_TRY(database_.run("DELETE FROM publication"));
    return database_.run("REPLACE INTO clean_stop(rowid, content) VALUES(1, ?)", {ByteView(content)});
  });
}

Status RunRecord::remove_marker() {
  DQLITE_TRY_VALUE(const int64_t exists, database_.number("SELECT 1 FROM clean_stop"));
  return exists == 0 ? Status::ok() : run_durably("DELETE FROM clean_stop");
}

Result<std::optional<Publication>> RunRecord::last_publication() {
  std::optional<Publication> last;
  DQLITE_TRY(database_.run("SELECT boot, time_ns FROM publication", {}, [&last](const SqlRow& row) {
    last = Publication{row.bits(0), row.number(1)};
  }));
  return last;
}

Status RunRecord::set_last_publication(const Publication& publication) {
  return database_.run("REPLACE INTO publication(rowid, boot, time_ns) VALUES(1, ?, ?)",
                       {publication.boot, publication.time_ns});
}

Result<bool> RunRecord::may_have_lost_writes(uint64_t boot, bool was_killed) {
  DQLITE_TRY_VALUE(const std::optional<Publication> last, last_publication());
  return last && (last->boot != boot || boot == 0 || was_killed);
}

Result<HeldFiles> RunRecord::held_files() {
  HeldFiles files;
  DQLITE_TRY(database_.run("SELECT key, content FROM held_file", {}, [&files](const SqlRow& row) {
    if (HeldFile held; read_fields(row.bytes(1), held)) files[row.text(0)] = held;
  }));
  return files;
}

Status RunRecord::change_held_files(const std::map<std::string, std::optional<HeldFile>>& changes) {
  return write_durably([&] {
    for (const auto& [key, held] : changes) {
      DQLITE_TRY(database_.run("DELETE FROM held_file WHERE key = ?", {key}));
      if (!held) continue;

      const Bytes content = write_fields(*held);
      DQLITE_TRY(database_.run("INSERT INTO held_file VALUES(?, ?)", {key, ByteView(content)}));
    }
    return Status::ok();
  });
}

}  // namespace dqlite::launcher::files
