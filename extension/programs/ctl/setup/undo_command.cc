// Returns a machine to plain SQLite. Each step can be repeated, and the record of the setup is removed last.
#include <unistd.h>

#include <algorithm>
#include <iostream>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/quoting.h"
#include "codec/file_store.h"
#include "extension/programs/ctl/setup/cluster_service.h"
#include "extension/programs/ctl/setup/node_unit.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/setup_command.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/unit_loading.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"
#include "extension/programs/files/local/applied_state.h"

namespace dqlite::ctl {
namespace {

// A checkpoint of a large database may take this long.
constexpr int kUndoTimeoutMs = 600000;

// An interrupted setup may have written only its first files, and then has no options.
Result<Setup> setup_to_undo(const std::string& typed) {
  const std::vector<Setup> setups = installed_setups();
  if (typed.empty() && setups.size() == 1) return setups.front();
  if (typed.empty() && !setups.empty())
    return Status(Code::kInvalid, "several services are set up; name one, as in: dqlite-ctl setup --undo " +
                                      setups[0].service);
  if (typed.empty())
    return Status(Code::kNotFound, "no service is set up on this machine; nothing was changed");

  const std::string name = unit_properties(typed)["Id"];
  const Setup setup = installed_setup(name).value_or(Setup{name});
  if (!setup.options.empty() || has_drop_in(setup)) return setup;
  return Status(Code::kNotFound, typed + " is not set up on this machine; nothing was changed");
}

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

class Undo {
 public:
  explicit Undo(Setup setup) : setup_(std::move(setup)) {
    for (const std::string& unit : setup_.units()) {
      if (Result<Service> service = load_unit(setup_, unit); service.is_ok())
        services_.push_back(std::move(*service));
    }
    if (!setup_.options.empty()) data_.emplace(setup_.options);
  }

  Status run(bool is_confirmed);

 private:
  [[nodiscard]] bool has_node() const { return data_ && base::has_node(data_->node_directory()); }
  [[nodiscard]] bool is_member() const { return !own_id_.empty(); }
  // An operator stops the service on a machine that is given up, so that it does not serve a separate copy.
  // A unit that has dqlite-run in its own command would not use plain SQLite.
  [[nodiscard]] bool restarts(const Service& service) const {
    return !(service.is_stopped() && had_cluster_data_ && !service.is_job()) && !lacks_files_ &&
           !service.launcher_options;
  }
  [[nodiscard]] bool restarts_service() const {
    return !services_.empty() && services_.front().name == setup_.service && restarts(services_.front());
  }

  Status examine_node();
  void show_plan() const;
  Status leave_cluster();
  Status stop_node();
  Status retire_node_directory();
  Status remove_files();

