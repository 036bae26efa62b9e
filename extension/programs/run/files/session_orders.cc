// The part of Session that concerns the order of `dqlite-ctl files choose PATH...`.
#include "codec/base/text/quoting.h"
#include "extension/programs/files/waiter/choice.h"
#include "extension/programs/run/files/session.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher::files {
namespace {

// With more paths, a command names the selected directories instead.
constexpr size_t kMaxCommandPaths = 5;

}  // namespace

Result<bool> Session::refresh_order() {
  const uint64_t former = order_id_;
  const std::optional<FilesOrder> order = OrderFiles(task_.directory, task_.lock).order();
  if (!order) {
    order_id_ = 0;
    chosen_.clear();
    return former != 0;
  }

  if (order->has_expired(file_clock_ns())) {
    order_id_ = order->id;
    end_order({Code::kTimeout,
               "the order has expired, because this machine has not got the lock within 15 minutes"});
    return former != 0;
  }
  if (order->id == former) return false;

  DQLITE_TRY(tree_->refresh_databases());
  const Status confirmed = database_.read([&] {
    DQLITE_TRY_VALUE(chosen_, confirm_choice(*tree_, store_, order->files,
                                             {task_.directory + base::kFilesAsideDirectory}));
    return Status::ok();
  });
  if (confirmed.code() == Code::kBusy) return confirmed;

  order_id_ = order->id;
  if (!confirmed.is_ok()) end_order(confirmed);
  return true;
}

void Session::end_order(const Status& outcome, uint64_t epoch) {
  if (!has_order()) return;

  if (outcome.is_ok()) print_problem(LOG_INFO, "stored the chosen files");
  if (!outcome.is_ok()) print_warning("the chosen files were not stored: " + outcome.message());
  OrderFiles(task_.directory, task_.lock).end({order_id_, outcome, epoch});
  order_id_ = 0;
  chosen_.clear();
}

Status Session::ask_for_lock() {
  DQLITE_TRY_VALUE(const codec::FilesFacts known, facts());
  return database_.run("SELECT dqlite_switchover(?, CAST(? AS TEXT))", {known.member, task_.lock});
}

void Session::describe_tree() {
  const std::set<std::string>& databases = tree_->databases();
  (void)applied_.set_tree_description(
      {task_.selection, {databases.begin(), databases.end()}, details_.key_paths});
}

std::string Session::choose_command(const std::vector<std::string>& paths) const {
  std::string command = "dqlite-ctl files choose";
  for (const std::string& path : paths) command += " " + base::shell_word(path);
  return command + command_options();
}

// A deletion cannot be moved aside, and a running launcher would undo it again. Without keys, the command covers all files.
std::string Session::repeat_remedy(const std::vector<std::string>& keys) const {
  std::vector<std::string> paths;
  if (keys.empty() || keys.size() > kMaxCommandPaths) {
    for (const Root& root : task_.selection.roots()) paths.push_back(root.path);
  } else {
    for (const std::string& key : keys) paths.push_back(tree_->path_of(key));
  }
  return "; if that was intended, stop the service on this machine, repeat the change, and before you start it again, run: " +
         choose_command(paths);
}

}  // namespace dqlite::launcher::files
