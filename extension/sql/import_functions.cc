#include "extension/sql/import_functions.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/text/utf8.h"
#include "codec/options/path_values.h"
#include "extension/node/import/import_progress.h"
#include "extension/server/process/node_registry.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/start_wait.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

using PrintLine = void (*)(const std::string&);

// A guest asks for the progress while it waits. A host prints its own (extension/node/import/import_progress.h).
Result<admin::Imported> order_import(const std::string& directory,
                                     const admin::Request<admin::Imported>& request, PrintLine print,
                                     const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(directory));
  const bool is_guest = node_registry().server_of(*opened.node) == nullptr;
  Deadline asked_at = Clock::now();
  std::string printed;
  const auto while_waiting = [&] {
    if (is_guest && Clock::now() >= asked_at + ImportProgress::kPrintInterval) {
      const auto text = call_node(*opened.node, admin::kImportProgress(), {opened.timeout_ms, is_cancelled});
      if (text.is_ok() && !text->empty() && std::exchange(printed, *text) != *text) print(*text);
      asked_at = Clock::now();
    }
    return is_cancelled();
  };
  return call_node(*opened.node, request, {opened.timeout_ms, while_waiting});
}

admin::ImportScope import_scope_of(vfs::Selection::Scope scope) {
  if (scope == vfs::Selection::Scope::kNames) return admin::ImportScope::kName;
  if (scope == vfs::Selection::Scope::kDirectory) return admin::ImportScope::kDirectory;
  return admin::ImportScope::kSubdirectories;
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

  vfs::report_warning_to_launcher(formatted(
      "nothing to import: {} does not exist, but {} does; check --database", path, others.front().name));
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
  DQLITE_TRY_VALUE(const admin::Imported report,
                   order_import(directory, admin::kImport(import_scope_of(selection.scope), name, true),
                                vfs::report_progress_to_launcher, {}));
  for (const std::string& problem : report.problems) {
    base::queue_log(problem);
    vfs::report_warning_to_launcher(problem);
  }

  // The start of the node may have adopted files before the command counted them.
  const size_t total = found + failures.size();
  const size_t imported = total - std::min(total, report.problems.size());
  vfs::report_progress_to_launcher(formatted("imported {} of {} databases", imported, total));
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

Result<size_t> import_for_launcher(sqlite3*, const std::string& directory, const std::string& name,
                                   bool imports) {
  const vfs::Selection selection{.directory = directory, .names = {name}};
  const size_t found = vfs::find_unreplicated_files(selection).size();
  if (found == 0 || !imports) return found;

  DQLITE_TRY_VALUE(const admin::Imported report,
                   order_import(directory, admin::kImport(admin::ImportScope::kName, name, false),
                                vfs::report_progress_to_launcher, {}));
  if (!report.problems.empty()) return Status(Code::kRefused, report.problems.front());
  return report.count;
}

Result<admin::Imported> import_for_ctl(const std::string& directory, admin::ImportScope scope,
                                       const std::string& file, const Cancel& is_cancelled) {
  return order_import(directory, admin::kImport(scope, file, false), print_ctl_progress, is_cancelled);
}

}  // namespace dqlite::extension
