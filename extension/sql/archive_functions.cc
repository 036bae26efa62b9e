#include "extension/sql/archive_functions.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "codec/base/io/node_names.h"
#include "codec/base/io/scratch_directory.h"
#include "codec/base/text/conversions.h"
#include "codec/base/text/lists.h"
#include "codec/command.h"
#include "codec/file_store.h"
#include "codec/options/path_values.h"
#include "extension/archive/drill.h"
#include "extension/archive/expiry.h"
#include "extension/archive/history/history_reader.h"
#include "extension/archive/replay.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/progress_function.h"
#include "extension/sql/read_only_table.h"
#include "extension/sql/tables.h"
#include "vfs/file/backup_file.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

// --- the archive and the database that a call means ---

enum class ArchiveFirst : bool { kNo, kYes };

struct OpenedArchive {
  std::unique_ptr<archive::ObjectStore> objects;
  raft::ClusterId own_cluster{};  // of the connection, if this is its archive
  Status archived{};  // a failure if the connection's node could not archive its newest transactions first

  [[nodiscard]] archive::Asker asker() const { return {.cluster = own_cluster}; }
};

// `own_cluster` is the text of an ID.
Result<OpenedArchive> open_location(const std::string& location, std::string_view own_cluster = "") {
  DQLITE_TRY_VALUE(std::unique_ptr<archive::ObjectStore> objects, archive::ObjectStore::open(location));
  const size_t half = own_cluster.size() / 2;
  return OpenedArchive{std::move(objects),
                       {base::whole_number(own_cluster.substr(0, half), 16).value_or(0),
                        base::whole_number(own_cluster.substr(half), 16).value_or(0)}};
}

Result<OpenedArchive> open_given_archive(const std::string& typed) {
  const Result<std::string> location = codec::archive_location_of(typed);
  if (location && !location->empty()) return open_location(*location);
  return Status(Code::kInvalid,
                "invalid archive: expected a directory, a file of settings, or s3://bucket/prefix");
}

// A guest may have other permissions and other AWS_ variables than its host.
Status check_guest_access(archive::Store& store, const std::string& store_of_host,
                          const Cancel& is_cancelled) {
  if (!store_of_host.empty() && store.description() != store_of_host)
    return {Code::kRefused,
            "its store is " + store_of_host + ", but this process would read " + store.description()};
  const auto ignore = [](const std::string&, uint64_t) { return Status::ok(); };
  return store.list("0/", "", ignore, is_cancelled);  // no object has this prefix
}

Result<OpenedArchive> open_archive_of(const ConnectionNode& node, const Cancel& is_cancelled) {
  const auto answer = node.call(admin::kArchiveLocation(), is_cancelled);
  if (!answer)
    return answer.status().in("cannot ask the node for its archive, which an argument can name instead");
  const std::optional<admin::NodeArchive>& own = *answer;
  if (!own)
    return Status(Code::kRefused,
                  "this node has no archive: it was started without archive=; name an archive in the call");
  Result<OpenedArchive> opened = open_location(own->location, own->cluster_id);
  if (node.local() != nullptr) return opened;
  const Status usable =
      opened ? check_guest_access(opened->objects->store(), own->store.value_or(""), is_cancelled)
             : opened.status();
  if (usable) return opened;
  return Status(Code::kRefused, "cannot read the archive of the node: " + usable.message() +
                                    "; this process is a guest and reads the store itself, so it needs the "
                                    "permissions and the AWS_ variables of the host, or settings of its own");
}

Status try_to_archive(const ConnectionNode& node, const Cancel& is_cancelled) {
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(node.connection->options().timeout_ms);
  const auto is_late = [deadline] { return Clock::now() >= deadline; };
  const auto done = node.call(admin::kArchiveNow(), [&] { return is_late() || is_cancelled(); });
  if (done) return Status::ok();

  const std::string message = "the archive may lack the newest transactions: " +
                              (is_late() ? "timed out archiving them" : done.status().message());
  vfs::report_error(node.connection->handle(), SQLITE_WARNING, message);
  return {Code::kRefused, message};
}

