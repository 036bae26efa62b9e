#include "extension/programs/ctl/commands/chosen_paths.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <iostream>
#include <thread>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/random.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"
#include "extension/node/advice/files_status.h"
#include "extension/programs/ctl/commands/files_orders.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/files/store/marks.h"
#include "extension/programs/files/waiter/choice.h"

namespace dqlite::ctl {
namespace {

namespace files = launcher::files;

constexpr int kOrderWaitMs = 60000;
constexpr std::chrono::milliseconds kOrderPollInterval{50};
// A program without a port or a health check counts as started if it has not exited for this long.
constexpr std::chrono::seconds kUncheckedStartTime{1};
// A running launcher changes its record and its files while they are read.
constexpr int kMaxReadAttempts = 5;
constexpr size_t kMaxShownChanges = 40;  // of each kind
constexpr size_t kMaxNamedChoices = 5;

std::string files_count_text(size_t count) {
  return std::to_string(count) + (count == 1 ? " change" : " changes");
}

// The last name may be a link that is stored as such, so it is not followed.
std::string with_resolved_parent(const std::string& path) {
  const std::string parent = files::parent_prefix(path);
  return std::filesystem::path(codec::without_links(parent)) / path.substr(parent.size());
}

// --- the launcher's record ---

Status copy_record_file(const std::string& from, const std::string& to) {
  const base::FileContent content = base::read_small_file(from, {.follows_link = false, .may_wait = false});
  errno = content.error;
  if (errno != 0 && errno != ENOENT) return files::failed_to("read", from);

  base::remove_file(to);
  const launcher::Descriptor copy(base::create_file(to, O_WRONLY, S_IRUSR | S_IWUSR));
  if (!copy.is_open()) return files::failed_to("create", to);

  errno = base::write_at(copy.get(), 0, content.bytes).error;
  return errno == 0 ? Status::ok() : files::failed_to("write", to);
}

uint64_t signature_at(const std::string& path) {
  files::FileInfo info{};
  return ::lstat(path.c_str(), &info) == 0 ? files::signature_of(info) : 0;
}

// A running launcher locks its record. The two files of the copy belong together unless a checkpoint has written the first meanwhile.
Result<files::AppliedState> copy_record(const std::string& path, SpoolFile& spool) {
  DQLITE_TRY(spool.prepare());
  for (int attempt = 0; attempt < kMaxReadAttempts; attempt++) {
    const uint64_t before = signature_at(path);
    DQLITE_TRY(copy_record_file(path, spool.path()));
    DQLITE_TRY(copy_record_file(path + "-wal", spool.path() + "-wal"));
    if (signature_at(path) != before) continue;

    DQLITE_TRY_VALUE(files::AppliedState copy, files::AppliedState::open(spool.path()));
    copy.set_shown_path(path);
    return copy;
  }
  return Status(Code::kBusy, "cannot read " + path + ": it keeps changing; repeat the command");
}

// --- the command ---

class PathChooser {
 public:
  PathChooser(const Invocation& invocation, const std::string& lock)
      : invocation_(invocation),
        lock_(lock),
        directory_(invocation.target.location().directory),
        orders_(directory_, lock),
        settings_{.aside_directory = directory_ + base::kFilesAsideDirectory,
                  .is_forced = invocation.line.flags.contains("force")} {}

  Status run() {
    DQLITE_TRY(open_tree());
    DQLITE_TRY(open_store());
    for (size_t i = 1; i < invocation_.arguments.size(); i++) DQLITE_TRY(add_path(invocation_.arguments[i]));

    // A running launcher restores deleted files at any moment, so only some of them would be found.
    const bool has_launcher = extension::has_files_launcher(directory_, lock_);
    settings_.takes_deletions = !has_launcher;
    is_active_ = has_launcher && reported_lock().value_or(LockReport()).is_self;

    DQLITE_TRY_VALUE(const files::Choice choice, find_stable_choice(has_launcher));
    print_omissions(choice);
    if (choice.changes.empty()) return report_no_change(choice);

    print_changes(choice);
    if (!choice.conflicts.empty() && !settings_.is_forced)
      return {Code::kRefused, "nothing was chosen: " + files::conflict_text(*tree_, choice.conflicts)};

    DQLITE_TRY_VALUE(const files::FilesOrder order, order_for(choice));
    DQLITE_TRY(
        invocation_.confirm("The program will be restarted on this machine, and all machines will get " +
                            files_count_text(choice.changes.size()) +
                            ". This machine keeps the replaced versions for a day. Continue?"));
    return give(order, choice.changes.size());
  }

