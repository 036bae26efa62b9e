#include "extension/programs/files/local/applied_state.h"

#include <fcntl.h>
#include <unistd.h>

#include "codec/base/io/node_files.h"
#include "codec/base/system/proc_files.h"
#include "codec/fields.h"
#include "codec/options/path_values.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

// The last four tables belong to RunRecord. `clean_stop` has a RunMarker of either kind.
constexpr const char* kAppliedTables = R"(
    PRAGMA locking_mode = EXCLUSIVE;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS position(store_id, version, nonce);
    CREATE TABLE IF NOT EXISTS file(key BLOB PRIMARY KEY, digest, signature) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS mount_point(path BLOB PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS unfinished_update(unused);
    CREATE TABLE IF NOT EXISTS aside(key BLOB, digest, base, PRIMARY KEY(key, digest)) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS tree(description);
    CREATE TABLE IF NOT EXISTS tenure(id);
    CREATE TABLE IF NOT EXISTS publication(boot, time_ns);
    CREATE TABLE IF NOT EXISTS clean_stop(content);
    CREATE TABLE IF NOT EXISTS held_file(key BLOB PRIMARY KEY, content) WITHOUT ROWID)";

}  // namespace

Result<AppliedState> AppliedState::open_once(const std::string& path) {
  // SQLite would let other users read the names of the files.
  (void)Descriptor(base::create_file(path, O_WRONLY, S_IRUSR | S_IWUSR));

  DQLITE_TRY_VALUE(SqlDatabase database, SqlDatabase::open(path, "vfs=unix", SqlDatabase::Links::kRefuse));
  DQLITE_TRY(database.run_script(kAppliedTables));
  DQLITE_TRY_VALUE(const int64_t has_time,
                   database.number("SELECT 1 FROM pragma_table_info('position') WHERE name = 'compared_ns'"));
  if (has_time == 0) DQLITE_TRY(database.run_script("ALTER TABLE position ADD compared_ns"));

  std::string verdict;
  DQLITE_TRY(
      database.run("PRAGMA quick_check(1)", {}, [&verdict](const SqlRow& row) { verdict = row.text(0); }));
  if (verdict != "ok") return Status(Code::kCorrupt, path + " is corrupt: " + verdict);
  return AppliedState(std::move(database), path);
}

// The directory belongs to the node's user, whose links must not direct the writes of root.
Result<AppliedState> AppliedState::open(const std::string& path) {
  const std::string resolved = codec::without_links(parent_prefix(path));
  DQLITE_TRY_VALUE(const Directory directory, Directory::open(parent_prefix(path)));
  DQLITE_TRY_VALUE(const Place place, directory.locate(path.substr(directory.path().size())));
  if (!place.read_link().is_ok()) {
    Result<AppliedState> state = open_once(resolved + place.name);
    if (state.status().code() != Code::kCorrupt) return state;
  }

  ::unlinkat(directory.descriptor(), (place.name + "-wal").c_str(), 0);
  ::unlinkat(directory.descriptor(), place.name.c_str(), 0);
  return open_once(resolved + place.name);
}

Result<Position> AppliedState::position() {
  Position position;
  DQLITE_TRY(database_.run("SELECT * FROM position", {}, [&](const SqlRow& row) {
    position = {row.bits(0), row.number(1), row.bits(2)};
  }));
  return position;
}

Status AppliedState::set_position(const Position& position) {
  return database_.run(
      "REPLACE INTO position(rowid, store_id, version, nonce, compared_ns) VALUES(1, ?, ?, ?, (SELECT compared_ns FROM position))",
      {position.store_id, position.version, position.nonce});
}

Result<int64_t> AppliedState::compared_ns() {
  return database_.number("SELECT compared_ns FROM position");
}

Status AppliedState::set_compared_ns(int64_t time_ns) {
  return database_.run("UPDATE position SET compared_ns = ?", {time_ns});
}

Result<std::optional<AppliedVersion>> AppliedState::find(const std::string& key) {
  std::optional<AppliedVersion> version;
  DQLITE_TRY(
      database_.run("SELECT digest, signature FROM file WHERE key = ?", {key}, [&version](const SqlRow& row) {
        version = AppliedVersion{row.bits(0), row.bits(1)};
      }));
  return version;
}