std::string databases_text(const std::vector<std::string>& names) {
  constexpr size_t kMostNames = 10;
  return names.empty() ? "none" : base::name_list(names, kMostNames);
}

// Opens `location`, which is a value of `archive=`, or else the archive of the connection's node. Refuses clients.
//
// With kYes, the connection's node first archives what it has applied, within the connection's timeout. If that fails,
// the call continues, and dqlite_last_error() has the reason.
Result<OpenedArchive> open_archive(sqlite3* handle, const std::optional<std::string>& location,
                                   const Cancel& is_cancelled, ArchiveFirst first = ArchiveFirst::kYes) {
  if (is_client_connection(handle)) return Status(Code::kRefused, "not authorized");
  const Result<ConnectionNode> node = node_of_connection(handle);
  if (!location && !node) return node.status().in("no archive was named");
  Result<OpenedArchive> opened =
      location ? open_given_archive(*location) : open_archive_of(*node, is_cancelled);
  if (opened && node && first == ArchiveFirst::kYes) opened->archived = try_to_archive(*node, is_cancelled);
  return opened;
}

// Returns the name for a relative path. That is its file name only if the archive has no folders, because otherwise
// a mistyped tenant could select another database.
std::string name_for_path(const std::string& path, const std::vector<std::string>& names) {
  const std::string file_name = std::filesystem::path(path).filename();
  if (std::ranges::any_of(names, codec::is_in_subdirectory)) return path;
  return std::ranges::contains(names, file_name) ? file_name : path;
}

// Returns `given`, or else the name of the connection's main database if that is replicated, or else that of the only
// database at the end of `plan`. The last case reads the pieces of the plan, and so does a path that begins with `./`.
Result<std::string> database_to_restore(sqlite3* handle, const std::optional<std::string>& given,
                                        archive::ObjectStore& objects, const archive::RestorePlan& plan,
                                        const Cancel& is_cancelled) {
  if (given && !given->starts_with("./")) return *given;
  if (const vfs::Connection* main = vfs::connection_of(handle, "main"); main != nullptr && !given)
    return main->name();
  // The names in the base are not enough, because later entries create and drop databases. The empty name
  // selects no database, so no file is written.
  const Result<std::unique_ptr<archive::Replay>> replay =
      archive::Replay::begin(objects, plan, {.database = "", .is_cancelled = is_cancelled});
  DQLITE_TRY(replay);
  std::vector<std::string> seen = (*replay)->names();
  DQLITE_TRY((*replay)->advance_to(plan.line.end()));
  std::vector<std::string> names = (*replay)->names();
  seen.insert(seen.end(), names.begin(), names.end());
  if (given) return name_for_path(given->substr(2), seen);
  if (!std::ranges::all_of(names, codec::is_file_store)) std::erase_if(names, codec::is_file_store);
  if (names.size() == 1) return names.front();
  return Status(Code::kRefused, formatted("no database was named, and the archive has {} databases at {}{}",
                                          names.size(), plan.line.text_at(plan.line.end()),
                                          names.empty() ? "; choose another moment"
                                                        : "; name one of " + databases_text(names)));
}

// Returns the error for a database that is not among the `names` that exist at `position`.
Status no_such_database(const std::string& name, const std::string& position,
                        const std::vector<std::string>& names) {
  return {Code::kNotFound,
          formatted("no such database: '{}' does not exist at {}; the databases at that position are: {}",
                    name, position, databases_text(names))};
}

// Returns a value for ReplayOptions::progress.
std::function<void(uint64_t, uint64_t)> progress_reporter(sqlite3* handle) {
  return [handle](uint64_t done, uint64_t total) { report_progress(handle, done, total); };
}

// --- dqlite_restore() and dqlite_archive ---

// Returns nothing for NULL, and an empty text, which no argument accepts, for a number or a blob.
std::optional<std::string> archive_argument(std::span<sqlite3_value*> arguments, size_t number) {
  const int type = number < arguments.size() ? sqlite3_value_type(arguments[number]) : SQLITE_NULL;
  if (type == SQLITE_NULL) return std::nullopt;
  const unsigned char* text = type == SQLITE_TEXT ? sqlite3_value_text(arguments[number]) : nullptr;
  return text == nullptr ? "" : reinterpret_cast<const char*>(text);
}