 private:
  [[nodiscard]] std::string record_path() const {
    return codec::files_state_path(directory_, lock_, base::kAppliedStateEnding);
  }

  Status open_tree() {
    SpoolFile spool;
    DQLITE_TRY_VALUE(files::AppliedState record, copy_record(record_path(), spool));
    DQLITE_TRY_VALUE(const std::optional<files::Tree::Description> description, record.tree_description());
    DQLITE_TRY_VALUE(const files::Position position, record.position());
    if (!description)
      return {Code::kRefused, "no launcher of this version has run with --files for the lock '" + lock_ +
                                  "' on this machine; start or restart it first"};
    if (position == files::Position())
      return {
          Code::kRefused,
          "this machine has never had the stored files; start its launcher first or, if the cluster has no files yet, "
          "run 'dqlite-ctl files choose' without a path"};

    // The program may have created a database since the launcher has described the tree.
    std::vector<std::string> databases = description->databases;
    if (const Result<std::vector<std::string>> names = invocation_.target.database_names(); names.is_ok())
      databases.insert(databases.end(), names->begin(), names->end());

    DQLITE_TRY_VALUE(
        tree_, files::Tree::open(description->selection, directory_, [databases] { return databases; }));
    tree_->set_secrets(description->secret_paths);
    return Status::ok();
  }

  Status open_store() {
    Result<std::optional<files::SqlDatabase>> opened = open_local_store(invocation_.target, lock_);
    if (!opened.is_ok()) {
      std::cerr
          << "note: the node does not answer, so conflicts with the stored files are found only when the launcher starts\n";
      return Status::ok();
    }

    database_ = std::move(*opened);
    if (database_) store_.emplace(*database_);
    DQLITE_TRY_VALUE(const std::optional<files::Head> head,
                     store_ ? store_->head() : std::optional<files::Head>());
    if (!head || !(head->selection + files::kPagedSelection)
                      .starts_with(tree_->selection().text() + files::kPagedSelection))
      return {
          Code::kRefused,
          "cannot choose paths: the cluster stores no files with this machine's --files options; to store all files of "
          "this machine, run 'dqlite-ctl files choose' without a path"};

    DQLITE_TRY_VALUE(const files::StoredMarks marks, files::read_marks(*store_));
    if (marks.empty() || is_marked_machine(directory_, lock_)) return Status::ok();
    return {Code::kRefused, "cannot choose paths here: " + files::stale_copy_text(marks, options())};
  }

  [[nodiscard]] std::string options() const {
    const std::string lock = lock_ == codec::kDefaultLockName ? "" : " --single " + lock_;
    return lock + " --database " + base::shell_word(directory_);
  }

  // A selected directory may be named through a link.
  [[nodiscard]] std::optional<std::string> key_of(const std::string& path) const {
    for (const files::Root& root : tree_->selection().roots()) {
      if (codec::without_links(root.path) == codec::without_links(path))
        return root.prefix.substr(0, root.prefix.size() - 1);
    }

    const std::optional<std::string> key = tree_->key_of(with_resolved_parent(path));
    return key ? key : tree_->selection().key_of_typed_path(path);
  }

