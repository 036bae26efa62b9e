#include "extension/sql/backup_function.h"

#include <algorithm>
#include <climits>
#include <cstdlib>
#include <cstring>
#include <string>

#include "codec/base/io/database_path.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_names.h"
#include "codec/base/threads/worker.h"
#include "codec/page.h"
#include "extension/client/remote_node.h"
#include "extension/server/admin/export_commands.h"
#include "extension/server/gateway/database_dump.h"
#include "extension/sql/backup_directory.h"
#include "extension/sql/key_functions.h"
#include "vfs/access/database_identity.h"
#include "vfs/access/held_snapshot.h"
#include "vfs/database/backup.h"
#include "vfs/file/backup_file.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// Writes a backup in a guest, which may see other directories than its host, and have other rights [G40].
//
// The file and the failures are those of vfs/database/backup.h. The pages come from a snapshot such as a
// connection has, so the backup counts as a reader. Called on application threads.

constexpr int kBackupAttempts = 3;

Result<uint64_t> write_held_snapshot(vfs::StateAccess& state, const BackupTarget& target,
                                     const Cancel& is_cancelled) {
  vfs::HeldSnapshot snapshot(state);
  vfs::BackupFile file(vfs::posix_files(), target.path, target.unnamed);
  DQLITE_TRY(file.begin());

  const vfs::DatabaseView& view = snapshot.view();
  const vfs::CheckpointRecord record{
      view.database,     "", view.page_size, view.mark.page_count, view.mark.index, view.mark.term,
      view.mark.checksum};
  const auto source = [&](uint32_t number, std::span<uint8_t> page) { return snapshot.read(number, page); };
  DQLITE_TRY(vfs::copy_to_backup(file, record, source, "for " + target.path, is_cancelled));
  return record.index;
}

// Returns the log index of the state that was written. Begins anew, a few times, if its snapshot is lost, as
// it may be when the host changes; then kBusy.
Result<uint64_t> write_guest_backup(vfs::StateAccess& state, const BackupTarget& target,
                                    const Cancel& is_cancelled) {
  for (int attempt = 1;; attempt++) {
    DQLITE_TRY(state.availability());
    Result<uint64_t> index = write_held_snapshot(state, target, is_cancelled);
    if (index.status().code() != Code::kBusy || attempt == kBackupAttempts || is_cancelled()) return index;
  }
}

// Writes the pages of `listing.databases[number]` to `file`.
Status write_exported(const ConnectionNode& node, const vfs::ExportListing& listing, size_t number,
                      vfs::BackupFile& file, const Cancel& is_cancelled) {
  const vfs::CheckpointRecord& state = listing.databases[number];
  std::string pages;
  uint32_t first_page = 1;
  const auto read = [&](uint32_t page, std::span<uint8_t> out) -> Status {
    if ((page - first_page + 1) * out.size() > pages.size()) {
      DQLITE_TRY_VALUE(pages, node.call(admin::kReadExport(listing.id, number, page), is_cancelled));
      first_page = page;
    }
    if (pages.size() < out.size()) return {Code::kCorrupt, "malformed backup response: a page is incomplete"};
    std::memcpy(out.data(), pages.data() + (page - first_page) * out.size(), out.size());
    return Status::ok();
  };
  if (!codec::is_page_size(state.page_size))
    return {Code::kCorrupt, "malformed backup response: invalid page size"};
  DQLITE_TRY(file.begin());
  return vfs::copy_to_backup(file, state, read, "of " + state.name, is_cancelled);
}

// The order of the names matters: the backup of `a` needs the name `a.part`, which may be that of a later database.
Result<SqlRows> write_all_databases(const ConnectionNode& node, const std::string& path,
                                    const Cancel& is_cancelled) {
  BackupDirectory directory(path);
  DQLITE_TRY(directory.begin());
  DQLITE_TRY_VALUE(const admin::Export begun, node.call(admin::kBeginExport(), is_cancelled));
  const vfs::ExportListing& listing = begun.listing;
  Status written;
  uint64_t size_bytes = 0;
  for (size_t i = 0; written && i < listing.databases.size(); i++) {
    const vfs::CheckpointRecord& state = listing.databases[i];
    written = directory.add(state.name, [&](vfs::BackupFile& file) {
      return write_exported(node, listing, i, file, is_cancelled);
    });
    size_bytes += uint64_t{state.page_count} * state.page_size;
  }
  // If this fails, the export expires.
  (void)node.call(admin::kEndExport(listing.id));
  DQLITE_TRY(written);
  if (listing.databases.empty())
    return Status(Code::kNotFound, "backup not written: this node has no database that was ever written to");
  DQLITE_TRY(directory.finish());
  return one_value(R"({"position":")" + begun.position + R"(","databases":)" +
                   std::to_string(listing.databases.size()) + R"(,"bytes":)" + std::to_string(size_bytes) +
                   "}");
}

