#include "extension/node/import/file_survey.h"

#include <set>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/log_queue.h"
#include "vfs/options/open_request.h"
#include "vfs/os/launcher.h"
#include "vfs/os/mount_point.h"

namespace dqlite::extension {
namespace {

// The directory may hold millions of other files. With a longer limit, a member would seem silent to dqlite_health.
constexpr std::chrono::milliseconds kBriefSearchTime{500};
// How long the thread that moves a file waits for a standard error that nobody reads.
constexpr std::chrono::milliseconds kAsidePrintTime{250};

bool is_import_pending(const std::string& directory) {
  return vfs::posix_files().path_info(directory + base::kPendingImportFile).is_ok();
}

// Best effort, because only reports and `dqlite-ctl import` depend on it.
void set_import_pending(const std::string& directory, bool is_pending) {
  if (is_pending == is_import_pending(directory)) return;

  if (is_pending) {
    (void)vfs::posix_files().create_new(directory + base::kPendingImportFile);
  } else {
    (void)vfs::posix_files().remove(directory + base::kPendingImportFile);
  }
}

}  // namespace

vfs::Selection selection_with_pending(const std::string& directory) {
  using Scope = vfs::Selection::Scope;
  vfs::Selection selection = vfs::selection_of(directory);
  if (selection.scope == Scope::kNames && is_import_pending(directory))
    selection.scope = base::includes_subdirectories(directory) ? Scope::kSubdirectories : Scope::kDirectory;
  return selection;
}

FileSurvey::FileSurvey(vfs::DatabaseDirectory& databases, vfs::StrayFiles& strays, bool is_start)
    : databases_(databases),
      directory_(databases.paths().directory),
      mounted_(vfs::mount_points_in(directory_)),
      must_report_(is_start) {
  strays.report_to(
      [](const std::string& message) { base::print_error(message, Clock::now() + kAsidePrintTime); });

  if (!is_start) return;
  for (const std::string& warning : strays.warnings()) vfs::report_warning_to_launcher(warning);
  vfs::prune_plain_notes(directory_);
}

bool FileSurvey::is_recorded(const std::string& name) {
  const vfs::SharedDatabase database = databases_.find_name(name);
  return database != nullptr && database->id() != 0;
}

Status FileSurvey::before_open(const std::string& name) {
  if (name != vfs::kNodeOnly && !is_recorded(name))
    DQLITE_TRY(vfs::check_not_mounted(directory_ + "/" + name));
  if (must_report_.exchange(false)) report_start(name);
  return Status::ok();
}

std::string FileSurvey::mount_warning() {
  for (const std::string& name : mounted_) {
    if (is_recorded(name)) return vfs::mounted_file_warning(directory_ + "/" + name);
  }
  return "";
}

void FileSurvey::report_start(const std::string& opened) {
  const auto report = [](const std::string& message) {
    base::queue_log(message);
    vfs::report_warning_to_launcher(message);
  };
  if (const std::string mounted = mount_warning(); !mounted.empty()) report(mounted);

  // An import names each file that it leaves.
  if (vfs::is_import_ordered(directory_)) return;
  if (const std::optional<Advice> found = search_briefly(opened))
    report(advice_text(*found, context_on_machine("", directory_)));
}

// A lookup of each name would make all databases recent, and so slow down the periodic checks (vfs/replica/catalog.h).
std::vector<vfs::UnreplicatedFile> FileSurvey::search(const vfs::Selection& selection, Deadline deadline,
                                                      std::vector<Status>* failures) {
  std::set<std::string> recorded;
  for (const vfs::SharedDatabase& database : databases_.all()) {
    if (database->id() != 0) recorded.insert(database->name());
  }

  std::vector<vfs::UnreplicatedFile> files = vfs::find_unreplicated_files(
      selection, [&](const std::string& name) { return recorded.contains(name); }, deadline, failures);
  // A database may have been created during the search.
  std::erase_if(files, [this](const vfs::UnreplicatedFile& file) {
    const vfs::SharedDatabase database = databases_.find_name(file.name);
    return database != nullptr && database->committed().mark.page_count != 0;
  });

  const bool is_conclusive = !files.empty() || Clock::now() < deadline;
  if (selection.scope != vfs::Selection::Scope::kNames && is_conclusive)
    set_import_pending(directory_, !files.empty());
  return files;
}

std::optional<Advice> FileSurvey::search_briefly(const std::string& except) {
  const Deadline deadline = Clock::now() + kBriefSearchTime;
  vfs::Selection selection = selection_with_pending(directory_);
  selection.names.erase(except);
  std::vector<vfs::UnreplicatedFile> files = search(selection, deadline);
  std::erase_if(files, [&except](const vfs::UnreplicatedFile& file) { return file.name == except; });
  if (files.empty()) return std::nullopt;

  const std::string bound = Clock::now() < deadline ? "" : "at least ";
  return Advice{.text = bound + vfs::unreplicated_text(files),
                .command = "import",
                .is_local = true,
                .is_warning = false};
}

}  // namespace dqlite::extension