  const Setup setup_;
  std::vector<Service> services_;  // without those that have been uninstalled
  std::optional<ServiceData> data_;
  std::optional<Target> node_;
  bool had_cluster_data_ = false;
  bool lacks_files_ = false;
  std::string own_id_;  // empty unless the node is a member
  size_t other_members_ = 0;
};

Status Undo::run(bool is_confirmed) {
  DQLITE_TRY(examine_node());
  show_plan();
  DQLITE_TRY(confirm(is_confirmed, "Make these changes?"));

  for (auto service = services_.rbegin(); service != services_.rend(); ++service)
    DQLITE_TRY(stop_service(*service));
  if (const Status left = leave_cluster(); !left.is_ok()) {
    for (const Service& service : services_) {
      if (!service.is_stopped() || service.is_job()) (void)start_service(service);
    }
    return {Code::kRefused, "cannot leave the cluster, so the service stays replicated: " +
                                in_command_words(left.message(), "")};
  }

  DQLITE_TRY(stop_node());
  DQLITE_TRY(remove_files());
  for (const Service& service : services_) {
    if (restarts(service)) DQLITE_TRY(start_service(service));
    if (service.launcher_options)
      std::cerr << "warning: the own commands of " << service.name
                << " have dqlite-run; remove it there before you start that unit or reboot\n";
  }
  std::cerr << setup_.service << " now uses plain SQLite"
            << (restarts_service() ? "" : ", and is not running") << ".\n";
  return Status::ok();
}

// Without the drop-in, the service may have written to the plain file, so a stopped node must not start again.
Status Undo::examine_node() {
  if (!has_node()) return Status::ok();
  DQLITE_TRY(data_->check_other_users(setup_, /*allows_guests=*/false));

  had_cluster_data_ = data_->has_cluster_data();
  if (!is_unit_started(setup_.node_unit()) && !(had_cluster_data_ && has_drop_in(setup_)))
    return Status::ok();

  DQLITE_TRY_VALUE(Target node, start_node_unit(setup_));
  node_.emplace(std::move(node));
  DQLITE_TRY_VALUE(const HealthReport health, node_->health());
  for (const MemberHealth& member : health.members) {
    const bool is_newcomer = member.state == ReportedState::kNew || member.state == ReportedState::kJoining;
    if (!member.is_self) {
      other_members_++;
    } else if (member.state != ReportedState::kRemoved && (had_cluster_data_ || !is_newcomer)) {
      own_id_ = member.id;
    }
  }
  if (!is_member()) return Status::ok();

  const Status ready = node_->call("catch_up", "result").status();
  if (ready.is_ok()) return Status::ok();
  return {Code::kRefused, "cannot undo the setup, because this machine may lack committed data: " +
                              in_command_words(ready.message(), "") + kNextLine +
                              "If the other machines are permanently lost, run 'dqlite-ctl recover' first."};
}

void Undo::show_plan() const {
  std::cerr << setup_.service << (restarts_service() ? " will be restarted on" : " will use")
            << " plain SQLite files.\n";
  if (is_member()) std::cerr << "They will have every transaction that the cluster has committed.\n";
  if (!is_member() && had_cluster_data_)
    std::cerr << "This machine has left the cluster already, so they lack the transactions since then.\n";
  if (is_member() && other_members_ > 0) {
    std::cerr
        << "This machine will leave the cluster, and its data will then change independently. To return to one server, "
           "the service must be stopped and disabled on all machines except that one.\n";
  }

  std::cerr << "These files will be removed:\n";
  std::vector<std::string> paths;
  std::ranges::transform(setup_.units(), std::back_inserter(paths), drop_in_path);
  paths.insert(paths.end(),
               {setup_.key_path(), setup_.sysctl_path(), setup_.order_unit_path(), setup_.node_unit_path()});
  for (const std::string& path : paths) {
    if (::access(path.c_str(), F_OK) == 0) std::cerr << "  " << path << "\n";
  }
}

// The checkpoint is an entry of the Raft log, so this node's files then have all that was committed before.
Status Undo::leave_cluster() {
  if (!is_member()) return Status::ok();

  if (setup_.options.has("single") && other_members_ != 0) retire_service(*node_, setup_.options.lock_name());

  const Progress progress("leaving the cluster");
  node_->set_default_timeout(kUndoTimeoutMs);
  DQLITE_TRY(node_->call("dqlite_checkpoint", "json"));
  if (other_members_ == 0) return Status::ok();
  return node_->call("dqlite_remove", "members", {own_id_}).status();
}

Status Undo::stop_node() {
  if (setup_.options.empty()) return Status::ok();

  const Progress progress("stopping " + setup_.node_unit());
  DQLITE_TRY(systemctl({"disable", "--now"}, {setup_.node_unit()}));
  (void)systemctl({"reset-failed"}, {setup_.node_unit()});
  if (!has_node()) return Status::ok();

  if (!is_member() && !had_cluster_data_ && data_->has_cluster_data())
    return {Code::kRefused, "this machine has joined the cluster meanwhile; repeat the command"};
  if (!node_) return Status::ok();

  DQLITE_TRY_VALUE(const bool is_stopped, node_->is_node_stopped());
  if (is_stopped) return Status::ok();
  return {
      Code::kRefused,
      "another process has taken the node over; stop all programs under dqlite-run, and repeat the command"};
}

// The store of --files moves too, because a later setup would take it for the current files.
Status Undo::retire_node_directory() {
  const std::string directory = data_->node_directory();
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

  DQLITE_TRY_VALUE(const std::string renamed, data_->rename_node_directory());
  if (has_store) DQLITE_TRY(data_->move_database(store, renamed));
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

Status Undo::remove_files() {
  if (data_ && !had_cluster_data_ && !setup_.kept_suffix.empty())
    DQLITE_TRY(data_->restore_databases(setup_.kept_suffix));
  for (const std::string& unit : setup_.units()) DQLITE_TRY(uninstall_file(drop_in_path(unit)));

  if (has_node()) DQLITE_TRY(retire_node_directory());

  DQLITE_TRY(uninstall_file(setup_.key_path()));
  DQLITE_TRY(uninstall_file(setup_.sysctl_path()));
  DQLITE_TRY(uninstall_file(setup_.order_unit_path()));
  if (!setup_.options.empty()) DQLITE_TRY(uninstall_file(setup_.node_unit_path()));
  return systemctl({"daemon-reload"}).status();
}

// The unit stays stopped and disabled, because it could not write without the node.
Status remove_further_units(Setup setup, const std::vector<std::string>& units, bool is_confirmed) {
  std::cerr << listed(units, "and") << " will be stopped and disabled, and will no longer use the node. "
            << setup.service << " stays replicated.\n";
  DQLITE_TRY(confirm(is_confirmed, "Make these changes?"));

  for (const std::string& unit : units) {
    if (const Result<Service> service = load_service(unit); service.is_ok()) {
      DQLITE_TRY(systemctl({"disable", "--now"},
                           service->triggers().empty() ? std::vector{unit} : service->triggers()));
      DQLITE_TRY(stop_service(*service));
    }
    DQLITE_TRY(uninstall_file(drop_in_path(unit)));
    std::erase(setup.further_units, unit);
  }

  const std::string text = without_record(base::read_text_file(setup.node_unit_path()).value_or(""));
  DQLITE_TRY(install_file({setup.node_unit_path(), text + record_text(setup)}));
  return systemctl({"daemon-reload"}).status();
}

}  // namespace

Status undo_setup(const SetupRequest& request) {
  DQLITE_TRY(begin_managing_units());
  DQLITE_TRY_VALUE(Setup setup, setup_to_undo(request.units.empty() ? "" : request.units.front()));

  std::vector<std::string> units;
  for (const std::string& typed : request.units) {
    units.push_back(unit_properties(typed)["Id"]);
    if (!std::ranges::contains(setup.units(), units.back()))
      return {Code::kNotFound,
              typed + " does not belong to the setup of " + setup.service + "; nothing was changed"};
  }
  if (!units.empty() && !std::ranges::contains(units, setup.service))
    return remove_further_units(setup, units, request.is_confirmed);
  return Undo(std::move(setup)).run(request.is_confirmed);
}

}  // namespace dqlite::ctl