  Status add_path(const std::string& typed) {
    if (typed.empty()) return {Code::kInvalid, "PATH is empty; name a file or a directory"};

    std::string path = codec::normal_path(codec::with_home(typed));
    path.erase(std::max<size_t>(path.find_last_not_of('/') + 1, 1));
    const std::string refusal = "cannot choose " + path + ": ";

    const std::string resolved = with_resolved_parent(path);
    const std::string aside = with_resolved_parent(settings_.aside_directory);
    if (files::is_at_or_below(resolved, aside)) {
      if (signature_at(resolved) == 0)
        return {Code::kNotFound, refusal + "it does not exist, or has been put back already"};

      settings_.aside_paths.push_back(resolved.substr(std::min(resolved.size(), aside.size() + 1)));
      return Status::ok();
    }

    const std::optional<std::string> key = key_of(path);
    if (!key) {
      return {Code::kRefused, formatted("{}it is not in {}, the directories of --files, nor in {}", refusal,
                                        base::join(tree_->selection().roots(), " or ", &files::Root::path),
                                        settings_.aside_directory)};
    }

    const bool is_root = tree_->selection().root_of(*key + "/")->prefix == *key + "/";
    if (const std::string* mount = is_root ? nullptr : tree_->unstored_mount_of(*key))
      return {
          Code::kRefused,
          refusal + "--files does not store " + tree_->path_of(*mount) +
              ", because it is a mounted file or is mounted read-only; change its source for each machine"};
    if (!is_root && !tree_->is_tracked(*key))
      return {Code::kRefused,
              refusal + "--files does not store it, because it is excluded or belongs to the node"};

    DQLITE_TRY_VALUE(const std::optional<files::Entry> stored,
                     store_ ? store_->find(*key) : std::optional<files::Entry>());
    if (!is_root && store_ && !stored && !tree_->find(*key) && aside_version_of(*key).empty())
      return {Code::kNotFound, refusal + "neither this machine nor the cluster has it"};

    settings_.keys.push_back(*key);
    return Status::ok();
  }

  // Returns the path of the newest version that was moved aside, or an empty text.
  [[nodiscard]] std::string aside_version_of(const std::string& key) const {
    const std::string relative = key == "." ? "" : "/" + files::relative_path_of(key);
    std::string newest;
    for (const std::string& name : base::names_in(settings_.aside_directory)) {
      const std::string path = (settings_.aside_directory + "/").append(name).append(relative);
      if (!name.starts_with('.') && signature_at(path) != 0) newest = std::max(newest, path);
    }
    return newest;
  }

  Result<files::Choice> find_choice_once() {
    DQLITE_TRY(check_not_stopped());
    SpoolFile spool;
    DQLITE_TRY_VALUE(files::AppliedState record, copy_record(record_path(), spool));

    // The active machine stores its changes by itself.
    files::ChoiceSettings settings = settings_;
    if (is_active_) settings.keys.clear();
    settings.program_end =
        files::read_program_end(codec::files_state_path(directory_, lock_, files::kNotKilledEnding));
    if (!store_) return files::find_choice(*tree_, nullptr, record, settings);

    files::Choice choice;
    DQLITE_TRY(database_->read([&] {
      DQLITE_TRY_VALUE(choice, files::find_choice(*tree_, &*store_, record, settings));
      return Status::ok();
    }));
    return choice;
  }

  // A file that the launcher has written after the record was copied looks like a change, but not with the next copy.
  Result<files::Choice> find_stable_choice(bool has_launcher) {
    DQLITE_TRY_VALUE(files::Choice choice, find_choice_once());
    if (!has_launcher) return choice;

    for (int attempt = 0; attempt < kMaxReadAttempts; attempt++) {
      DQLITE_TRY_VALUE(const files::Choice next, find_choice_once());
      if (std::exchange(choice, next).files == next.files) return choice;
    }
    return Status(
        Code::kBusy,
        "nothing was chosen: the files keep changing; name fewer paths, or stop the service on this machine first");
  }

  // --- showing ---

  [[nodiscard]] std::string paths_text(const std::vector<std::string>& keys) const {
    return base::name_list(keys, kMaxNamedChoices, std::bind_front(&files::Tree::path_of, &*tree_));
  }

  void print_omissions(const files::Choice& choice) const {
    if (!choice.left_out.empty()) {
      std::cerr << one_line(
                       "warning: left out, because they cannot be stored or are only a part of a database: " +
                       base::name_list(choice.left_out, kMaxNamedChoices))
                << "\n";
    }
    if (choice.ignored_deletions.empty()) return;

    const std::string cause =
        settings_.takes_deletions
            ? "a directory of --files or a mount point without any file is no deletion; leave one file in it"
            : "deletions count only before the launcher starts; stop the service on this machine, delete them "
              "again, and repeat this command";
    std::cerr << one_line("warning: not deleting " + paths_text(choice.ignored_deletions) + ": " + cause)
              << "\n";
  }

