#include "extension/launcher/files/session.h"

#include <fcntl.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

#include "codec/base/node_files.h"
#include "codec/base/posix_io.h"
#include "codec/base/quoting.h"
#include "codec/fields.h"
#include "extension/archive/utc_time.h"
#include "extension/launcher/installed_files.h"
#include "extension/launcher/messages.h"
#include "extension/sql/claim_function.h"
#include "vfs/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

// Two such texts must fit into what base::read_note returns.
constexpr size_t kMaxStatusTextBytes = 1800;

std::string store_path_of(const FilesTask& task) {
  return task.directory + "/" + codec::file_store_name(task.lock);
}

Status selection_differs(const FilesTask& task, const Head& head, const std::string& alternative) {
  return {Code::kRefused, "this launcher has " + task.selection.text() + ", but the cluster stores " +
                              head.selection + "; use those options" + alternative};
}

}  // namespace

Status load_extension_for_files(const FilesTask& task, const codec::Fence& fence) {
  // The variables describe the program's databases. With DQLITE_DATABASE, the file of AppliedState might be replicated.
  std::vector<std::string> names;
  for (char** each = environ; *each != nullptr; each++) {
    const std::string name(*each, std::string_view(*each).find('='));
    if (vfs::lower_case(std::string(vfs::trimmed(name))).starts_with("dqlite_")) names.push_back(name);
  }
  for (const std::string& name : names) ::unsetenv(name.c_str());

  ::setenv(extension::kClaimVariable, "1", 1);
  if (fence.is_set()) export_fence(task.directory, fence);
  silence_node_warnings();
  return load_system_sqlite(task.extension).status();
}

Result<std::unique_ptr<Session>> Session::open(const FilesTask& task) {
  DQLITE_TRY_VALUE(SqlDatabase database, SqlDatabase::open(store_path_of(task), "vfs=dqlite&may_host=0"));
  DQLITE_TRY_VALUE(AppliedState applied, AppliedState::open(task.state_path(".state")));
  std::unique_ptr<Session> session(new Session(task, std::move(database), std::move(applied)));

  // The program may not have opened its database yet.
  const std::string named = vfs::without_links(task.database);
  const auto list_databases = [own = session.get(), named]() -> Result<std::vector<std::string>> {
    DQLITE_TRY_VALUE(codec::FilesFacts facts, own->facts());
    const size_t directory_size = own->task_.directory.size() + 1;
    if (named.size() > directory_size) facts.databases.push_back(named.substr(directory_size));
    return facts.databases;
  };
  DQLITE_TRY_VALUE(Tree tree, Tree::open(task.selection, task.directory, list_databases));
  for (const Root& root : tree.selection().roots()) {
    if (tree.directory_of(root).reserve()) continue;
    return Status(Code::kRefused, "another launcher replicates " + root.path +
                                      "; give each lock and each node its own directory");
  }

  session->tree_.emplace(std::move(tree));
  return session;
}

Result<codec::FilesFacts> Session::facts() {
  codec::FilesFacts facts;
  bool is_well_formed = false;
  const Status asked =
      database_.run("SELECT dqlite_run_files(?, ?)", {task_.directory, task_.lock},
                    [&](const SqlRow& row) { is_well_formed = read_fields(row.bytes(0), facts); });

  // The node's process may be restarting.
  if (!asked.is_ok()) return Status(Code::kBusy, asked.message());
  if (!is_well_formed)
    return Status(Code::kRefused,
                  "malformed answer from the node: use the same version of dqlite in all its processes");
  return facts;
}

Status Session::await_current() const {
  DQLITE_TRY_VALUE(SqlDatabase current,
                   SqlDatabase::open(store_path_of(task_), "vfs=dqlite&may_host=0&read=linearizable"));
  return current.run("SELECT count(*) FROM sqlite_schema");
}

Result<Head> Session::update_files(Comparison comparison, const std::function<void()>& before_long_work) {
  Mirror mirror(*tree_, store_, applied_, task_.directory + codec::kFilesAsideDirectory);
  const Status updated = mirror.update(comparison, before_long_work);

  const MirrorReport& report = mirror.report();
  if (report.aside_count != 0) {
    print_problem(LOG_WARNING, "warning: moved " + std::to_string(report.aside_count) +
                                   (report.aside_count == 1 ? " file" : " files") + " to " +
                                   report.aside_directory + ": the cluster has not stored that content");
  }
  if (!report.invalid_key.empty() && updated.is_ok()) {
    print_problem(LOG_WARNING, "warning: ignored the stored entry '" + report.invalid_key +
                                   "': it is invalid, so a client has written to " +
                                   codec::file_store_name(task_.lock));
  }

  DQLITE_TRY(updated);
  return report.head;
}

bool Session::is_chosen() const {
  return base::inode_at(task_.state_path(".chosen")) != 0;
}

void Session::forget_choice() const {
  ::unlink(task_.state_path(".chosen").c_str());
}

std::string Session::choose_command() const {
  const std::string lock = task_.lock == codec::kDefaultLockName ? "" : " --single " + task_.lock;
  return "dqlite-ctl files choose" + lock + " --database " + base::shell_word(task_.directory);
}

Status Session::check_selection(const Head& head) const {
  if (head.selection == task_.selection.text()) return Status::ok();
  return selection_differs(task_, head,
                           " or, to store this machine's files instead, run: " + choose_command());
}

// A launcher with other options does not follow the store, so its files may be much older.
Status Session::check_replacement(const Head& head) {
  DQLITE_TRY_VALUE(const Position applied, applied_.position());
  if (applied == head.position) return is_chosen() ? Status::ok() : check_selection(head);

  forget_choice();
  return selection_differs(
      task_, head,
      "; to change them, stop the program on all machines, and begin with the one that ran it last");
}

// --- StatusFile ---

void StatusFile::set_head(const Head& head) {
  status_.count = head.count;
  status_.bytes = head.bytes;
}

void StatusFile::set_behind(bool is_behind) {
  if (is_behind == (status_.behind_since_unix_ms != 0)) return;
  status_.behind_since_unix_ms =
      is_behind ? static_cast<uint64_t>(extension::archive::utc_now().time_since_epoch().count()) : 0;
}

void StatusFile::set_problem(const std::string& problem) {
  status_.problem = problem.substr(0, kMaxStatusTextBytes);
}

void StatusFile::set_notice(const std::string& notice) {
  status_.notice = notice.substr(0, kMaxStatusTextBytes);
}

// The file is overwritten in place, so that this also works on a full disk.
void StatusFile::save() {
  if (status_ == saved_) return;

  Descriptor file(base::open_file(path_, O_WRONLY | O_NOFOLLOW));
  if (!file.is_open()) file = Descriptor(base::create_node_file(path_, O_WRONLY));
  if (file.is_open() && base::write_at(file.get(), 0, write_fields(status_)).error == 0) saved_ = status_;
}

}  // namespace dqlite::launcher::files
