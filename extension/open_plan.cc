#include "extension/open_plan.h"

#include <dlfcn.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/file_error.h"
#include "codec/base/io/node_files.h"
#include "codec/base/net/socket_address.h"
#include "codec/base/text/lists.h"
#include "codec/file_store.h"
#include "codec/node/paged_databases.h"
#include "codec/node/separate_node.h"
#include "extension/node/start/keyless_start.h"
#include "extension/node/start/node_start.h"
#include "extension/node/start/remembered_parameters.h"
#include "extension/node/start/start_inspection.h"
#include "extension/server/process/host_watcher.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/sql/start_wait.h"
#include "raft/log/directory_lock.h"
#include "raft/net/listener.h"
#include "raft/net/own_address.h"
#include "vfs/file/checkpoint_record.h"
#include "vfs/file/stray_wal.h"
#include "vfs/options/environment.h"
#include "vfs/options/open_request.h"
#include "vfs/os/mount_point.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/replica/node_permissions.h"
#include "vfs/sqlite/adopter.h"
#include "vfs/sqlite/diverging_files.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::launcher {
namespace {

using extension::NodeSecurity;
using extension::RememberedParameters;
using extension::StartCaller;
using extension::StartInspection;
using extension::StartPlan;

constexpr std::chrono::seconds kLongestQuestion{5};  // to the resolver
constexpr size_t kMostNamedFiles = 3;

std::set<std::string> recorded_databases(const std::string& node_directory) {
  std::set<std::string> names;
  const Result<std::vector<uint64_t>> ids = vfs::RecordStore::list(vfs::posix_files(), node_directory);
  if (!ids) return names;
  for (const uint64_t id : *ids) {
    const Result<vfs::FoundRecords> found = vfs::RecordStore(vfs::posix_files(), node_directory, id).load();
    if (found && !found->whole.empty()) names.insert(found->whole.back().record.name);
  }
  return names;
}

Status check_port(const std::string& typed, const std::string& parameter) {
  DQLITE_TRY_VALUE(const base::Address address, base::parse_address(typed));
  const Result<base::SocketAddresses> found = base::resolve_blocking(address);
  if (!found) return found.status().in(parameter);
  int error = 0;
  for (const base::SocketAddress& each : *found) {
    const int socket = raft::net::open_listening_socket(each, 1);
    if (socket >= 0) return base::close_descriptor(socket), Status::ok();
    if (error != EADDRINUSE) error = errno;
  }
  return {Code::kInvalid,
          formatted("cannot listen on {}: {}; give {} an address of this machine with a free port", typed,
                    std::strerror(error), parameter)};
}

// Besides the plan, this tries what a start learns only by doing it: permissions, keys, ports and the header of the file.
class OpenPlan {
 public:
  OpenPlan(bool has_program, void (*print)(const char*))
      : has_program_(has_program),
        print_(print),
        named_(vfs::named_database()),
        file_(named_.has_filename() ? named_ : named_ / vfs::kNodeOnly),
        path_(vfs::locate_with_environment(file_)),
        node_directory_(path_.directory + "/" + std::string(vfs::kNodeOnly)) {}

  bool run() {
    describe_files();
    describe_diverging_files();
    Status planned = plan();
    if (planned.is_ok()) planned = try_mounts();
    if (!planned) say("An open would be refused: " + vfs::naming_variable(planned, request_).message());
    if (planned && !given().parameter_error.empty()) say("It would warn: " + given().parameter_error);
    return static_cast<bool>(planned);
  }

  // The program's own open reports invalid options and unreadable files.
  FirstStep first_step() {
    if (!read_request().is_ok()) return FirstStep::kRunProgram;
    Result<StartInspection> inspection = inspect(StartCaller::Kind::kLauncher);
    if (!inspection.is_ok()) return FirstStep::kRunProgram;

    const Result<StartPlan> plan = extension::complete_plan(*inspection, given());
    if (!plan.is_ok()) {
      say(vfs::naming_variable(plan.status(), request_).message());
      return FirstStep::kRefuse;
    }
    if (plan->action != StartPlan::Action::kLeaveToProgram) return FirstStep::kRestore;

    // The program does not repeat the comparison with the archive.
    if (inspection->facts.history && !plan->warning.empty()) say(plan->warning);
    return FirstStep::kRunProgram;
  }