  void print_changes(const files::Choice& choice) const {
    using Change = files::Choice::Change;
    constexpr std::pair<Change, const char*> kWords[] = {{Change::kDeleted, "delete "},
                                                         {Change::kReplaced, "replace"},
                                                         {Change::kAdded, "add    "},
                                                         {Change::kAttributes, "mode   "}};
    std::ostream& output = invocation_.wants_json() ? std::cerr : std::cout;
    for (const auto& [kind, word] : kWords) {
      size_t count = 0;
      for (const auto& [key, change] : choice.changes) {
        if (change != kind || ++count > kMaxShownChanges) continue;
        output << word << " " << one_line(tree_->path_of(key)) << "\n";
      }
      if (count > kMaxShownChanges) output << word << " " << count - kMaxShownChanges << " more\n";
    }
    output.flush();

    if (settings_.is_forced && !choice.conflicts.empty())
      std::cerr << one_line("warning: this discards the cluster's own changes of " +
                            paths_text(choice.conflicts))
                << "\n";
  }

  void report(const char* outcome, size_t count, const std::string& sentence) const {
    invocation_.report({{"lock", "outcome", "changes"},
                        {{{Cell::Type::kText, lock_},
                          {Cell::Type::kText, outcome},
                          {Cell::Type::kNumber, std::to_string(count)}}}},
                       sentence);
  }

  Status report_no_change(const files::Choice& choice) const {
    std::string moved;
    for (const std::string& key : settings_.keys) {
      if (const std::string path = aside_version_of(key); !path.empty())
        moved += " " + base::shell_word(path);
    }
    const std::string remedy =
        "; to use the version that was moved aside, run: dqlite-ctl files choose" + moved + options();

    if (is_active_ && !settings_.keys.empty()) {
      report(
          "unchanged", 0,
          "nothing to choose: this machine runs the program, and stores its changes by itself; restart the service if the "
          "program must read them" +
              (moved.empty() ? "" : remedy));
      return Status::ok();
    }

    if (!moved.empty())
      return {Code::kRefused, "nothing was chosen: this machine has no change there now" + remedy};
    if (!choice.ignored_deletions.empty() || !choice.left_out.empty())
      return {Code::kRefused, "nothing was chosen: no other change is left"};

    // A backup may equal this machine's outdated copy, and its restore must not seem to have succeeded.
    if (settings_.is_forced) {
      return {
          Code::kRefused,
          "nothing was chosen: the files equal the stored ones, or this machine's outdated copy; to restore that copy, start "
          "the service here until its files are current, stop it, copy the backup again, and repeat this command"};
    }
    report("unchanged", 0, "nothing to choose: this machine has no change there that the cluster lacks");
    return Status::ok();
  }

  // --- the order ---

  // An earlier order that is still waiting would otherwise be lost without a word.
  [[nodiscard]] Result<files::FilesOrder> order_for(const files::Choice& choice) const {
    files::FilesOrder order;
    DQLITE_TRY_VALUE(order.id, base::random_number());
    order.id |= 1;
    for (const auto& [key, file] : choice.files) order.files.push_back(file);

    const std::optional<files::FilesOrder> earlier = orders_.order();
    if (!earlier || earlier->has_expired(files::file_clock_ns())) return order;

    const files::ChosenFiles& newer = choice.files;
    std::vector<std::string> kept;
    std::vector<std::string> dropped;
    for (const files::ChosenFile& file : earlier->files) {
      const bool is_covered =
          std::ranges::any_of(settings_.keys, std::bind_front(files::is_at_or_below, file.key));
      if (is_covered || newer.contains(files::main_file_of(file.key)) || newer.contains(file.key) ||
          !tree_->is_tracked(file.key))
        continue;

      // Only a command with --force may renew the permission to replace the cluster's changes.
      if (file.is_forced && !settings_.is_forced) {
        dropped.push_back(file.key);
        continue;
      }

      order.files.push_back(file);
      kept.push_back(file.key);
    }
    if (!dropped.empty())
      std::cerr << one_line("warning: this cancels the earlier order with --force for " +
                            paths_text(dropped) + "; to keep that order, add --force")
                << "\n";
    if (!kept.empty())
      std::cerr << one_line("note: an earlier order still counts for " + paths_text(kept)) << "\n";
    return order;
  }