struct RestoredFile {
  uint64_t size_bytes = 0;
  std::string json;
};

// True unless the connection's node is known to belong to another cluster.
bool may_be_own_cluster(sqlite3* handle, const raft::ClusterId& cluster, const Cancel& is_cancelled) {
  const Result<ConnectionNode> node = node_of_connection(handle);
  if (!node) return true;

  const auto own = node->call(admin::kArchiveLocation(), is_cancelled);
  return !own || !own->has_value() || own->value().cluster_id == cluster.text();
}

// Refuses a restore that would omit transactions which the node could not archive. That concerns 'latest', and any time that the
// archive has no later entry for.
Status check_nothing_omitted(sqlite3* handle, const OpenedArchive& opened, const std::string& at,
                             const archive::RestorePlan& plan, const Cancel& is_cancelled) {
  if (opened.archived || archive::Planner::is_position(at)) return Status::ok();

  const std::string position = plan.line.text_at(plan.line.end());
  const Result<archive::RestorePlan> latest =
      archive::plan_restore(*opened.objects, "latest", is_cancelled, opened.asker());
  if (latest && latest->line.text_at(latest->line.end()) != position) return Status::ok();
  if (!opened.own_cluster.is_set() && !may_be_own_cluster(handle, plan.line.tip().cluster, is_cancelled))
    return Status::ok();

  return {Code::kRefused,
          formatted("nothing was restored: {}; repair the archive, or accept its state at {} with "
                    "dqlite-ctl's --allow-stale or dqlite_restore(path, at, NULL, NULL, 'stale')",
                    opened.archived.message(), position)};
}

// The replay ends with this function, so that `BackupFile::finish` closes the file.
Result<RestoredFile> replay_into_file(archive::ObjectStore& objects, const archive::RestorePlan& plan,
                                      const std::string& name, archive::ReplayOptions options) {
  options.database = name;
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::Replay> begun,
                   archive::Replay::begin(objects, plan, std::move(options)));
  archive::Replay& replay = *begun;
  DQLITE_TRY(replay.finish());
  const std::string position = plan.line.text_at(plan.line.end());
  if (replay.images().empty()) return no_such_database(name, position, replay.names());
  const archive::DatabaseImage& image = *replay.images().front();
  if (image.page_count() == 0)
    return Status(
        Code::kNotFound,
        formatted("nothing to restore: {} is still empty at {}; choose a later moment", name, position));
  const std::string checksum = formatted("{:016x}", image.checksum());
  const std::optional<archive::UtcTime> time = replay.time();
  return RestoredFile{image.size_bytes(), R"({"position":")" + position + R"(","time":)" +
                                              (time ? '"' + archive::time_text(*time) + '"' : "null") +
                                              R"(,"checksum":")" + checksum + R"("})"};
}

Result<SqlRows> rows_of_spans(sqlite3* handle, const std::optional<std::string>& location,
                              const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, location, is_cancelled, ArchiveFirst::kNo));
  DQLITE_TRY_VALUE(const std::vector<archive::Planner::Span> spans,
                   archive::list_spans(*opened.objects, is_cancelled));
  SqlRows rows;
  for (const archive::Planner::Span& span : spans) {
    rows.push_back({span.cluster.text(), archive::time_text(span.first_time),
                    archive::time_text(span.last_time), span.position, static_cast<int64_t>(span.size_bytes),
                    span.drill_time ? archive::time_text(*span.drill_time) : SqlValue(),
                    text_or_null(span.drill_problem)});
  }
  return rows;
}

struct ArchiveTable : ReadOnlyTable {
  static constexpr int kArchiveColumn = 7;

  ArchiveTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const {
    return declare_direct_only(
        "CREATE TABLE dqlite_archive(cluster_id TEXT, first_time TEXT, last_time TEXT, position TEXT, "
        "bytes INTEGER, drill_time TEXT, drill_problem TEXT, archive HIDDEN)");
  }

  static int best_index(sqlite3_index_info* info) { return plan_with_argument(info, kArchiveColumn); }
};