  // Returns an empty name if there is no such file. A file in a subdirectory is adopted only by a member, or by an import.
  [[nodiscard]] std::string first_file_to_adopt() const {
    vfs::Selection selection = vfs::selection_of(path_.directory);
    selection.scope = std::min(selection.scope, vfs::Selection::Scope::kDirectory);
    const std::vector<vfs::UnreplicatedFile> files = vfs::find_unreplicated_files(selection);
    return files.empty() ? "" : files.front().name;
  }

  [[nodiscard]] const base::Path& path() const { return path_; }

 private:
  void say(const std::string& line) const { print_(line.c_str()); }
  [[nodiscard]] const vfs::OpenParameters& given() const { return request_.parameters; }

  void describe_files() {
    const std::filesystem::path directory = named_.parent_path();
    const std::set<std::string> recorded = recorded_databases(node_directory_);
    std::set<std::string> plain;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator(directory, ignored)) {
      const std::string name = entry.path().lexically_relative(path_.directory);
      if (recorded.contains(name) || !base::has_sqlite_header(entry.path())) continue;
      (vfs::environment_names(entry.path()) ? adopted_ : plain).insert(name);
    }
    is_foreign_file_ = named_.has_filename() && !recorded.contains(path_.name) && adopted_.empty() &&
                       std::filesystem::exists(named_, ignored) &&
                       (!std::filesystem::is_regular_file(named_, ignored) ||
                        vfs::bytes_to_adopt(vfs::posix_files(), named_) != 0);
    if (codec::is_file_store(path_.name)) {
      say(named_.string() + " would be replicated, which has the stored files of --files.");
    } else if (named_.has_filename()) {
      const bool has_others = recorded.size() > recorded.count(path_.name);
      say(formatted(
          "{} would be replicated. Other databases{} stay plain{}", named_.string(),
          has_others ? " that the node does not already replicate" : "",
          plain.empty() ? "." : ", including " + base::name_list(plain, kMostNamedFiles) + " beside it."));
    } else if (vfs::environment_names(directory / "subdirectory" / "database")) {
      say("All databases below " + named_.string() + " would be replicated. Databases elsewhere stay plain.");
    } else {
      say("The databases directly in " + named_.string() +
          " would be replicated. Databases elsewhere stay plain, also in its subdirectories.");
    }
  }

  void describe_diverging_files() const {
    const std::vector<std::string> paths = vfs::find_diverging_files();
    if (paths.empty()) return;

    for (const std::string& path : paths) say(kRefusedChangeLine + path);
    say("Such a file would differ on each machine. To replicate it, give its directory as --database, or run 'dqlite-ctl import "
        "--database PATH' in a running cluster. If it is a local cache or a backup, add --accept-loss PATH.");
  }

  Status read_request() {
    const auto free_name = [](const char* name) { sqlite3_free_filename(const_cast<char*>(name)); };
    const std::unique_ptr<const char, decltype(free_name)> name(
        sqlite3_create_filename(file_.c_str(), "", "", 0, nullptr));
    if (name == nullptr) return {Code::kFull, "out of memory"};
    DQLITE_TRY_VALUE(vfs::OpenRequest request, vfs::read_open_request(name.get(), path_, false));
    request_ = std::move(request);
    return extension::check_addresses(given());
  }

  [[nodiscard]] Result<StartInspection> inspect(StartCaller::Kind kind) const {
    StartCaller caller = extension::caller_of(request_, kind);
    // The check of a directory describes the open of an existing database.
    if (caller.database.empty() && kind != StartCaller::Kind::kLauncher &&
        !vfs::is_import_ordered(path_.directory))
      caller.database = first_file_to_adopt();
    caller.has_guests =
        raft::DirectoryLock::holder(node_directory_) || extension::has_guests(node_directory_);
    return extension::inspect({path_.directory, node_directory_}, caller);
  }

