#include "extension/sql/archive_functions.h"

#include <array>
#include <cinttypes>
#include <cstdio>
#include <filesystem>

#include "extension/admin/node_commands.h"
#include "extension/archive/replay.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/read_only_table.h"
#include "extension/sql/tables.h"
#include "vfs/file/backup_file.h"

namespace dqlite::extension {
namespace {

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

// The replay ends with this function, so that `BackupFile::finish` closes the file.
Result<RestoredFile> replay_into_file(archive::ObjectStore& objects, const archive::RestorePlan& plan,
                                      const std::string& name, archive::ReplayOptions options) {
  options.database = name;
  DQLITE_TRY_VALUE(const std::unique_ptr<archive::Replay> begun,
                   archive::Replay::begin(objects, plan, std::move(options)));
  archive::Replay& replay = *begun;
  DQLITE_TRY(replay.finish());
  const std::string position = position_text(plan.branch.cluster(), plan.end);
  if (replay.images().empty()) return no_such_database(name, position, replay.names());
  const archive::DatabaseImage& image = *replay.images().front();
  if (image.page_count() == 0)
    return Status(Code::kNotFound, "nothing to restore: " + name + " is still empty at " + position +
                                       "; choose a later moment");
  std::array<char, 17> checksum{};
  std::snprintf(checksum.data(), checksum.size(), "%016" PRIx64, image.checksum());
  const std::optional<archive::UtcTime> time = replay.time();
  return RestoredFile{image.size_bytes(), R"({"position":")" + position + R"(","time":)" +
                                              (time ? '"' + archive::time_text(*time) + '"' : "null") +
                                              R"(,"checksum":")" + checksum.data() + R"("})"};
}

Result<SqlRows> rows_of_spans(sqlite3* handle, const std::optional<std::string>& location,
                              const archive::IsCancelled& is_cancelled) {
  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, location, is_cancelled, ArchiveFirst::kNo));
  DQLITE_TRY_VALUE(const std::vector<archive::Span> spans,
                   archive::list_spans(*opened.objects, is_cancelled));
  SqlRows rows;
  for (const archive::Span& span : spans) {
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
    const int rc = sqlite3_declare_vtab(
        handle,
        "CREATE TABLE dqlite_archive(cluster_id TEXT, first_time TEXT, last_time TEXT, position TEXT, "
        "bytes INTEGER, drill_time TEXT, drill_problem TEXT, archive HIDDEN)");
    return rc == SQLITE_OK ? sqlite3_vtab_config(handle, SQLITE_VTAB_DIRECTONLY) : rc;
  }

  static int best_index(sqlite3_index_info* info) { return plan_with_argument(info, kArchiveColumn); }
};

struct ArchiveCursor : RowCursor {
  int filter(int count, sqlite3_value** values) {
    auto& table = *static_cast<ArchiveTable*>(pVtab);
    vfs::pass_on_log_lines();
    InterruptProbe probe(table.handle);
    Result<SqlRows> rows =
        rows_of_spans(table.handle, archive_argument({values, static_cast<size_t>(count)}, 0),
                      [&probe] { return probe.is_interrupted(); });
    if (rows) return start_with(std::move(*rows));
    return probe.is_interrupted() ? table.fail(SQLITE_INTERRUPT, "interrupted")
                                  : table.fail(SQLITE_ERROR, rows.status().message());
  }
};

}  // namespace

Result<std::string> restore_from_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                         const archive::IsCancelled& is_cancelled) {
  const std::string path = archive_argument(arguments, 0).value_or("");
  const std::string at = archive_argument(arguments, 1).value_or("");
  const std::optional<std::string> database = archive_argument(arguments, 3);
  if (!is_file_path(path) || at.empty() || (database && database->empty())) {
    return Status(
        Code::kInvalid,
        "invalid arguments to dqlite_restore(): expected the path of a new file, a time or position, and "
        "optionally an archive and a database name, all as text, as in dqlite_restore('/tmp/old.db', 'latest')");
  }
  DQLITE_TRY_VALUE(const std::string target, check_backup_target(path));
  vfs::BackupFile file(vfs::posix_files(), target);
  DQLITE_TRY(file.begin());

  DQLITE_TRY_VALUE(const OpenedArchive opened,
                   open_archive(handle, archive_argument(arguments, 2), is_cancelled));
  DQLITE_TRY_VALUE(const archive::RestorePlan plan,
                   archive::plan_restore(*opened.objects, at, is_cancelled, opened.own_cluster));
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

Result<std::string> archive_on_node(sqlite3* handle, std::span<sqlite3_value*>,
                                    const archive::IsCancelled& is_cancelled) {
  DQLITE_TRY_VALUE(const ConnectionNode node, node_of_connection(handle));
  const Result<SqlRows> rows = node.run(kArchiveNowCommand, {.is_cancelled = is_cancelled});
  // SQLITE_FULL would tell the application that its own disk is full.
  if (!rows) return Status(Code::kRefused, rows.status().message());
  if (rows->empty()) return Status(Code::kRefused, "this node has no archive; start it with archive=");
  return text_at(rows->front(), 0);
}

int register_archive_table(sqlite3* handle) {
  static const sqlite3_module module = ReadOnlyModule<ArchiveTable, ArchiveCursor>::make();
  return sqlite3_create_module_v2(handle, "dqlite_archive", &module, nullptr, nullptr);
}

}  // namespace dqlite::extension