struct ArchiveCursor : RowCursor {
  int filter(int count, sqlite3_value** values) {
    auto& table = *static_cast<ArchiveTable*>(pVtab);
    vfs::pass_on_log_lines();
    InterruptProbe probe(table.handle);
    Result<SqlRows> rows = rows_of_spans(
        table.handle, archive_argument({values, static_cast<size_t>(count)}, 0), probe.cancel());
    if (rows) return start_with(std::move(*rows));
    return probe.is_interrupted() ? table.fail(SQLITE_INTERRUPT, "interrupted")
                                  : table.fail(SQLITE_ERROR, rows.status().message());
  }
};

// --- dqlite_history ---

constexpr const char* kHistoryDeclaration =
    "CREATE TABLE dqlite_history(time TEXT, position TEXT, before TEXT, name TEXT, inserted INTEGER, "
    "updated INTEGER, deleted INTEGER, \"from\" HIDDEN, \"to\" HIDDEN, archive HIDDEN, database HIDDEN)";
constexpr int kHistoryTexts = 4;
constexpr int kHistoryColumns = 7;
constexpr const char* kHistoryUsage =
    "invalid arguments to dqlite_history(): expected a time or a position, and optionally an end, an archive "
    "and a database, as in dqlite_history(datetime('now', '-1 hour'))";

// from, to, archive and database. NULL means the default.
using HistoryArguments = std::array<std::optional<std::string>, 4>;

std::string history_scratch_directory(sqlite3* handle) {
  const Result<ConnectionNode> node = node_of_connection(handle);
  return base::scratch_directory(node.is_ok() ? base::node_directory_in(node->connection->node().directory())
                                              : ".");
}

struct HistoryTable : ReadOnlyTable {
  HistoryTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const { return declare_direct_only(kHistoryDeclaration); }

  // Arguments arrive as conditions on the hidden columns. None may be left out before the last.
  int best_index(sqlite3_index_info* info) {
    std::array<int, std::tuple_size_v<HistoryArguments>> condition_of{};  // by argument, from 1
    for (int i = 0; i < info->nConstraint; i++) {
      const auto& constraint = info->aConstraint[i];
      if (constraint.iColumn < kHistoryColumns || constraint.op != SQLITE_INDEX_CONSTRAINT_EQ) continue;
      if (constraint.usable == 0) return SQLITE_CONSTRAINT;
      condition_of[constraint.iColumn - kHistoryColumns] = i + 1;
    }
    int count = 0;
    for (int argument = 0; argument < std::ssize(condition_of); argument++) {
      if (condition_of[argument] == 0) continue;
      if (count != argument) return fail(SQLITE_ERROR, kHistoryUsage);
      info->aConstraintUsage[condition_of[argument] - 1] = {.argvIndex = ++count, .omit = 1};
    }
    info->estimatedCost = 1e12;  // high, so that SQLite reads this table only once in a join
    return SQLITE_OK;
  }
};

class HistoryCursor : public sqlite3_vtab_cursor {
 public:
  HistoryCursor() : sqlite3_vtab_cursor{} {}

  int filter(int count, sqlite3_value** values) {
    if (is_client_connection(table().handle)) return table().fail(SQLITE_AUTH, "not authorized");
    vfs::pass_on_log_lines();
    HistoryArguments arguments;
    for (int i = 0; i < count; i++) {
      const auto* text = reinterpret_cast<const char*>(sqlite3_value_text(values[i]));
      if (text != nullptr) arguments[i] = text;
    }
    reader_.reset();
    row_.reset();
    row_id_ = 0;
    probe_ = std::make_unique<InterruptProbe>(table().handle);
    const Status status = begin(arguments);
    return status ? next() : fail(status);
  }

  int next() {
    Result<std::optional<archive::HistoryRow>> row = reader_->next();
    if (!row) return fail(row.status());
    row_ = std::move(*row);
    row_id_++;
    if (reader_->has_found_database()) return SQLITE_OK;
    const archive::Replay& replay = reader_->replay();
    return fail(no_such_database(database_, replay.line().text_at(replay.place()), replay.names()));
  }

  [[nodiscard]] bool is_at_end() const { return !row_; }
  [[nodiscard]] sqlite3_int64 row_id() const { return row_id_; }