  Status plan() {
    DQLITE_TRY(read_request());
    DQLITE_TRY(extension::check_node_values(given()));
    if (!recorded_databases(node_directory_).contains(path_.name))
      DQLITE_TRY(codec::check_not_paged(path_.directory, path_.name));
    if (!base::has_node(path_.directory)) DQLITE_TRY(codec::check_no_separate_node(path_.directory));
    DQLITE_TRY(vfs::check_permissions(file_, node_directory_));
    DQLITE_TRY_VALUE(RememberedParameters remembered, RememberedParameters::read(node_directory_));
    if (const std::optional<pid_t> host = raft::DirectoryLock::holder(node_directory_))
      return plan_guest(*host, remembered);
    if (given().values.boolean(parameter::kMayHost) == false) return extension::may_not_host(path_.directory);

    NodeSecurity security;
    DQLITE_TRY(security.take_from_uri(given()));
    DQLITE_TRY(security.reconcile(remembered));

    DQLITE_TRY_VALUE(StartInspection inspection, inspect(StartCaller::Kind::kOpenOrCreate));
    DQLITE_TRY_VALUE(const StartPlan first, extension::complete_plan(inspection, given()));
    DQLITE_TRY(extension::check_file_system(inspection.facts));
    DQLITE_TRY(extension::check_archive_settings(inspection.facts, first));
    inspection.facts.caller.kind = StartCaller::Kind::kFounder;
    DQLITE_TRY_VALUE(const StartPlan plan, extension::complete_plan(inspection, given()));

    const std::string listen = extension::listen_address(given(), inspection.facts.listen);
    DQLITE_TRY_VALUE(const std::string network, try_network(inspection.facts.listen, remembered));
    DQLITE_TRY(try_action(plan, listen));
    DQLITE_TRY(extension::check_keyless_start(inspection, given()));

    describe(plan);
    const bool has_key = security.settings().keyring != nullptr;
    say(network + (listen.empty() && !has_key ? "" : " Encryption is " + security.description(listen) + "."));
    return Status::ok();
  }

  [[nodiscard]] Status try_action(const StartPlan& plan, const std::string& listen) const {
    using Action = StartPlan::Action;
    // A start creates the directory of --node-directory, and dqlite-run has checked that it can.
    const bool is_directory_missing =
        codec::is_file_store(path_.name) && base::inode_at(path_.directory) == 0;
    if (!is_directory_missing && !base::has_node(path_.directory) &&
        ::access(path_.directory.c_str(), W_OK | X_OK) != 0) {
      return {Code::kRefused,
              base::file_failure_text("create", node_directory_, errno,
                                      "use a directory to which this user may write, or run as its owner")};
    }
    const bool uses_own_file = plan.action != Action::kResume && plan.action != Action::kJoin;
    if (uses_own_file) DQLITE_TRY(vfs::check_wal_has_database(vfs::posix_files(), file_));
    if (is_foreign_file_ && uses_own_file)
      return {Code::kRefused, "cannot import " + named_.string() +
                                  ": it is not an SQLite database, or it is encrypted or corrupt"};
    // Without a program, dqlite-run makes the first write.
    if (plan.action == Action::kAwaitJoin && (!has_program_ || !adopted_.empty()))
      return {Code::kRefused, "it would " + plan.description + "; add --listen and --join"};

    const std::optional<std::string>& join = given().join;
    if (plan.action != Action::kJoin || !join) return Status::ok();
    const Deadline deadline = Clock::now() + kLongestQuestion;
    DQLITE_TRY_VALUE(const base::Addresses targets, base::parse_address_list(*join));
    for (const base::Address& target : targets)
      DQLITE_TRY(raft::net::check_reachable_from(target.text(), listen, deadline));
    return Status::ok();
  }

  void describe(const StartPlan& plan) const {
    std::string line = "An open would " + plan.description + ".";
    if (plan.action == StartPlan::Action::kJoin) line += " No machine was contacted.";
    if (plan.action == StartPlan::Action::kAwaitJoin) line += " Writes would fail until then.";
    say(line);

    if (plan.action != StartPlan::Action::kAdopt || !named_.has_filename()) describe_adoption();
    for (const std::string& warning : {plan.notice, plan.warning}) {
      if (!warning.empty()) say("It would warn: " + warning);
    }
  }

  Status plan_guest(pid_t host, RememberedParameters& remembered) {
    NodeSecurity security;
    if (security.reconcile(remembered) && !security.fits(given())) {
      return {Code::kRefused,
              "the node is already running " +
                  (security.path().empty() ? "without a key" : "with the key " + security.path()) +
                  "; stop all programs that use the node to change --tls"};
    }
    say("An open would use the node that is running in " +
        (host == 0 ? "another process" : "process " + std::to_string(host)) +
        (given().listen ? ", provided that it listens on " + extension::listen_address(given(), "") + "."
                        : "."));
    describe_adoption();
    return Status::ok();
  }