  Status give(files::FilesOrder order, size_t count) {
    order.given_ns = files::file_clock_ns();
    DQLITE_TRY(orders_.give(order));
    if (!extension::has_files_launcher(directory_, lock_)) {
      report(
          "pending", count,
          "chose " + files_count_text(count) +
              ", but nothing is published until the service starts on this machine; start it within 15 minutes");
      return Status::ok();
    }

    const Deadline deadline =
        Clock::now() + std::chrono::milliseconds(invocation_.target.timeout_ms().value_or(kOrderWaitMs));
    std::optional<files::OrderOutcome> outcome;
    while (!(outcome = orders_.outcome_of(order.id))) {
      if (pause(deadline)) continue;
      if (stop_signal() != 0) return withdraw(order);
      return {
          Code::kTimeout,
          "timed out: nothing is published yet, because this machine has not got the lock; 'dqlite-ctl status' has the "
          "cause; the order counts for 15 minutes"};
    }
    if (!outcome->status.is_ok())
      return {Code::kRefused, "the chosen files were not published: " + outcome->status.message()};

    const std::string published = "published " + files_count_text(count);
    if (const std::string problem = await_program(outcome->epoch, deadline); !problem.empty())
      return {Code::kRefused, published + ", but the program " + problem + "; see its log on this machine"};
    report("published", count,
           published + ", and the program runs" + (outcome->epoch != 0 ? " on this machine" : ""));
    return Status::ok();
  }

  [[nodiscard]] Status withdraw(const files::FilesOrder& order) const {
    Status interrupted(
        Code::kTimeout,
        "interrupted: the order is canceled, unless this machine has already begun to publish it; "
        "the launcher moves unpublished changes to " +
            settings_.aside_directory);
    orders_.end({order.id, interrupted});
    return interrupted;
  }

  // Returns false if the wait must end.
  static bool pause(Deadline deadline) {
    std::this_thread::sleep_for(kOrderPollInterval);
    return stop_signal() == 0 && Clock::now() < deadline;
  }

  // Returns nothing if the node does not answer, and an empty report for an unknown lock.
  [[nodiscard]] std::optional<LockReport> reported_lock() const {
    const Result<std::vector<LockReport>> locks = invocation_.target.locks();
    if (!locks.is_ok()) return std::nullopt;

    const auto found = std::ranges::find(*locks, lock_, &LockReport::name);
    return found == locks->end() ? LockReport() : *found;
  }

  // Returns an empty text if the run with this epoch serves, or any run if that is 0.
  [[nodiscard]] std::string await_program(uint64_t epoch, Deadline deadline) const {
    const Deadline unchecked_until = Clock::now() + kUncheckedStartTime;
    do {
      const std::optional<LockReport> lock = reported_lock();
      if (epoch != 0 && lock && lock->epoch != epoch) return "has exited or was stopped";
      if (!lock || lock->state != ProgramState::kRunning) continue;

      if (lock->service == ServiceState::kServing) return "";
      if (lock->service == ServiceState::kUnchecked && Clock::now() >= unchecked_until) return "";
    } while (pause(deadline));
    return "does not serve yet";
  }

  const Invocation& invocation_;
  const std::string lock_;
  const std::string directory_;  // of the node
  const files::OrderFiles orders_;
  files::ChoiceSettings settings_;
  std::optional<files::Tree> tree_;
  std::optional<files::SqlDatabase> database_;
  std::optional<files::Store> store_;  // unset if the node cannot be asked
  bool is_active_ = false;             // true if this machine's launcher has the lock
};

}  // namespace

Status choose_paths(const Invocation& invocation, const std::string& lock) {
  return PathChooser(invocation, lock).run();
}

}  // namespace dqlite::ctl