  int column(sqlite3_context* context, int number) const {
    if (!row_ || number >= kHistoryColumns) return SQLITE_OK;
    if (number >= kHistoryTexts) {
      const archive::RowCounts& counts = row_->change.counts;
      const std::array values = {counts.inserted, counts.updated, counts.deleted};
      sqlite3_result_int64(context, static_cast<sqlite3_int64>(values[number - kHistoryTexts]));
      return SQLITE_OK;
    }
    const auto& [cluster, entry] = row_->position;
    const std::string text = number == 0   ? archive::time_text(row_->time)
                             : number == 1 ? position_text(cluster, entry.index)
                             : number == 2 ? position_text(cluster, entry.index - 1)
                                           : row_->change.name;
    sqlite3_result_text64(context, text.data(), text.size(), SQLITE_TRANSIENT, SQLITE_UTF8);
    return SQLITE_OK;
  }

 private:
  [[nodiscard]] HistoryTable& table() const { return *static_cast<HistoryTable*>(pVtab); }

  int fail(const Status& status) {
    return table().fail(probe_->is_interrupted() ? SQLITE_INTERRUPT : archive_error_code(status),
                        status.message());
  }

  Status begin(const HistoryArguments& arguments) {
    const auto& [from, to, location, database] = arguments;
    if (!from) return {Code::kInvalid, kHistoryUsage};
    DQLITE_TRY(archive::Planner::check_moment(*from));
    if (to) DQLITE_TRY(archive::Planner::check_moment(*to));
    sqlite3* handle = table().handle;
    const Cancel is_cancelled = probe_->cancel();
    DQLITE_TRY_VALUE(OpenedArchive opened, open_archive(handle, location, is_cancelled));
    objects_ = std::move(opened.objects);
    DQLITE_TRY_VALUE(
        const archive::RestorePlan plan,
        archive::plan_history(*objects_, *from, to.value_or("latest"), is_cancelled, opened.asker()));
    DQLITE_TRY_VALUE(database_, database_to_restore(handle, database, *objects_, plan, is_cancelled));
    reader_ = std::make_unique<archive::HistoryReader>(
        archive::ReplayOptions{.database = database_,
                               .scratch_directory = history_scratch_directory(handle),
                               .is_cancelled = is_cancelled,
                               .progress = progress_reporter(handle)});
    return reader_->begin(*objects_, plan);
  }

  std::unique_ptr<InterruptProbe> probe_;
  std::unique_ptr<archive::ObjectStore> objects_;
  std::unique_ptr<archive::HistoryReader> reader_;  // uses the two above
  std::string database_;
  std::optional<archive::HistoryRow> row_;
  sqlite3_int64 row_id_ = 0;
};

}  // namespace

Result<std::string> restore_from_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                         const Cancel& is_cancelled) {
  const std::string path = archive_argument(arguments, 0).value_or("");
  const std::string at = archive_argument(arguments, 1).value_or("");
  const std::optional<std::string> database = archive_argument(arguments, 3);
  if (!is_file_path(path) || at.empty() || (database && database->empty())) {
    return Status(
        Code::kInvalid,
        "invalid arguments to dqlite_restore(): expected the path of a new file, a time or position, and "
        "optionally an archive and a database name, all as text, as in dqlite_restore('/tmp/old.db', 'latest')");
  }
  const std::optional<std::string> staleness = archive_argument(arguments, 4);
  if (staleness && *staleness != "stale") {
    return Status(
        Code::kInvalid,
        "invalid last argument to dqlite_restore(): expected 'stale', which accepts a state that may lack recent transactions");
  }
  DQLITE_TRY(archive::Planner::check_moment(at));
  DQLITE_TRY_VALUE(const std::string target, check_backup_target(path));
  vfs::BackupFile file(vfs::posix_files(), target);
  DQLITE_TRY(file.begin());

  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, archive_argument(arguments, 2), is_cancelled));
  DQLITE_TRY_VALUE(const archive::RestorePlan plan,
                   archive::plan_restore(*opened.objects, at, is_cancelled, opened.asker()));
  if (!staleness) DQLITE_TRY(check_nothing_omitted(handle, opened, at, plan, is_cancelled));
  DQLITE_TRY_VALUE(const std::string name,
                   database_to_restore(handle, database, *opened.objects, plan, is_cancelled));
  const auto progress = [&file, report = progress_reporter(handle)](uint64_t done, uint64_t total) {
    file.data()
        ->begin_write_back();  // so that a Raft log on the same disk does not wait behind the last sync
    report(done, total);
  };
  const Result<RestoredFile> restored =
      replay_into_file(*opened.objects, plan, name,
                       {.open_image = [&file](const std::string&) { return Result(file.data()); },
                        .scratch_directory = std::filesystem::path(target).parent_path(),
                        .is_cancelled = is_cancelled,
                        .progress = progress});
  DQLITE_TRY(restored);
  DQLITE_TRY(file.finish(restored->size_bytes));
  return restored->json;
}