  // Returns a sentence about the node's address.
  Result<std::string> try_network(const std::string& listened, RememberedParameters& remembered) const {
    const std::string listen = extension::listen_address(given(), listened);
    DQLITE_TRY_VALUE(const extension::NodeAddresses addresses,
                     extension::choose_addresses(given(), listened, remembered));
    if (!addresses.http_port.empty()) DQLITE_TRY(check_port(addresses.http_port, "--http"));
    if (listen.empty()) return std::string("Without --listen, no other machine can join.");
    DQLITE_TRY(check_port(listen, "--listen"));
    // The port 0 stands for the one that the node binds.
    std::string told = addresses.advertise;
    if (told.ends_with(":0")) told.replace(told.rfind(':'), told.npos, listen.substr(listen.rfind(':')));
    return "The node would listen on " + listen + (told.empty() ? "." : ", and be known as " + told + ".");
  }

  void describe_adoption() const {
    const std::vector<vfs::UnreplicatedFile> files =
        vfs::find_unreplicated_files(vfs::selection_of(path_.directory));
    if (files.empty()) return;

    if (!named_.has_filename() && !vfs::is_import_ordered(path_.directory))
      return say("Each file is imported only when it is opened. " + vfs::unreplicated_text(files) +
                 " dqlite-run with --import.");

    say("It would import " + base::name_list(files, kMostNamedFiles, &vfs::UnreplicatedFile::name) +
        ". If the cluster has a database of the same name, the file is moved aside instead.");
  }

  // The plan knows only the file that starts a new node. A running node checks each file when it is opened.
  [[nodiscard]] Status try_mounts() const {
    for (const std::string& name : vfs::mount_points_in(path_.directory)) {
      const std::string path = path_.directory + "/" + name;
      if (recorded_databases(node_directory_).contains(name)) {
        say("It would warn: " + vfs::mounted_file_warning(path));
      } else if (name == path_.name || (vfs::environment_names(path) && base::has_sqlite_header(path))) {
        DQLITE_TRY(vfs::check_not_mounted(path));
      }
    }
    return Status::ok();
  }

  const bool has_program_;
  void (*const print_)(const char*);
  const std::filesystem::path named_;  // a directory ends with a slash
  const std::filesystem::path file_;   // what dqlite-run would open
  const base::Path path_;
  const std::string node_directory_;
  std::set<std::string> adopted_;  // existing databases that the node has no record of
  bool is_foreign_file_ = false;   // true if the named file has content, but is no database
  vfs::OpenRequest request_;
};

bool plan_open(bool has_program, void (*print)(const char*)) {
  try {
    return OpenPlan(has_program, print).run();
  } catch (const std::exception& error) {
    print(error.what());
    return false;
  }
}

FirstStep plan_first_step(void (*print)(const char*)) {
  try {
    return OpenPlan(true, print).first_step();
  } catch (const std::exception& error) {
    print(error.what());
    return FirstStep::kRefuse;
  }
}

bool has_file_to_adopt() {
  try {
    return !OpenPlan(false, nullptr).first_file_to_adopt().empty();
  } catch (const std::exception&) {
    return true;  // the first write still founds the cluster
  }
}

bool is_member() {
  try {
    return extension::is_stored_member(OpenPlan(false, nullptr).path().directory);
  } catch (const std::exception&) {
    return true;
  }
}

void await_readiness(bool was_member) {
  try {
    const base::Path path = OpenPlan(false, nullptr).path();
    (void)extension::await_first_readiness(path.directory, was_member,
                                           path.name == vfs::kNodeOnly ? "" : path.name);
  } catch (const std::exception&) {
    // After any failure, the program's own statements report the cause.
  }
}

constexpr OpenPlanner kOpenPlanner{plan_open, plan_first_step, has_file_to_adopt, is_member, await_readiness};

[[gnu::constructor]] void offer_planner() {
  if (void* take = ::dlsym(RTLD_DEFAULT, "dqlite_run_take_planner_v3"))
    reinterpret_cast<void (*)(const OpenPlanner*)>(take)(&kOpenPlanner);
  (void)::dlerror();
}

}  // namespace
}  // namespace dqlite::launcher
