// The part of Session that concerns the databases which are stored page by page.
#include <fcntl.h>

#include <algorithm>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/quoting.h"
#include "codec/node/paged_databases.h"
#include "codec/options/path_values.h"
#include "extension/programs/files/local/state_file.h"
#include "extension/programs/run/files/session.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher::files {
namespace {

// A failure is repeated for this long.
constexpr std::chrono::seconds kEnablePause{5};
// An attempt may wait for a silent member, and responses wait meanwhile. So the pause is also this many times as long as the attempt.
constexpr int kEnablePauseFactor = 50;

}  // namespace

// --- the list for the node ---

Status Session::list_as_paged(std::set<std::string> names) {
  if (names == paged_names_) return Status::ok();

  std::string text;
  for (const std::string& name : names) text += name + '\0';

  DQLITE_TRY(replace_state_file(task_.directory, task_.lock, codec::kPagedListEnding,
                                Bytes(text.begin(), text.end())));
  paged_names_ = std::move(names);
  return Status::ok();
}

Status Session::list_paged_databases() {
  std::set<std::string> names;
  const std::string prefix = task_.database_directory() + "/";
  DQLITE_TRY_VALUE(const std::set<std::string> keys, store_.paged_keys());
  for (const std::string& key : keys) {
    const std::string path = task_.selection.contains(key) ? codec::without_links(tree_->path_of(key)) : "";
    if (path.starts_with(prefix)) names.insert(path.substr(prefix.size()));
  }

  if (has_program_database_) names.insert(named_database_);
  return list_as_paged(std::move(names));
}

// --- the program's database ---

Result<bool> Session::replicates_named_database() {
  DQLITE_TRY_VALUE(const codec::FilesFacts known, facts());
  const auto first = std::ranges::find(known.databases, codec::FilesFacts::kEndOfReserved);
  return std::find(first, known.databases.end(), named_database_) != known.databases.end();
}

// This machine's file may be older than that of the machine on which the files were chosen.
Status Session::check_adopted() {
  if (has_program_database_ || !paged_names_.contains(named_database_) || is_chosen()) return Status::ok();

  DQLITE_TRY_VALUE(const bool is_replicated, replicates_named_database());
  if (is_replicated) return Status::ok();
  return {Code::kBusy,
          "the conversion of " + named_database_ +
              " is incomplete; start the program on the machine whose files were chosen, so that it opens "
              "the database, or, to use this machine's copy, which may be older, run: " +
              choose_command()};
}

// The name is listed first, so that the node cannot adopt the file after the check.
Status Session::claim_program_database() {
  paged_names_ = codec::read_paged_list(task_.directory, task_.lock);
  if (task_.paging == Paging::kOff) return Status::ok();

  std::set<std::string> names = paged_names_;
  DQLITE_TRY_VALUE(const bool was_replicated, replicates_named_database());
  if (!was_replicated) names.insert(named_database_);
  DQLITE_TRY(list_as_paged(names));

  DQLITE_TRY_VALUE(const bool is_replicated, replicates_named_database());
  has_program_database_ = !is_replicated;
  if (!is_replicated) return Status::ok();

  names.erase(named_database_);
  DQLITE_TRY(list_as_paged(names));
  return task_.paging == Paging::kRequired ? refuse_replicated_database() : Status::ok();
}

// Without the marker, the program would start with an empty database between the drop and the move.
Status Session::refuse_replicated_database() const {
  forget_choice();
  const Descriptor marker(base::create_node_file(task_.state_path(base::kConvertingEnding), O_WRONLY));

  const std::string file = base::shell_word(task_.directory + "/" + named_database_);
  const std::string target = base::shell_word(task_.database_directory() + "/" + named_database_);
  const std::string copy =
      base::shell_word("/var/tmp/" + base::split_path(named_database_).name + ".converted");
  return {
      Code::kPoisoned,
      formatted("the cluster already replicates {}, which this program cannot use; to store it page by page "
                "instead, start this command on all machines, and run on the one that ran the program last: "
                "dqlite-ctl backup {} --database {} && dqlite-ctl drop {} --database {} && mv {} {} && {}",
                named_database_, copy, file, base::shell_word(named_database_), file, copy, target,
                choose_command())};
}

Status Session::check_conversion() const {
  if (task_.paging != Paging::kRequired || base::inode_at(task_.state_path(base::kConvertingEnding)) == 0)
    return Status::ok();
  return {Code::kRefused,
          "the conversion of " + named_database_ +
              " is incomplete; put its backup in its place, and run on that machine: " + choose_command()};
}

std::string Session::named_database_key() const {
  if (named_database_.empty()) return "";

  const std::string key = tree_->key_of(task_.database_directory() + "/" + named_database_).value_or("");
  return task_.selection.contains(key) ? key : "";
}

std::string Session::program_database_key() const {
  return has_program_database_ ? named_database_key() : "";
}

bool Session::is_for_node(const std::string& key) const {
  if (key == program_database_key()) return false;

  const std::string path = codec::without_links(tree_->path_of(key));
  if (task_.selects_subdirectories) return path.starts_with(task_.directory + "/");
  return named_database_.empty() && base::split_path(path).directory == task_.directory;
}

std::string Session::paged_selection_text() const {
  return task_.selection.text() + kPagedSelection + base::shell_word(named_database_key());
}

// With kPreferred, the text must also match that of a launcher which does not store the database page by page.
std::string Session::selection_text() const {
  return task_.paging == Paging::kRequired ? paged_selection_text() : task_.selection.text();
}

Result<std::string> Session::stored_selection(const Head& head) {
  if (head.selection != task_.selection.text() || !paged_names_.contains(named_database_))
    return head.selection;

  DQLITE_TRY_VALUE(const std::set<std::string> keys, store_.paged_keys());
  return keys.contains(named_database_key()) ? paged_selection_text() : head.selection;
}

std::string Session::unpaged_database_key() const {
  if (has_program_database_ || named_database_.empty()) return "";
  return tree_->key_of(task_.database_directory() + "/" + named_database_).value_or("./" + named_database_);
}

// The node knows a database as soon as any process opens it, but its table lists only those that have content.
Result<NamedDatabase> Session::named_database() {
  DQLITE_TRY_VALUE(
      const int64_t is_replicated,
      database_.number("SELECT 1 FROM dqlite_databases WHERE name = CAST(? AS TEXT)", {named_database_}));
  if (is_replicated != 0) return NamedDatabase::kReplicated;
  return base::inode_at(codec::without_links(task_.database)) != 0 ? NamedDatabase::kPlainFile
                                                                   : NamedDatabase::kMissing;
}

// --- the feature level ---

Status Session::enable_pages() {
  if (Clock::now() < enable_at_) return enabled_;

  const Deadline began = Clock::now();
  const Result<codec::PagesAnswer> answer = ask_node(library::kFilesPages);
  const Status raised = answer.is_ok() ? answer->status : answer.status();
  const Status before = std::exchange(enabled_, raised.in("cannot store a database page by page"));
  if (task_.paging != Paging::kRequired && !enabled_.is_ok() && enabled_.code() != before.code())
    print_warning(enabled_.message());

  const Deadline now = Clock::now();
  const auto pause = std::max<Clock::duration>(kEnablePause, kEnablePauseFactor * (now - began));
  enable_at_ = enabled_.is_ok() ? Deadline::max() : now + pause;
  return enabled_;
}

}  // namespace dqlite::launcher::files
