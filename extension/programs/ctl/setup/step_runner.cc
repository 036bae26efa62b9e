#include "extension/programs/ctl/setup/step_runner.h"

#include <iostream>
#include <thread>

#include "codec/base/clock.h"
#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/quoting.h"
#include "codec/file_store.h"
#include "extension/programs/ctl/setup/cluster_service.h"
#include "extension/programs/ctl/setup/inotify_limits.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/files/local/applied_state.h"

namespace dqlite::ctl {
namespace {

// A checkpoint of a large database may take this long.
constexpr int kUndoTimeoutMs = 600000;

// Returns true if this machine's files of --files are those in the plain file `store_path`. The node must have stopped.
Result<bool> has_stored_files(const std::string& store_path, const std::string& state_path) {
  namespace files = launcher::files;
  DQLITE_TRY_VALUE(files::SqlDatabase database,
                   files::SqlDatabase::open(store_path, "vfs=unix&mode=ro&immutable=1"));
  DQLITE_TRY_VALUE(const std::optional<files::Head> head, files::Store(database).head());
  if (!head) return true;

  DQLITE_TRY_VALUE(files::AppliedState applied, files::AppliedState::open(state_path));
  DQLITE_TRY_VALUE(const files::Position position, applied.position());
  return position == head->position;
}

// Prints nothing if `text` is empty.
Status print_remark(const char* beginning, const std::string& text) {
  if (!text.empty()) std::cerr << beginning << one_line(text) << "\n";
  return Status::ok();
}

Status catch_up(Target& node) {
  const Status ready = node.call(admin::kCatchUp(std::nullopt));
  if (ready.is_ok()) return Status::ok();
  return {Code::kRefused, "cannot undo the setup, because this machine may lack committed data: " +
                              in_command_words(ready.message(), "") + kNextLine +
                              "If the other machines are permanently lost, run 'dqlite-ctl recover' first."};
}

Status check_node_stopped(Target& node) {
  DQLITE_TRY_VALUE(const bool is_stopped, node.is_node_stopped());
  if (is_stopped) return Status::ok();
  return {
      Code::kRefused,
      "another process has taken the node over; stop all programs under dqlite-run, and repeat the command"};
}

}  // namespace

Status StepRunner::run(const Steps& steps, const std::string& activity) {
  std::optional<Progress> progress;
  if (!activity.empty()) progress.emplace(activity);

  for (const Step& step : steps) DQLITE_TRY(carry_out(step));
  return Status::ok();
}

Status StepRunner::carry_out(const Step& step) {
  switch (step.action) {
    case Action::kStopService:
      return stop_service(step.service);
    case Action::kStartService:
      return start_service(step.service);
    case Action::kEnable:
      return systemctl({"enable"}, step.names).status();
    case Action::kDisable:
      return systemctl({"disable", "--now"}, step.names).status();
    case Action::kReload:
      return systemctl({"daemon-reload"}).status();
    case Action::kWriteFile:
      return install_file(step.file);
    case Action::kRemoveFile:
      return uninstall_file(step.names.front());
    case Action::kClearWarning:
      store_setup_warning(setup_, "");
      break;
    case Action::kRaiseLimits:
      return print_remark("note: ", raise_inotify_limits());
    case Action::kSwitchToWal:
      // The setup works with a rollback journal too, so a failure here must not leave the service stopped.
      return print_remark("warning: the database keeps its rollback journal: ",
                          ServiceData(setup_.options).switch_to_wal().message());
    case Action::kRenameDatabases:
      return ServiceData(setup_.options).rename_databases(setup_.kept_suffix);
    case Action::kRestoreDatabases:
      return ServiceData(setup_.options).restore_databases(setup_.kept_suffix);
    case Action::kRetireNodeDirectory:
      return retire_node_directory();
    case Action::kWarn:
      return print_remark("warning: ", step.names.front());
    case Action::kStopNode:
      return systemctl({"stop"}, {setup_.node_unit()}).status();
    case Action::kDisableNode:
      DQLITE_TRY(systemctl({"disable", "--now"}, {setup_.node_unit()}));
      (void)systemctl({"reset-failed"}, {setup_.node_unit()});
      break;
    case Action::kCheckNotJoined:
      if (!ServiceData(setup_.options).has_cluster_data()) break;
      return {Code::kRefused, "this machine has joined the cluster meanwhile; repeat the command"};
    case Action::kStartNode:
      return start_node();
    case Action::kCatchUp:
      return catch_up(node());
    case Action::kRetireService:
      retire_service(node(), step.names.front());
      break;
    case Action::kCheckpoint:
      node().set_default_timeout(kUndoTimeoutMs);
      return node().call(admin::kCheckpoint()).status();
    case Action::kRemoveMember:
      return node().call(admin::kRemove(std::stoll(step.names.front()))).status();
    case Action::kCheckNodeStopped:
      return check_node_stopped(node());
  }
  return Status::ok();
}

// If the node exits instead of answering, the error has its last lines in the journal.
Status StepRunner::start_node() {
  constexpr std::chrono::minutes kStartTimeout{2};
  constexpr std::chrono::milliseconds kPollInterval{200};
  const std::string unit = setup_.node_unit();
  DQLITE_TRY_VALUE(Target target,
                   Target::open({.directory = ServiceData(setup_.options).node_directory()}, {}, false));
  node_.emplace(std::move(target));
  DQLITE_TRY(systemctl({"start", "--no-block"}, {unit}));

  const Progress progress("starting " + unit);
  const Deadline deadline = Clock::now() + kStartTimeout;
  for (;;) {
    const Status answered = node_->health().status();
    if (answered.is_ok()) return Status::ok();

    const std::string state = unit_properties(unit)["SubState"];
    if (state == "failed" || state.starts_with("auto-restart"))
      return Status(Code::kRefused, unit + " has failed:" + journal_lines(unit));
    if (stop_signal() != 0) return Status(Code::kRefused, "interrupted while " + unit + " was starting");
    if (Clock::now() >= deadline) return answered.in("timed out waiting for " + unit);
    std::this_thread::sleep_for(kPollInterval);
  }
}

// The store of --files moves too, because a later setup would take it for the current files.
Status StepRunner::retire_node_directory() {
  const ServiceData data(setup_.options);
  const std::string directory = data.node_directory();
  if (!base::has_node(directory)) return Status::ok();

  const std::string lock = setup_.options.lock_name();
  const std::string store = codec::file_store_name(lock);
  const bool has_store = setup_.options.is_on("files") && base::has_sqlite_header(directory + "/" + store);
  const bool has_files_aside = base::inode_at(directory + base::kFilesAsideDirectory) != 0;

  // The node has followed the cluster even while the service was stopped, but the files have not.
  const Result<bool> is_current =
      has_store ? has_stored_files(directory + "/" + store,
                                   codec::files_state_path(directory, lock, base::kAppliedStateEnding))
                : true;
  lacks_files_ = !is_current.is_ok() || !*is_current;

  DQLITE_TRY_VALUE(const std::string renamed, data.rename_node_directory());
  if (has_store) DQLITE_TRY(data.move_database(store, renamed));
  std::cerr << "The node's own files are now in " << one_line(renamed) << ", which you can delete.\n";
  if (has_files_aside)
    std::cerr
        << "Look into its directory files-aside first: it has the only copies of files that were moved aside.\n";
  if (lacks_files_) {
    std::cerr
        << "warning: this machine's files of --files may be older than its databases. Before you delete that directory or start "
           "the service, get the current files with: dqlite-ctl files extract NEW_DIRECTORY --backup "
        << one_line(base::shell_word(renamed + "/" + store)) << "\n";
  }
  return Status::ok();
}

}  // namespace dqlite::ctl
