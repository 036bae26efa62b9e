#include "extension/programs/run/files/session.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/node_calls.h"

namespace dqlite::launcher::files {
namespace {

constexpr size_t kMaxLoggedPaths = 20;
constexpr std::chrono::minutes kForcedChoiceLifetime{15};

// A failed update is retried every second, and meets the same conditions again.
void warn_unless_repeated(const std::string& message) {
  static std::map<std::string, Deadline> printed_at;
  const Deadline now = Clock::now();
  std::erase_if(printed_at, [now](const auto& each) { return now > each.second + std::chrono::seconds(5); });
  if (printed_at.insert_or_assign(message, now).second) print_warning(message);
}

// Removes the reserved names from `facts`, and returns them.
std::vector<std::string> take_reserved_names(codec::FilesFacts& facts) {
  const auto end = std::ranges::find(facts.databases, codec::FilesFacts::kEndOfReserved);
  if (end == facts.databases.end()) return {};

  std::vector<std::string> names(facts.databases.begin(), end);
  facts.databases.erase(facts.databases.begin(), end + 1);
  return names;
}

std::string store_path_of(const FilesTask& task) {
  return task.directory + "/" + codec::file_store_name(task.lock);
}

Status selection_differs(const std::string& own, const std::string& stored, const std::string& alternative) {
  return {Code::kRefused, formatted("this launcher has {}, but the cluster stores {}; use those options{}",
                                    own, stored, alternative)};
}

}  // namespace

std::string FilesTask::database_directory() const {
  const std::string path = codec::without_links(database);
  return path.starts_with(directory + "/") || path == directory ? directory
                                                                : base::split_path(path).directory;
}

Status load_extension_for_files(const FilesTask& task, const codec::Fence& fence) {
  clear_settings_for_helper();
  if (fence.is_set()) export_fence(task.directory, fence);
  return load_system_sqlite(task.extension);
}

Result<std::unique_ptr<Session>> Session::open(const FilesTask& task) {
  DQLITE_TRY_VALUE(SqlDatabase database, SqlDatabase::open(store_path_of(task), "vfs=dqlite&may_host=0"));
  DQLITE_TRY_VALUE(AppliedState applied, AppliedState::open(task.state_path(base::kAppliedStateEnding)));
  std::unique_ptr<Session> session(new Session(task, std::move(database), std::move(applied)));

  const std::string named = codec::without_links(task.database);
  session->named_database_ = named.substr(std::min(named.size(), task.database_directory().size() + 1));
  DQLITE_TRY(session->claim_program_database());

  const auto list_databases = [own = session.get()] { return own->list_databases(); };
  DQLITE_TRY_VALUE(Tree tree, Tree::open(task.selection, task.directory, list_databases));
  for (const Root& root : tree.selection().roots()) {
    if (tree.directory_of(root).reserve()) continue;
    return Status(Code::kRefused, "another launcher replicates " + root.path +
                                      "; give each lock and each node its own directory");
  }

  session->tree_.emplace(std::move(tree));
  DQLITE_TRY(session->refresh_details());
  DQLITE_TRY(session->classify_reserved_names());
  session->describe_tree();
  return session;
}

Result<std::vector<std::string>> Session::list_databases() {
  DQLITE_TRY_VALUE(codec::FilesFacts known, facts());
  for (const std::string& name : take_reserved_names(known)) {
    // The node renames a file while it imports it.
    const bool is_file = !named_database_.empty() || stored_reserved_names_.contains(name);
    known.databases.push_back(is_file ? name + base::kCandidateSuffix : name);
  }

  if (task_.paging == Paging::kRequired && std::ranges::contains(known.databases, named_database_))
    return refuse_replicated_database();

  // The program may not have opened its database yet.
  if (!named_database_.empty() && !has_program_database_) known.databases.push_back(named_database_);
  return known.databases;
}

// A node reserves the name of each SQLite file in its directory. If --database names one file, the program uses the others as plain files,
// so they must be stored. A file that is stored already stays a file until it is imported. All files must be compared after this call.
Status Session::classify_reserved_names() {
  stored_reserved_names_.clear();
  if (!named_database_.empty()) return tree_->refresh_databases();

  DQLITE_TRY_VALUE(codec::FilesFacts known, facts());
  DQLITE_TRY_VALUE(const std::optional<Head> head, store_.head());
  for (const std::string& name : take_reserved_names(known)) {
    const std::optional<std::string> key = tree_->key_of(task_.directory + "/" + name);
    if (!key || !task_.selection.contains(*key)) continue;

    DQLITE_TRY_VALUE(const std::optional<Entry> stored, head ? store_.find(*key) : std::optional<Entry>());
    DQLITE_TRY_VALUE(const std::optional<AppliedVersion> applied, applied_.find(*key));
    if (stored || applied) stored_reserved_names_.insert(name);
  }
  return tree_->refresh_databases();
}

Result<codec::FilesFacts> Session::facts() {
  DQLITE_TRY_VALUE(codec::FilesFacts facts, ask_node(library::kFilesFacts));

  // A database that is stored page by page does not decide which machine founds the cluster.
  if (has_program_database_ && facts.home_epoch == 0) facts.home_member = 0;
  return facts;
}

Status Session::refresh_details() {
  DQLITE_TRY_VALUE(codec::FilesDetails details, ask_node(library::kFilesDetails));
  if (has_program_database_) details.has_brought_data = base::has_sqlite_header(task_.database);
  details_ = std::move(details);
  tree_->set_secrets(details_.key_paths);
  return Status::ok();
}

// Returns no member after a failure, so that all are still awaited.
std::vector<uint64_t> Session::plain_members() {
  const Result<admin::PlainMembers> members = ask_node(library::kFilesPlain);
  return members.is_ok() ? members->ids : std::vector<uint64_t>();
}

Status Session::await_current() const {
  DQLITE_TRY_VALUE(SqlDatabase current,
                   SqlDatabase::open(store_path_of(task_), "vfs=dqlite&may_host=0&read=linearizable"));
  return current.run("SELECT count(*) FROM sqlite_schema");
}

std::string Session::paths_text(const std::vector<std::string>& keys) const {
  return base::name_list(keys, kMaxLoggedPaths, std::bind_front(&Tree::path_of, &*tree_));
}

void Session::announce(const Plan& plan) const {
  if (!plan.edited.empty())
    print_problem(LOG_INFO, "storing the files that were added, changed or deleted since the last run: " +
                                paths_text(plan.edited));
  if (!plan.emptied_directory.empty())
    warn_unless_repeated("no change since the last run counts: most files of " +
                         tree_->path_of(plan.emptied_directory) + " were deleted, which needs an order" +
                         repeat_remedy({}));
  if (!plan.undone.empty())
    warn_unless_repeated(
        "restoring " + paths_text(plan.undone) +
        ": deleted or changed on this machine by an edit or a crash, which the cluster has not stored" +
        repeat_remedy(plan.undone));
  if (!plan.invalid_key.empty())
    warn_unless_repeated("ignored the stored entry '" + plan.invalid_key +
                         "': it is invalid, so a client has written to " +
                         codec::file_store_name(task_.lock));
}

Result<Plan> Session::update_files(Comparison comparison, const std::set<std::string>& shared_prefixes,
                                   const std::function<void()>& before_long_work,
                                   const Tree::VisitDirectory& watch_directory) {
  if (comparison == Comparison::kAll) DQLITE_TRY(classify_reserved_names());
  DQLITE_TRY(list_paged_databases());

  const PlanSettings settings{.lineage = details_.lineage,
                              .named_database = [this] { return named_database(); },
                              .shared_prefixes = shared_prefixes,
                              .command_options = command_options(),
                              .program_end = read_program_end(task_.state_path(kNotKilledEnding)),
                              .chosen = chosen_,
                              .watch_directory = watch_directory};
  Mirror mirror(
      *tree_, store_, applied_,
      {task_.directory + base::kFilesAsideDirectory, task_.deleted_files().path(), settings, chunk_lists_});
  bool has_refused_deletions = false;
  Result<Plan> done = mirror.update(comparison, [&](const Plan& plan) {
    has_refused_deletions = !plan.emptied_directory.empty();
    announce(plan);
    if (before_long_work && is_long_work(plan)) before_long_work();
  });

  if (comparison != Comparison::kChanges) describe_tree();

  const MirrorReport& report = mirror.report();
  if (const size_t count = report.moved_aside.size(); count != 0) {
    // This command would publish the new files without the deletions, and so mix two versions.
    const std::string remedy = has_refused_deletions ? ""
                                                     : "; to use them on all machines, run: " +
                                                           choose_command({report.aside_directory});
    print_warning(formatted("moved {}{} to {}: the cluster has not stored this machine's version of {}{}",
                            count, count == 1 ? " file" : " files", report.aside_directory,
                            paths_text(report.moved_aside), remedy));
  }
  if (!report.why_not_kept.empty())
    warn_unless_repeated("deleted files are not kept: " + report.why_not_kept);
  return done;
}

Result<bool> Session::is_last_holder(const Head& head) {
  DQLITE_TRY_VALUE(const uint64_t tenure, RunRecord(applied_).tenure());
  return tenure != 0 && tenure == head.run.tenure;
}

Result<bool> Session::has_marked_paths(const Head& head) {
  DQLITE_TRY_VALUE(const bool was_holder, is_last_holder(head));
  DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(store_));
  return was_holder && std::ranges::all_of(stored.marks, [](const auto& each) {
           FileInfo info{};
           return ::lstat(each.second.path.c_str(), &info) == 0;
         });
}

