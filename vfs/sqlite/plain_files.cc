#include "vfs/sqlite/plain_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <climits>
#include <exception>
#include <filesystem>
#include <set>
#include <string_view>

#include "codec/base/fork.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/threads/mutex.h"
#include "codec/options/path_values.h"
#include "vfs/options/environment.h"
#include "vfs/os/launcher.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/replica/database_directory.h"
#include "vfs/sqlite/diverging_files.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::vfs {
namespace {

constexpr const char* kPlainWriteNote = "/plain-write";
// A program with a file for each customer would fill the event log otherwise.
constexpr size_t kMostReportedFiles = 8;

std::atomic<bool> has_opened_named{false};

// True if any SQLite of this process has found the replicated database, so that its path is not a mistake.
bool is_named_in_use() {
  return has_opened_named || is_replication_claimed_elsewhere();
}

struct ReportedFiles {
  Mutex mutex;
  std::set<std::string> paths DQLITE_GUARDED_BY(mutex);
};

std::string node_directory_for(const std::filesystem::path& database) {
  return base::node_directory_in(base::locate_database(database).directory);
}

// True if `file` is beside the named file, or below the named directory.
bool is_near(const std::filesystem::path& file, const std::filesystem::path& named) {
  return named.has_filename() ? file.parent_path() == named.parent_path()
                              : file.native().starts_with(named.native());
}

// Says what `named` stands for, to explain why `file` is not replicated.
std::string scope_of(const std::filesystem::path& named, const std::string& file) {
  if (named.has_filename() || !is_near(file, named)) return named;
  const std::string nearest = base::split_at_nearest(file, base::has_node).directory;
  if (nearest.size() > named.native().size())
    return named.string() + ", but " + nearest + " has a node of its own";
  return "only the files directly in " + named.string() + "; add --subdirectories or DQLITE_SUBDIRECTORIES=1";
}

bool is_first_report(const std::string& path) {
  static constinit base::ProcessLocal<ReportedFiles> instance;
  ReportedFiles& reported = instance.get();
  const MutexLock lock(reported.mutex);
  return reported.paths.size() < kMostReportedFiles && reported.paths.insert(path).second;
}

// The first note stays. Without a node there is nobody to warn.
void leave_note(const std::string& node_directory, const std::string& message) {
  const int note = base::create_file(node_directory + kPlainWriteNote, O_WRONLY, S_IRUSR | S_IWUSR);
  if (note < 0) return;
  [[maybe_unused]] const ssize_t written = ::write(note, message.data(), message.size());
  base::close_file(note);
}

}  // namespace

void note_replicated_open(const char* path) {
  if (has_opened_named || !environment_names(path) || has_opened_named.exchange(true)) return;
  base::remove_file(node_directory_for(path) + kPlainWriteNote);
}

Status check_plain_open(const char* path, bool is_writable) {
  Status directory = codec::check_directory_of(named_database());
  if (directory) return directory;
  const bool has_node = base::inode_at(node_directory_for(path)) != 0;
  // A program may remove the directory when it is done with the database, as tests do.
  if (!has_node && (!is_writable || is_named_in_use())) return Status::ok();
  const std::string refusal =
      std::string(path) + " would not be replicated, because DQLITE_DATABASE is " + named_database().string();
  if (!has_node) return directory.in(refusal);
  return {Code::kRefused,
          refusal +
              ", whose directory does not exist in this process; correct the variable, or change the root "
              "directory before the library is loaded"};
}

Status check_other_vfs(const char* path, const char* vfs_name) {
  const char* asked = sqlite3_uri_parameter(path, "vfs");
  const bool wants_plain = asked != nullptr && std::string_view(asked) == "unix";
  if (!environment_names(path)) {
    // A URI with subdirectories=1, or an import of the directory, selects the file, too.
    if (wants_plain && base::has_node(base::locate_database(path).directory)) note_plain_file(path);
    if (wants_plain) allow_plain_changes(path);
    return Status::ok();
  }

  if (wants_plain && !named_database().has_filename()) {
    note_plain_file(path);
    return Status::ok();
  }
  if (asked != nullptr) vfs_name = asked;  // the launcher's VFS may have stood in for it
  return {Code::kRefused, std::string(path) +
                              " would not be replicated, because the program opens it through the VFS '" +
                              vfs_name + "'; use the default VFS or vfs=dqlite"};
}

int refuse_plain_change(const std::string& path, int code) {
  const std::string message = "cannot change " + path + ": " + divergence_advice(path);
  report_warning_to_launcher(message);
  if (!is_named_in_use()) leave_note(node_directory_for(path), message);
  report_error(nullptr, code, message);
  return code;
}

void report_plain_write(const std::string& file) noexcept {
  try {
    const std::filesystem::path named = named_database();
    if ((is_named_in_use() && !is_near(file, named)) || is_loss_accepted(file) || !is_first_report(file))
      return;
    const std::string message =
        file + " is being written but is not replicated: DQLITE_DATABASE or --database names " +
        scope_of(named, file);
    base::queue_log(message);
    pass_on_log_lines();
    report_warning_to_launcher(message);
    if (!is_named_in_use()) leave_note(node_directory_for(named), message);
  } catch (const std::exception&) {
    // Memory has run out. The write itself may still succeed.
  }
}

std::string plain_write_warning(DatabaseDirectory& databases) {
  std::string message = base::read_note(databases.paths().node_directory + kPlainWriteNote);
  if (message.empty()) return "";

  // The write that founds a cluster may leave a database of one page.
  for (const SharedDatabase& database : databases.all()) {
    if (database->committed().mark.page_count > 1) return "";
  }
  return message;
}

}  // namespace dqlite::vfs
