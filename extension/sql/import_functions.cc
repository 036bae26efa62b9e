#include "extension/sql/import_functions.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/text/utf8.h"
#include "codec/options/path_values.h"
#include "extension/node/file_import.h"
#include "extension/node/json_text.h"
#include "extension/server/admin/import_commands.h"
#include "extension/server/process/node_registry.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/start_wait.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

using PrintLine = void (*)(const std::string&);

// A guest asks for the progress while it waits. A host prints its own (extension/node/import/import_progress.h).
Result<ImportReport> order_import(const std::string& directory, SqlRow arguments, PrintLine print,
                                  const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(directory));
  const bool is_guest = node_registry().server_of(*opened.node) == nullptr;
  Deadline asked_at = Clock::now();
  std::string printed;
  const auto while_waiting = [&] {
    if (is_guest && Clock::now() >= asked_at + ImportProgress::kPrintInterval) {
      const Result<SqlRows> rows =
          run_command_on(*opened.node, kImportProgressCommand,
                         {.timeout_ms = opened.timeout_ms, .is_cancelled = is_cancelled});
      const std::string text = rows.is_ok() && !rows->empty() ? text_at(rows->front(), 0) : "";
      if (!text.empty() && std::exchange(printed, text) != text) print(text);
      asked_at = Clock::now();
    }
    return is_cancelled();
  };
  DQLITE_TRY_VALUE(
      const SqlRows rows,
      run_command_on(*opened.node, kImportCommand, {std::move(arguments), opened.timeout_ms, while_waiting}));

  ImportReport report;
  for (const SqlRow& row : rows) {
    if (const auto* count = value_at<int64_t>(row, 0)) report.imported = static_cast<size_t>(*count);
    if (const auto* problem = value_at<std::string>(row, 0)) report.problems.push_back(*problem);
  }
  return report;
}

const char* name_of_scope(vfs::Selection::Scope scope) {
  if (scope == vfs::Selection::Scope::kNames) return "name";
  return scope == vfs::Selection::Scope::kDirectory ? "directory" : "subdirectories";
}

void print_ctl_progress(const std::string& text) {
  const std::string line = base::one_line(text) + "\n";
  [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, line.data(), line.size());
}

// A new machine has no file either, so only other databases beside the missing file suggest a mistyped name.
void warn_of_missing_file(const vfs::Selection& selection) {
  if (selection.names.empty()) return;
  const std::string path = selection.directory + "/" + *selection.names.begin();
  if (::access(path.c_str(), F_OK) == 0) return;

  const std::vector<vfs::UnreplicatedFile> others =
      vfs::find_unreplicated_files({selection.directory, vfs::Selection::Scope::kDirectory});
  if (others.empty()) return;

  vfs::report_warning_to_launcher("nothing to import: " + path + " does not exist, but " +
                                  others.front().name + " does; check --database");
}

Status import_selected_files(const std::string& directory) {
  const vfs::Selection selection = vfs::selection_of(directory);
  std::vector<Status> failures;
  const size_t found = vfs::find_unreplicated_files(selection, {}, Deadline::max(), &failures).size();
  if (found == 0) {
    warn_of_missing_file(selection);
    for (const Status& failure : failures) vfs::report_warning_to_launcher(failure.message());
    return Status::ok();
  }

  const std::string name = selection.names.empty() ? "" : *selection.names.begin();
  DQLITE_TRY_VALUE(const ImportReport report,
                   order_import(directory, {name_of_scope(selection.scope), name, int64_t{1}},
                                vfs::report_progress_to_launcher, {}));
  for (const std::string& problem : report.problems) {
    base::queue_log(problem);
    vfs::report_warning_to_launcher(problem);
  }

  // The start of the node may have adopted files before the command counted them.
  const size_t total = found + failures.size();
  const size_t imported = total - std::min(total, report.problems.size());
  vfs::report_progress_to_launcher("imported " + std::to_string(imported) + " of " + std::to_string(total) +
                                   " databases");
  return Status::ok();
}

}  // namespace

Status import_at_start(const std::string& directory) {
  const base::Path node = vfs::locate_with_environment(codec::resolved_path(directory) / vfs::kNodeOnly);
  const bool was_member = is_stored_member(node.directory);

  Status imported = import_selected_files(node.directory);
  DQLITE_TRY(await_first_readiness(directory, was_member));
  return imported;
}

Result<size_t> import_for_launcher(const std::string& directory, const std::string& name, bool imports) {
  const vfs::Selection selection{.directory = directory, .names = {name}};
  const size_t found = vfs::find_unreplicated_files(selection).size();
  if (found == 0 || !imports) return found;

  DQLITE_TRY_VALUE(const ImportReport report, order_import(directory, {name_of_scope(selection.scope), name},
                                                           vfs::report_progress_to_launcher, {}));
  if (!report.problems.empty()) return Status(Code::kRefused, report.problems.front());
  return report.imported;
}

Result<SqlRows> import_for_ctl(sqlite3* handle, const SqlRow& arguments) {
  InterruptProbe probe(handle);
  DQLITE_TRY_VALUE(const ImportReport report,
                   order_import(text_at(arguments, 0), {text_at(arguments, 1), text_at(arguments, 2)},
                                print_ctl_progress, [&probe] { return probe.is_interrupted(); }));

  std::string problems;
  for (const std::string& problem : report.problems) {
    if (!problems.empty()) problems += ", ";
    append_json_text(problems, problem);
  }
  return one_value("{\"imported\": " + std::to_string(report.imported) + ", \"problems\": [" + problems +
                   "]}");
}

}  // namespace dqlite::extension
