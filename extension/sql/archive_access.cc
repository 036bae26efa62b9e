#include "extension/sql/archive_access.h"

#include <algorithm>

#include "extension/admin/node_commands.h"
#include "extension/archive/replay.h"
#include "extension/gateway/client_rights.h"
#include "extension/sql/connection_node.h"
#include "vfs/options/path_values.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

Result<OpenedArchive> open_location(const std::string& location, const std::string& own_cluster = "") {
  DQLITE_TRY_VALUE(std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  return OpenedArchive{std::move(objects), own_cluster};
}

Result<OpenedArchive> open_given_archive(const std::string& typed) {
  const Result<std::string> location = vfs::archive_location_of(typed);
  if (location && !location->empty()) return open_location(*location);
  return Status(Code::kInvalid,
                "invalid archive: expected a directory, a file of settings, or s3://bucket/prefix");
}

// A guest may have other permissions and other AWS_ variables than its host.
Status check_guest_access(archive::Store& store, const std::string& store_of_host,
                          const archive::IsCancelled& is_cancelled) {
  if (!store_of_host.empty() && store.description() != store_of_host)
    return {Code::kRefused,
            "its store is " + store_of_host + ", but this process would read " + store.description()};
  const auto ignore = [](const std::string&, uint64_t) { return Status::ok(); };
  return store.list("0/", "", ignore, is_cancelled);  // no object has this prefix
}

Result<OpenedArchive> open_archive_of(const ConnectionNode& node, const archive::IsCancelled& is_cancelled) {
  const Result<SqlRows> rows = node.run(kArchiveLocationCommand, {.is_cancelled = is_cancelled});
  if (!rows)
    return rows.status().in("cannot ask the node for its archive, which an argument can name instead");
  if (rows->empty())
    return Status(Code::kRefused,
                  "this node has no archive: it was started without archive=; name an archive in the call");
  Result<OpenedArchive> opened = open_location(text_at(rows->front(), 0), text_at(rows->front(), 2));
  if (node.local() != nullptr) return opened;
  const Status usable =
      opened ? check_guest_access(opened->objects->store(), text_at(rows->front(), 1), is_cancelled)
             : opened.status();
  if (usable) return opened;
  return Status(Code::kRefused, "cannot read the archive of the node: " + usable.message() +
                                    "; this process is a guest and reads the store itself, so it needs the "
                                    "permissions and the AWS_ variables of the host, or settings of its own");
}

void try_to_archive(const ConnectionNode& node, const archive::IsCancelled& is_cancelled) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(node.connection->options().timeout_ms);
  const auto is_late = [deadline] { return Clock::now() >= deadline; };
  const Result<SqlRows> done =
      node.run(kArchiveNowCommand, {.is_cancelled = [&] { return is_late() || is_cancelled(); }});
  if (done) return;
  vfs::report_error(node.connection->handle(), SQLITE_WARNING,
                    "the archive may lack the newest transactions: " +
                        (is_late() ? "timed out archiving them" : done.status().message()));
}

std::string databases_text(const std::vector<std::string>& names) {
  constexpr size_t kMostNames = 10;
  std::string text = names.empty() ? "none" : names.front();
  for (size_t i = 1; i < std::min(names.size(), kMostNames); i++) text += ", " + names[i];
  return names.size() > kMostNames ? text + " and " + std::to_string(names.size() - kMostNames) + " more"
                                   : text;
}

}  // namespace

Result<OpenedArchive> open_archive(sqlite3* handle, const std::optional<std::string>& location,
                                   const archive::IsCancelled& is_cancelled, ArchiveFirst first) {
  if (is_client_connection(handle)) return Status(Code::kRefused, "not authorized");
  const Result<ConnectionNode> node = node_of_connection(handle);
  if (!location && !node) return node.status().in("no archive was named");
  Result<OpenedArchive> opened =
      location ? open_given_archive(*location) : open_archive_of(*node, is_cancelled);
  if (opened && node && first == ArchiveFirst::kYes) try_to_archive(*node, is_cancelled);
  return opened;
}

Result<std::string> database_to_restore(sqlite3* handle, const std::optional<std::string>& given,
                                        archive::ObjectStore& objects, const archive::RestorePlan& plan,
                                        const archive::IsCancelled& is_cancelled) {
  if (given) return *given;
  if (const vfs::Connection* main = vfs::connection_of(handle, "main")) return main->name();
  // The names in the base are not enough, because later entries create and drop databases. The empty name
  // selects no database, so no file is written.
  const Result<std::unique_ptr<archive::Replay>> replay =
      archive::Replay::begin(objects, plan, {.database = "", .is_cancelled = is_cancelled});
  DQLITE_TRY(replay ? (*replay)->advance_to(plan.end) : replay.status());
  const std::vector<std::string> names = (*replay)->names();
  if (names.size() == 1) return names.front();
  return Status(Code::kRefused,
                "no database was named, and the archive has " + std::to_string(names.size()) +
                    " databases at " + position_text(plan.branch.cluster(), plan.end) +
                    (names.empty() ? "; choose another moment" : "; name one of " + databases_text(names)));
}

Status no_such_database(const std::string& name, const std::string& position,
                        const std::vector<std::string>& names) {
  return {Code::kNotFound, "no such database: '" + name + "' does not exist at " + position +
                               "; the databases at that position are: " + databases_text(names)};
}

std::function<void(uint64_t, uint64_t)> progress_reporter(sqlite3* handle) {
  return [handle](uint64_t done, uint64_t total) {
    const std::string sql =
        "SELECT dqlite_progress(" + std::to_string(done) + ", " + std::to_string(total) + ")";
    sqlite3_exec(handle, sql.c_str(), nullptr, nullptr, nullptr);
  };
}

}  // namespace dqlite::extension