Result<std::string> archive_on_node(sqlite3* handle, const admin::Request<admin::OptionalText>& request,
                                    const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const ConnectionNode node, node_of_connection(handle));
  const Result<admin::OptionalText> position = node.call(request, is_cancelled);
  // SQLITE_FULL would tell the application that its own disk is full.
  if (!position) return Status(Code::kRefused, position.status().message());
  if (!position->has_value())
    return Status(Code::kRefused, "this node has no archive; start it with archive=");
  return position->value();
}

Result<std::string> check_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                  const Cancel& is_cancelled) {
  const std::optional<std::string> location = archive_argument(arguments, 0);
  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, location, is_cancelled, ArchiveFirst::kNo));
  if (!location) DQLITE_TRY(archive_on_node(handle, admin::kArchiveNow(), is_cancelled));
  DQLITE_TRY_VALUE(const archive::RestorePlan plan,
                   archive::plan_restore(*opened.objects, "latest", is_cancelled, opened.asker()));
  DQLITE_TRY(archive::verify_line(*opened.objects, plan.line, is_cancelled, progress_reporter(handle)));
  return plan.line.text_at(plan.line.end());
}

Result<std::string> prune_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                  const Cancel& is_cancelled) {
  const std::optional<std::string> cluster = archive_argument(arguments, 1);
  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, archive_argument(arguments, 0), is_cancelled));
  archive::ObjectStore& objects = *opened.objects;
  const archive::Asker asker = opened.asker();
  DQLITE_TRY_VALUE(const archive::Planner planner, archive::Planner::open(objects, asker, is_cancelled));
  DQLITE_TRY_VALUE(const archive::RestorePlan plan, planner.plan_restore("latest"));
  archive::Retention retention{plan.line.tip(), {}, SIZE_MAX};
  std::vector<archive::ListedObject> expired;
  if (cluster) {
    DQLITE_TRY_VALUE(
        expired, archive::objects_of_closed(planner.lineage(), plan.line.tip(), codec::lower_case(*cluster)));
  } else if (const std::optional<std::chrono::milliseconds> keep = objects.settings().keep) {
    retention.oldest_kept = asker.now - *keep;
    expired = archive::expired_objects(planner.lineage(), retention);
  }
  DQLITE_TRY(archive::verify_line(objects, plan.line, is_cancelled, progress_reporter(handle))
                 .in("nothing was deleted"));
  if (cluster) {
    DQLITE_TRY(
        archive::remove_closed(objects.store(), planner.lineage(), retention.own, expired, is_cancelled));
  } else {
    DQLITE_TRY(archive::remove_expired(objects.store(), planner.lineage(), retention, expired, is_cancelled));
  }

  uint64_t bytes = 0;
  for (const archive::ListedObject& each : expired) bytes += each.object.size_bytes;
  return R"({"objects":)" + std::to_string(expired.size()) + R"(,"bytes":)" + std::to_string(bytes) + "}";
}

int register_archive_table(sqlite3* handle) {
  return ReadOnlyModule<ArchiveTable, ArchiveCursor>::register_as(handle, "dqlite_archive");
}

int register_history_table(sqlite3* handle) {
  return ReadOnlyModule<HistoryTable, HistoryCursor>::register_as(handle, "dqlite_history");
}

}  // namespace dqlite::extension