constexpr std::chrono::seconds kConnectTimeout{10};
// Time limit for the first byte, before which the node writes the whole copy.
constexpr std::chrono::minutes kFirstByteTimeout{30};
constexpr size_t kWord = 8;
constexpr uint64_t kBytesAtOnce = 256 << 10;
constexpr size_t kLongestName = 4096;

// The body of an answer with files: their number, and for each its name, size and content.
class FilesAnswer {
 public:
  FilesAnswer(RemoteNode& node, uint64_t size) : node_(node), left_(size) {}

  Result<uint64_t> number() {
    DQLITE_TRY(take(kWord));
    codec::Reader reader(bytes_);
    return reader.u64();
  }
  // A name ends with a NUL, and is padded to whole words.
  Status skip_name() {
    for (size_t size = 0; size < kLongestName; size += kWord) {
      DQLITE_TRY(take(kWord));
      if (std::memchr(bytes_.data(), 0, kWord) != nullptr) return Status::ok();
    }
    return {Code::kCorrupt, "malformed backup response: a file name is not terminated"};
  }
  // Returns the next piece of the content, of at most `size` bytes.
  Result<ByteView> content(uint64_t size) {
    DQLITE_TRY(take(std::min(size, kBytesAtOnce)));
    return ByteView(bytes_);
  }

 private:
  Status take(uint64_t size) {
    if (size > left_)
      return {Code::kCorrupt, "malformed backup response: the file sizes exceed the message size"};
    left_ -= size;
    return node_.receive_part(bytes_, size);
  }

  RemoteNode& node_;
  uint64_t left_;
  Bytes bytes_;
};

// Writes the database `location` of a node in another process to `target`, and returns its size in bytes.
// `is_cancelled` is called now and then, and its failure ends the backup. After any failure no file is left.
//
// The node writes and checks the copy before it sends the first byte (extension/server/gateway/database_dump.h).
// What arrives is written to the disk at once, so memory is bounded.
Result<uint64_t> fetch_backup(const std::string& location, const raft::tls::Security& security,
                              const BackupTarget& target, const Cancel& is_cancelled) {
  vfs::BackupFile file(vfs::posix_files(), target.path, target.unnamed);
  DQLITE_TRY(file.begin());
  const size_t slash = location.find('/');
  const std::string name = location.substr(slash + 1);
  DQLITE_TRY_VALUE(RemoteNode node,
                   RemoteNode::connect(location.substr(0, slash), security, kConnectTimeout, is_cancelled));
  node.set_timeout(kFirstByteTimeout);
  const Result<uint64_t> body = node.ask_for_parts(
      {.type = codec::RequestType::kDump, .text = name, .allows_stale = target.allows_stale},
      codec::ResponseType::kFiles);
  if (!body) return body.status().in(location);
  FilesAnswer answer(node, *body);
  // Only the first file counts. Others may follow, such as an empty WAL.
  if (const Result<uint64_t> count = answer.number(); !count || *count == 0) {
    return count ? Status(Code::kNotFound, "backup failed: " + location + " sent no file") : count.status();
  }
  DQLITE_TRY(answer.skip_name());
  DQLITE_TRY_VALUE(const uint64_t size, answer.number());
  if (size == 0) return Status(Code::kNotFound, "backup failed: " + location + " sent an empty file");

  for (uint64_t offset = 0; offset < size;) {
    DQLITE_TRY_VALUE(const ByteView part, answer.content(size - offset));
    DQLITE_TRY(file.write(offset, part));
    DQLITE_TRY(file.maybe_sync());
    offset += part.size();
  }
  DQLITE_TRY(file.finish(size));
  return size;
}

// A fresh backup always uses a read barrier, because a lease for one read would slow down the writers for seconds.
Status confirm_copy(const vfs::Connection& connection, const vfs::DatabaseAccess& access,
                    const Cancel& is_cancelled) {
  if (vfs::reads_locally(connection.request().read_mode, access.state->read_lease())) return Status::ok();

  const std::chrono::milliseconds timeout(connection.options().timeout_ms);
  const Deadline limit = access.state->read_lease().time_limit(timeout);
  return await_newest_data(*access.node, std::max(limit - Clock::now(), Clock::duration::zero()),
                           is_cancelled);
}

Result<BackupTarget> resolve_target(const BackupTarget& given) {
  if (given.unnamed != nullptr) return given;
  DQLITE_TRY_VALUE(std::string path, check_backup_target(given.path));
  return BackupTarget{.path = std::move(path), .allows_stale = given.allows_stale};
}

}  // namespace