Result<bool> Session::has_ended(const RunId& run) {
  DQLITE_TRY_VALUE(
      const int64_t has_lock,
      database_.number("SELECT 1 FROM dqlite_single WHERE holder IS NOT NULL AND epoch = ?", {run.epoch}));
  return has_lock == 0;
}

Status Session::accept_losses(bool is_holder) {
  for (const std::string& path : task_.accepted_losses) {
    const std::optional<std::string> key = task_.selection.key_of_typed_path(path);
    DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(store_));
    const auto is_covered = [&key](const auto& mark) { return is_at_or_below(mark.first, *key); };
    if (key && (is_holder || std::ranges::any_of(stored.marks, is_covered)))
      DQLITE_TRY(accept_loss(store_, *key));
  }
  return Status::ok();
}

bool Session::is_forced(const Head& head) const {
  const std::string path = task_.state_path(kForcedEnding);
  FileInfo info{};
  return ::lstat(path.c_str(), &info) == 0 && base::read_note(path) == forced_choice_text(head) &&
         std::chrono::nanoseconds(file_clock_ns() - mtime_ns_of(info)) < kForcedChoiceLifetime;
}

bool Session::is_chosen() const {
  return base::inode_at(task_.state_path(base::kChosenEnding)) != 0;
}

void Session::forget_choice() const {
  base::remove_file(task_.state_path(base::kChosenEnding));
  if (task_.paging == Paging::kRequired) base::remove_file(task_.state_path(base::kConvertingEnding));
}

