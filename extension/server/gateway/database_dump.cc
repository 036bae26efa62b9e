#include "extension/server/gateway/database_dump.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <set>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/lists.h"
#include "extension/node/file_stores.h"
#include "vfs/database/backup.h"
#include "vfs/file/changed_file.h"
#include "vfs/link/held_descriptor.h"

namespace dqlite::extension {
namespace {

constexpr char kDumpPrefix[] = "dump-";
constexpr size_t kDumpPart = 256 << 10;
constexpr uint64_t kMostBytes = (32ULL << 30) - (1 << 20);
constexpr uint64_t kUnknownDatabase = 1002;  // as in Canonical's dqlite
// The node's own timeout may be an hour, and the request has none.
constexpr std::chrono::milliseconds kLongestDumpWait{10000};

uint64_t size_of(vfs::Database& database) {
  const vfs::DatabaseView view = database.committed();
  return uint64_t{view.mark.page_count} * view.page_size;
}

codec::ClientFailure too_large_to_dump() {
  return {
      SQLITE_TOOBIG,
      "database too large to dump: the protocol limits a file to 32 GB; run dqlite-ctl backup on a machine "
      "of the cluster, with --database"};
}

bool send_file(ClientSocket& socket, int descriptor, uint64_t size) {
  Bytes part(kDumpPart);
  for (uint64_t offset = 0; offset < size;) {
    const ssize_t got = ::pread(descriptor, part.data(), part.size(), static_cast<off_t>(offset));
    // The length was sent already, so after a failure the connection ends within the answer.
    if (got <= 0 || !socket.send(ByteView(part).first(static_cast<size_t>(got)))) return false;
    offset += static_cast<uint64_t>(got);
  }
  return true;
}

}  // namespace

void remove_old_dumps(const std::string& node_directory) {
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(node_directory, ignored)) {
    if (entry.path().filename().string().starts_with(kDumpPrefix)) base::remove_file(entry.path());
  }
}

Status await_newest_data(vfs::NodeAccess& node, Clock::duration timeout, const Cancel& is_cancelled) {
  const Status confirmed = node.read_barrier(Clock::now() + timeout, is_cancelled);
  if (confirmed.is_ok()) return Status::ok();
  return {
      Code::kRefused,
      "the copy might lack recent transactions, and was not written: " + confirmed.message() +
          "; use a member that reaches a majority, or accept an old copy with dqlite-ctl's --allow-stale, "
          "dqlite_backup(path, 'main', 'stale') or dqlite_backup_all(path, 'stale')"};
}

Failure send_dump(vfs::HostAccess& node, int timeout_ms, ClientSocket& socket,
                  const codec::ClientRequest& request) {
  static std::atomic<uint64_t> count{0};
  const std::string_view name = request.text;
  const std::chrono::milliseconds timeout(timeout_ms);
  // As any read after a start, this waits until the node shows what it had acknowledged before.
  (void)node.storage().replication().leadership().wait_timed_out(timeout);
  if (!request.allows_stale) {
    const Status newest = await_newest_data(node, std::min(timeout, kLongestDumpWait), {});
    if (!newest.is_ok()) return failure_of(newest);
  }

  const vfs::SharedDatabase database = node.databases().find_name(std::string(name));
  if (Status there = database == nullptr ? Status::ok() : node.storage().replication().has_state(); !there)
    return failure_of(there);
  if (database == nullptr || (database->committed().mark.page_count == 0 && database->availability())) {
    return codec::ClientFailure{kUnknownDatabase,
                                refuse_unwritten(node.directory(), std::string(name)).message()};
  }
  if (socket.rights() != raft::tls::Rights::kNode) {
    const Status allowed = check_client_access(node.databases(), database->name());
    if (!allowed.is_ok()) return codec::ClientFailure{SQLITE_AUTH, allowed.message()};
  }
  if (size_of(*database) > kMostBytes) return too_large_to_dump();
  const std::string path =
      node.databases().paths().node_directory + "/" + kDumpPrefix + std::to_string(count.fetch_add(1));
  const Result<uint64_t> written = vfs::write_backup(node.databases().files(), *database, path, [&] {
    return socket.poll_interest() != ClientSocket::Interest::kAnswer;
  });
  if (!written) return failure_of(written.status());
  std::optional<vfs::HeldDescriptor> file;
  if (const int opened = base::open_trusted(AT_FDCWD, path, O_RDONLY | O_NOFOLLOW); opened >= 0)
    file.emplace(opened);
  base::remove_file(path);
  struct stat found {};
  if (!file || ::fstat(file->number(), &found) != 0) {
    return codec::ClientFailure{SQLITE_IOERR, "dump failed: cannot read the temporary copy of the database"};
  }
  const auto size = static_cast<uint64_t>(found.st_size);
  if (size > kMostBytes) return too_large_to_dump();
  socket.send(codec::encode_dump_head(name, size));
  if (!send_file(socket, file->number(), size)) socket.give_up();
  socket.send(codec::encode_dump_tail(name));
  return {};
}

Status refuse_unwritten(const std::string& directory, const std::string& name) {
  const std::string refusal =
      "no such database: '" + name + "' does not exist on this node or has never been written to";
  const Result<std::vector<vfs::KnownFile>> files =
      vfs::known_files(vfs::posix_files(), directory, base::node_directory_in(directory));
  if (!files) return {Code::kNotFound, refusal};
  std::set<std::string> names;
  for (const vfs::KnownFile& file : *files) names.insert(file.record.name);
  names.erase(name);
  const std::string list = base::join(names);
  return {Code::kNotFound,
          refusal + (list.empty() ? "; the node has no other databases" : "; the node has " + list)};
}

}  // namespace dqlite::extension