Result<bool> read_stale_argument(const SqlRow& arguments, size_t index) {
  if (arguments.size() <= index) return false;
  if (text_at(arguments, index) == "stale") return true;
  return Status(
      Code::kInvalid,
      "invalid last argument of a backup: expected 'stale', which accepts a copy that may lack recent "
      "transactions");
}

Status check_newest(const ConnectionNode& node, const Cancel& is_cancelled) {
  return confirm_copy(*node.connection, node.connection->access(), is_cancelled);
}

Result<std::string> check_backup_target(const std::string& path) {
  const size_t slash = path.rfind('/');
  const std::string name = slash == std::string::npos ? path : path.substr(slash + 1);
  if (!is_file_path(path)) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_backup(): expected the path of a new file, as in "
                  "dqlite_backup('/backup/app.db')");
  }
  const std::string directory = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  char resolved[PATH_MAX];
  if (::realpath(directory.c_str(), resolved) == nullptr) {
    const std::string cause = base::file_failure_text("access the directory", directory, errno);
    return Status(Code::kRefused, "cannot write the backup " + path + ": " + cause);
  }
  const std::string parent = resolved;
  std::string target = (parent == "/" ? "" : parent) + "/" + name;
  const std::string root = base::locate_database(target).directory;
  DQLITE_TRY_VALUE(bool is_node, vfs::posix_files().exists(base::node_directory_in(root)));
  if (is_node || base::is_in_node_directory(parent)) {
    return Status(Code::kRefused,
                  "cannot write the backup: " + root +
                      " is the directory of a node, which owns every file in it; choose another directory");
  }
  return target;
}

Result<uint64_t> back_up_remote(sqlite3* handle, const BackupTarget& given, const std::string& location,
                                const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const BackupTarget target, resolve_target(given));
  std::string database = location;
  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle, database));
  if (!is_remote_database(database))
    return Status(Code::kInvalid,
                  "database name missing: add it to the address, as in 'db1.example:9001/app.db'");
  return fetch_backup(database, security, target, is_cancelled);
}

Result<uint64_t> back_up(sqlite3* handle, const BackupTarget& given, const std::string& schema,
                         const Cancel& is_cancelled) {
  vfs::Connection* connection = vfs::connection_of(handle, schema.c_str());
  if (connection == nullptr) {
    return Status(Code::kRefused, "cannot back up '" + schema +
                                      "': it is not a replicated database on this connection; "
                                      "pass 'main' or the schema name given in ATTACH");
  }
  DQLITE_TRY_VALUE(const BackupTarget target, resolve_target(given));
  const ConnectionNode node{connection};  // an attached database may belong to another node than the main one
  DQLITE_TRY_VALUE(const vfs::DatabaseAccess access,
                   connection->node().access_id(connection->name(), connection->database_id(),
                                                connection->options().timeout_ms));
  // As any read after a start, this waits until the node shows what it had acknowledged before.
  (void)access.state->wait_timed_out({});
  DQLITE_TRY(access.state->has_state());
  if (!target.allows_stale) DQLITE_TRY(confirm_copy(*connection, access, is_cancelled));

  if (access.state->committed().mark.page_count == 0 && access.state->availability())
    return refuse_unwritten(connection->node().directory(), connection->name());
  // A process that has just become the host reads as a guest until its node has caught up.
  LocalNode* local = node.local();
  if (local == nullptr || access.node != &local->access())
    return write_guest_backup(*access.state, target, is_cancelled);
  if (target.unnamed != nullptr)
    return Status(Code::kRefused, "only a guest can write a backup to a temporary file");

  DQLITE_TRY_VALUE(const vfs::SharedDatabase database,
                   vfs::find_database(local->databases(), connection->name(), access.write->id()));
  return vfs::write_backup(vfs::posix_files(), *database, target.path, is_cancelled);
}

Result<SqlRows> back_up_all(const ConnectionNode& node, const SqlRow& arguments, const Cancel& is_cancelled) {
  std::string path = text_at(arguments, 0);
  while (path.ends_with('/')) path.pop_back();
  if (!is_file_path(path)) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_backup_all(): expected the path of a new directory, as in "
                  "dqlite_backup_all('/backup/monday')");
  }
  DQLITE_TRY_VALUE(const std::string target, check_backup_target(path));
  DQLITE_TRY_VALUE(const bool allows_stale, read_stale_argument(arguments, 1));
  if (!allows_stale) DQLITE_TRY(check_newest(node, is_cancelled));

  for (int attempt = 1;; attempt++) {
    Result<SqlRows> result = write_all_databases(node, target, is_cancelled);
    if (result.status().code() != Code::kBusy || attempt == kBackupAttempts || is_cancelled()) return result;
  }
}

bool is_remote_database(const std::string& text) {
  const size_t slash = text.find('/');
  return slash != std::string::npos && slash > 0 && slash + 1 < text.size();
}

}  // namespace dqlite::extension
