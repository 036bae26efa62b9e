#include "extension/sql/history_table.h"

#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <initializer_list>

#include "extension/archive/history/history_reader.h"
#include "extension/gateway/client_rights.h"
#include "extension/sql/archive_access.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/read_only_table.h"

namespace dqlite::extension {
namespace {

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

// Chooses as SQLite does for its temporary files.
std::string temporary_directory() {
  for (const char* path : std::initializer_list<const char*>{
           std::getenv("SQLITE_TMPDIR"), std::getenv("TMPDIR"), "/var/tmp", "/usr/tmp", "/tmp"}) {
    struct stat info {};
    if (path != nullptr && ::stat(path, &info) == 0 && S_ISDIR(info.st_mode) &&
        ::access(path, W_OK | X_OK) == 0)
      return path;
  }
  return ".";
}

struct HistoryTable : ReadOnlyTable {
  HistoryTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const {
    if (int rc = sqlite3_declare_vtab(handle, kHistoryDeclaration); rc != SQLITE_OK) return rc;
    return sqlite3_vtab_config(handle, SQLITE_VTAB_DIRECTONLY);
  }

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
    return fail(no_such_database(database_, position_text(cluster_, replay.index()), replay.names()));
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
    const std::string text = number == 0   ? archive::time_text(row_->time)
                             : number == 1 ? position_text(cluster_, row_->index)
                             : number == 2 ? position_text(cluster_, row_->index - 1)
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
    sqlite3* handle = table().handle;
    const archive::IsCancelled is_cancelled = [this] { return probe_->is_interrupted(); };
    DQLITE_TRY_VALUE(OpenedArchive opened, open_archive(handle, location, is_cancelled));
    objects_ = std::move(opened.objects);
    DQLITE_TRY_VALUE(
        const archive::RestorePlan plan,
        archive::plan_history(*objects_, *from, to.value_or("latest"), is_cancelled, opened.own_cluster));
    DQLITE_TRY_VALUE(database_, database_to_restore(handle, database, *objects_, plan, is_cancelled));
    cluster_ = plan.branch.cluster();
    reader_ = std::make_unique<archive::HistoryReader>(
        archive::ReplayOptions{.database = database_,
                               .scratch_directory = temporary_directory(),
                               .is_cancelled = is_cancelled,
                               .progress = progress_reporter(handle)});
    return reader_->begin(*objects_, plan);
  }

  std::unique_ptr<InterruptProbe> probe_;
  std::unique_ptr<archive::ObjectStore> objects_;
  std::unique_ptr<archive::HistoryReader> reader_;  // uses the two above
  raft::ClusterId cluster_{};
  std::string database_;
  std::optional<archive::HistoryRow> row_;
  sqlite3_int64 row_id_ = 0;
};

}  // namespace

int register_history_table(sqlite3* handle) {
  static const sqlite3_module module = ReadOnlyModule<HistoryTable, HistoryCursor>::make();
  return sqlite3_create_module_v2(handle, "dqlite_history", &module, nullptr, nullptr);
}

}  // namespace dqlite::extension