std::string Session::command_options() const {
  const std::string lock = task_.lock == codec::kDefaultLockName ? "" : " --single " + task_.lock;
  return lock + " --database " + base::shell_word(task_.directory);
}

Status Session::check_selection(const Head& head) {
  DQLITE_TRY_VALUE(const std::string stored, stored_selection(head));
  if (stored == selection_text() || (has_program_database_ && stored == paged_selection_text()))
    return Status::ok();
  return selection_differs(selection_text(), stored,
                           " or, to store this machine's files instead, run: " + choose_command());
}

// A launcher with other options does not follow the store, so its files may be much older. The last holder has the stored files even if
// it has not learned the outcome of its last publication.
Status Session::check_replacement(const Head& head) {
  DQLITE_TRY_VALUE(const Position applied, applied_.position());
  DQLITE_TRY_VALUE(const Store::Ancestry ancestry, store_.ancestry_of(applied, head));
  DQLITE_TRY_VALUE(const bool was_holder, is_last_holder(head));
  DQLITE_TRY_VALUE(const StoredMarks stored_marks, read_marks(store_));
  DQLITE_TRY_VALUE(const bool is_marked, has_marked_paths(head));
  if (!stored_marks.empty() && !is_marked && !is_forced(head)) {
    forget_choice();
    return {Code::kRefused, stale_copy_text(stored_marks, command_options())};
  }

  if (applied == head.position ||
      (was_holder && (ancestry != Store::Ancestry::kUnrelated || !stored_marks.empty()))) {
    // --paged stores the database that the marked machine has written as a plain file.
    const bool lifts_mark = stored_marks.marks.contains(program_database_key()) &&
                            head.selection == task_.selection.text() &&
                            base::has_sqlite_header(task_.database);
    return is_chosen() || is_forced(head) || lifts_mark ? Status::ok() : check_selection(head);
  }

  forget_choice();
  DQLITE_TRY_VALUE(const std::string stored, stored_selection(head));
  return selection_differs(
      selection_text(), stored,
      "; to change them, stop the program on all machines, and begin with the one that ran it last");
}

}  // namespace dqlite::launcher::files