Status AppliedState::set(const std::string& key, const std::optional<AppliedVersion>& version) {
  if (!version) return database_.run("DELETE FROM file WHERE key = ?", {key});
  return database_.run("REPLACE INTO file VALUES(?, ?, ?)", {key, version->digest, version->signature});
}

Status AppliedState::list(const std::function<void(const std::string&, const AppliedVersion&)>& take) {
  return database_.run("SELECT key, digest, signature FROM file ORDER BY key", {},
                       [&take](const SqlRow& row) {
                         take(row.text(0), {row.bits(1), row.bits(2)});
                       });
}

Result<bool> AppliedState::has_unfinished_update() {
  DQLITE_TRY_VALUE(const int64_t exists, database_.number("SELECT 1 FROM unfinished_update"));
  return exists != 0;
}

Status AppliedState::set_unfinished_update(bool is_unfinished) {
  if (is_unfinished) return database_.run("REPLACE INTO unfinished_update(rowid) VALUES(1)");
  return database_.run("DELETE FROM unfinished_update WHERE rowid = 1");
}

Result<uint64_t> AppliedState::base_of_aside(const std::string& key, uint64_t digest) {
  DQLITE_TRY_VALUE(const int64_t base,
                   database_.number("SELECT base FROM aside WHERE key = ? AND digest = ?", {key, digest}));
  return static_cast<uint64_t>(base);
}

Status AppliedState::set_base_of_aside(const std::string& key, uint64_t digest, uint64_t base) {
  return database_.run("REPLACE INTO aside VALUES(?, ?, ?)", {key, digest, base});
}

Result<std::optional<Tree::Description>> AppliedState::tree_description() {
  std::optional<Tree::Description> found;
  DQLITE_TRY(database_.run("SELECT description FROM tree", {}, [&found](const SqlRow& row) {
    if (!read_fields(row.bytes(0), found.emplace())) found.reset();
  }));
  return found;
}

Status AppliedState::set_tree_description(const Tree::Description& description) {
  const Bytes content = write_fields(description);
  DQLITE_TRY_VALUE(const int64_t is_known,
                   database_.number("SELECT 1 FROM tree WHERE description = ?", {ByteView(content)}));
  if (is_known != 0) return Status::ok();
  return database_.run("REPLACE INTO tree(rowid, description) VALUES(1, ?)", {ByteView(content)});
}

Result<bool> AppliedState::was_mount_point(const std::string& path) {
  DQLITE_TRY_VALUE(const int64_t exists,
                   database_.number("SELECT 1 FROM mount_point WHERE path = ?", {path}));
  return exists != 0;
}

Status AppliedState::check_mounts(const Tree& tree) {
  const auto record = [this](const std::string& path) {
    return database_.run("INSERT OR IGNORE INTO mount_point VALUES(?)", {path});
  };
  for (const Mount& mount : mounts_of(tree)) {
    if (!mount.is_selected_directory()) DQLITE_TRY(record(tree.path_of(mount.key)));
  }
  for (const auto& [key, mount] : tree.unstored_mounts()) DQLITE_TRY(record(tree.path_of(key)));

  for (const Root& root : tree.selection().roots()) {
    const Directory& directory = tree.directory_of(root);
    if (directory.is_mount_point()) {
      DQLITE_TRY(record(root.path));
      continue;
    }

    // A bind mount may have the device of its parent. But the sandbox of a unit mounts a directory on itself, which must neither hide a
    // missing disk, nor look like an unmounted directory outside that sandbox. So the bound directory is recorded too.
    DQLITE_TRY_VALUE(const bool was_mounted, was_mount_point(root.path));
    const Birth birth = birth_of(directory.descriptor());
    const std::string any_bound = root.path + "//";
    const std::string this_bound =
        any_bound + std::to_string(birth.inode) + " " + std::to_string(birth.time_ns);
    if (base::is_mount_point(codec::without_links(root.path).parent_path()) && !was_mounted) {
      DQLITE_TRY(record(this_bound));
      DQLITE_TRY(record(any_bound));
      continue;
    }

    DQLITE_TRY_VALUE(const bool was_bound, was_mount_point(any_bound));
    DQLITE_TRY_VALUE(const bool is_bound_directory, was_mount_point(this_bound));
    if (!was_mounted && (!was_bound || is_bound_directory)) continue;
    return {Code::kRefused, formatted("the directory {} of --files is no longer mounted; mount it or, if "
                                      "that is intended, stop dqlite-run and delete {}",
                                      root.path, path_)};
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
