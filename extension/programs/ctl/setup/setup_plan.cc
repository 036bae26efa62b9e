#include "extension/programs/ctl/setup/setup_plan.h"

#include <unistd.h>

#include <algorithm>
#include <set>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/key_text.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/options/settings.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/node_place.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/ctl/setup/drop_in.h"
#include "extension/programs/ctl/setup/health_trial.h"
#include "extension/programs/ctl/setup/inotify_limits.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/setup_choices.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/takeover.h"
#include "extension/programs/ctl/setup/trial.h"
#include "extension/programs/ctl/setup/unit_loading.h"
#include "extension/programs/ctl/terminal/table.h"
#include "extension/programs/ctl/terminal/terminal.h"

extern "C" {
#include "extension/programs/common/binaries/program_file.h"
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::ctl {
namespace {

using Origin = SetupPlan::Origin;

constexpr size_t kMaxShownFiles = 10;

// Returns why the library cannot reach the service's program, or an empty text.
std::string why_program_unreachable(const Service& service) {
  const std::vector<UnitCommand>& commands = service.commands.at("ExecStart");
  Reachability found{};
  if (commands.empty() || find_command(commands.front().program.c_str(), kInPath, found.file) == 0 ||
      follow_interpreters(found.file, kProgramOfEnv) == 0)
    return "";

  examine_program(&found, nullptr);
  return found.reach == kUnreachable ? std::string(found.file) + " " + found.explanation : "";
}

bool has_options_for_pages(const RunOptions& options) {
  return options.has("single") && options.is_on("files") && options.is_on("forward") &&
         missing_choice(options).empty();
}

// With "latest", the machine's own data is used if the archive is empty.
bool must_restore(const RunOptions& options) {
  if (!options.has("restore")) return options.has("restore_from");

  const std::string state = codec::lower_case(options.value("restore"));
  return state != "latest" && state != "none";
}

class Planner {
 public:
  Planner(const SetupRequest& request, const std::optional<Token>& token, SetupPlan& plan)
      : request_(request), token_(token), plan_(plan), setup_(plan.setup), installed_(plan.installed) {}

  Status run();

 private:
  [[nodiscard]] const Service& service() const { return plan_.services.front(); }
  [[nodiscard]] Status refusal(const std::string& obstacle) const {
    return {Code::kRefused, "cannot set up " + setup_.service + ": " + obstacle};
  }
  [[nodiscard]] bool was_in_cluster() const { return installed_ && installed_->options.has("join"); }

  Status choose_units();
  Status choose_options();
  [[nodiscard]] Status check_lock_name() const;
  Status choose_paging();
  Status choose_node_directory();
  Status choose_files_and_ports();
  [[nodiscard]] bool has_new_files() const;
  Status choose_account(const ServiceData& data);
  [[nodiscard]] Status check_data(const ServiceData& data) const;
  [[nodiscard]] Status check_earlier_setup(const Setup& earlier, const ServiceData& data) const;
  Status check_services();
  Status check_ports();
  Status check_health_option();
  Status check_first_machine();
  [[nodiscard]] Status check_further_machine(const Token& token) const;
  Status choose_key();
  void choose_layout(const ServiceData& data);
  void warn_of_units(const ServiceData& data);
  Status check_other_databases(const ServiceData& data, const Machine& machine);
  Status plan_files(const ServiceData& data);

  const SetupRequest& request_;
  const std::optional<Token>& token_;
  SetupPlan& plan_;
  Setup& setup_;
  std::optional<Setup>& installed_;
  const std::vector<LocalProcess> processes_ = local_processes();
  Account account_;
};

Status Planner::run() {
  DQLITE_TRY(choose_units());
  DQLITE_TRY(choose_options());
  DQLITE_TRY(check_services());
  DQLITE_TRY(choose_paging());
  DQLITE_TRY(choose_node_directory());

  const ServiceData data(setup_.options);
  const bool is_by_hand = service().launcher_options && base::has_node(data.node_directory()) && !token_;
  plan_.origin = must_restore(setup_.options) ? Origin::kArchive : Origin::kOwnData;
  if (token_) plan_.origin = Origin::kToken;
  if (is_by_hand) plan_.origin = Origin::kNodeSetUpByHand;
  if (installed_) plan_.origin = Origin::kEarlierSetup;
  plan_.begins_cluster =
      !token_ && setup_.options.has("join") && !was_in_cluster() && plan_.origin != Origin::kNodeSetUpByHand;

  DQLITE_TRY(choose_account(data));
  DQLITE_TRY(check_data(data));
  if (installed_) DQLITE_TRY(check_earlier_setup(*installed_, data));
  DQLITE_TRY(choose_files_and_ports());
  DQLITE_TRY(check_ports());
  if (plan_.begins_cluster) DQLITE_TRY(check_first_machine());
  if (token_ && !installed_) DQLITE_TRY(check_further_machine(*token_));
  DQLITE_TRY(choose_key());
  choose_layout(data);
  warn_of_units(data);
  DQLITE_TRY(plan_files(data));
  return check_health_option();
}

// --- what is wanted ---

// A unit whose database has a node of a setup already becomes a further unit of that setup.
Status Planner::choose_units() {
  std::vector<std::string> names = token_ ? base::parts_of(token_->units, " ") : std::vector<std::string>();
  for (const std::string& typed : request_.units) {
    DQLITE_TRY_VALUE(const Service named, load_service(typed));
    if (token_ && !std::ranges::contains(names, named.name) && typed == request_.units.front())
      return {Code::kRefused,
              "the token is for " + token_->units + ", not for " + named.name + "; check both"};
    names.push_back(named.name);
  }

  for (const std::string& name : names) {
    const std::optional<Setup> found = installed_setup(name);
    if (found && installed_ && found->service != installed_->service)
      return {Code::kRefused, name + " belongs to another setup than " + installed_->service +
                                  "; a unit can use only one node"};
    if (found) installed_ = found;
  }
  if (!installed_ && request_.options.has("database"))
    installed_ = setup_of_directory(ServiceData(request_.options).directory());

  setup_ = installed_.value_or(Setup{names.front()});
  for (const std::string& name : names) {
    if (!std::ranges::contains(setup_.units(), name)) setup_.further_units.push_back(name);
  }
  for (const std::string& name : setup_.units()) {
    DQLITE_TRY_VALUE(plan_.services.emplace_back(), load_unit(setup_, name));
  }
  return Status::ok();
}

// An option that is not given again stays, as it does in the node.
Status Planner::choose_options() {
  DQLITE_TRY(check_lock_name());
  if (service().launcher_options && !installed_) {
    DQLITE_TRY_VALUE(setup_.options, options_of_own_launcher(service(), request_.options));
    setup_.shares_environment = true;
  }

  // Version 0.30.0 has recorded `--tls off` for every node without a key that it took over, so a new cluster cannot rely on it.
  if (installed_ && !was_in_cluster() && request_.options.has("join") && setup_.options.value("tls") == "off")
    setup_.options = setup_.options.without({"tls"});

  if (token_) {
    RunOptions shared;
    for (const std::string& word : token_->options) shared.add_word(word);
    DQLITE_TRY(check_choices_beside_token(shared, request_.options));
    setup_.options = setup_.options.with(shared).with(setup_.options.local());
    setup_.first_machine = token_->first_machine;
  }
  DQLITE_TRY_VALUE(const RunOptions kept, without_unset(setup_.options, request_.unset));
  DQLITE_TRY_VALUE(const RunOptions changed, with_changes(kept, request_.options));
  DQLITE_TRY_VALUE(setup_.options, complete_options(changed));
  return Status::ok();
}

Status Planner::check_lock_name() const {
  const std::string name = request_.options.value("single");
  const std::string word = codec::lower_case(name);
  const bool is_switch = codec::means_off(word) || word == "none";
  if (!is_switch || setup_.options.value("single") == name) return Status::ok();
  return {
      Code::kInvalid,
      "--single=" + name + " would take a lock named '" + name +
          "'; did you mean --unset single, to run the service on every machine, or --single, to run it on one at a time?"};
}

// The node's unit and the other machines must know what dqlite-run would find out by itself. The trial checks the options further.
Status Planner::choose_paging() {
  RunOptions& options = setup_.options;
  if (token_ || options.has("paged") || options.has("allow_unreplicated")) return Status::ok();

  // A script may start the program.
  std::string cause;
  const std::vector<std::string> databases = ServiceData(options).databases();
  for (const LocalProcess& process : processes_) {
    if (cause.empty() && process.belongs_to_any(setup_.units()) && !process.opened_file(databases).empty())
      cause = process.why_unreachable();
  }

  if (cause.empty()) cause = why_program_unreachable(service());
  if (cause.empty()) return Status::ok();

  if (!has_options_for_pages(options)) return refusal(cause + "; " + remedy_for_unreachable(setup_));
  options.add("paged");
  return Status::ok();
}

// An existing node stays where it is.
Status Planner::choose_node_directory() {
  RunOptions& options = setup_.options;
  const std::string beside = ServiceData(options).directory();
  if (options.has("paged") && !options.has("node_directory") && !base::has_node(beside)) {
    DQLITE_TRY_VALUE(const std::string path, launcher::node_directory_path(setup_.default_node_directory()));
    options.add("node_directory", path);
  }

  const std::string directory = ServiceData(options).node_directory();
  if (directory != beside && !options.has("paged"))
    return refusal("--node-directory requires a database that is stored page by page; omit the option");

  const std::string earlier = installed_ ? ServiceData(installed_->options).node_directory() : beside;
  if (earlier == directory || (!base::has_node(earlier) && earlier != beside)) return Status::ok();
  return launcher::check_node_has_moved(earlier, directory, options.lock_name());
}

Status Planner::choose_files_and_ports() {
  if (setup_.options.has("paged") && !has_options_for_pages(setup_.options))
    return {Code::kInvalid,
            "--paged requires --single, --files DIR and --forward PORT:PROGRAM_PORT; add those options"};
  if (missing_choice(setup_.options).empty()) return Status::ok();

  std::vector<std::string> ports = ports_of(processes_, setup_.service);
  if (ports.empty()) ports = setup_.ports;  // a waiting machine runs no program
  DQLITE_TRY_VALUE(setup_.options, with_required_choices(setup_.options, request_, ports));
  return check_service(service(), setup_.options, /*is_main=*/true);
}

// A service that starts as root has no account of its own, and on a further machine there may be no data whose owner would show it.
Status Planner::choose_account(const ServiceData& data) {
  if (token_ && (!token_->layout.empty() || !installed_)) setup_.layout = token_->layout;

  const std::optional<Account> known = account_in(setup_.layout);
  const bool follows_first_machine =
      known && !has_own_user(service()) && (plan_.origin == Origin::kToken || data.databases().empty());
  DQLITE_TRY_VALUE(account_, follows_first_machine ? *known : data.account(service()));
  return token_ ? plan_.directories.provide(setup_.layout, account_) : Status::ok();
}

// --- checks ---

Status Planner::check_services() {
  for (const Service& each : plan_.services) {
    DQLITE_TRY(check_service(each, setup_.options, each.name == setup_.service));
    const std::string setting = ineffective_setting(each, setup_.options);
    if (!setting.empty()) return refusal(setting);
  }
  return Status::ok();
}

Status Planner::check_earlier_setup(const Setup& earlier, const ServiceData& data) const {
  const std::string undo = "; run 'dqlite-ctl setup --undo' first";
  const std::string database = earlier.options.value("database");
  if (database != setup_.options.value("database"))
    return refusal("it is set up for " + database +
                   "; give that as --database, or omit the option; to change it" + undo);
  if (token_ && !was_in_cluster())
    return refusal("it has a node with its own data, which cannot join another cluster" + undo);
  if (data.has_cluster_data() && !has_drop_in(setup_))
    return refusal("its drop-in was removed, so it may have written to the plain file" + undo);
  return Status::ok();
}

Status Planner::check_data(const ServiceData& data) const {
  const std::string remedy =
      "; correct --database, or start " + setup_.service + " once so that it creates its data";
  if (std::error_code ignored; !std::filesystem::is_directory(data.directory(), ignored))
    return {Code::kNotFound, "the directory " + data.directory() + " does not exist" + remedy};
  if (installed_) return Status::ok();

  if (::access(setup_.node_unit_path().c_str(), F_OK) == 0)
    return {Code::kRefused,
            "cannot write " + setup_.node_unit_path() + ": it is another unit; rename that unit"};
  if (plan_.origin == Origin::kNodeSetUpByHand) return data.check_other_users(setup_, /*allows_guests=*/true);

  const std::string node = base::locate_database(data.node_directory() + "/database").directory;
  if (base::has_node(node) && service().launcher_options)
    return refusal(node +
                   " has a node already; to take it over, run this without --token: dqlite-ctl setup " +
                   base::shell_word(setup_.service));
  if (base::has_node(node)) {
    return refusal(
        node +
        " has a node already, but the service's ExecStart= does not begin with dqlite-run. If that node is left over, rename " +
        node +
        "/dqlite-node. If it has the current data, put dqlite-run before the command, and repeat the setup, which then takes the node over");
  }

  const bool needs_data = !plan_.replaces_databases() && !setup_.options.has("restore");
  if (needs_data && data.databases().empty())
    return {Code::kNotFound, "there is no SQLite database at " + setup_.options.value("database") + remedy};
  return data.check_other_users(setup_, /*allows_guests=*/false);
}

Status Planner::check_ports() {
  for (const LocalProcess& process : processes_) {
    for (const launcher::ForwardRule& rule : setup_.options.forward_rules()) {
      const auto takes_port = [&](const base::Address& listener) { return listener.overlaps(rule.listen); };
      if (std::ranges::none_of(process.listeners, takes_port)) continue;

      // On a further machine, the program may get other settings with the cluster's files.
      if (rule.is_mapped() && !installed_ && !token_ && process.is_program_of(setup_.service)) {
        return refusal(setup_.service + " listens on " + rule.listen.text() +
                       ", which --forward needs; let it listen on port " + std::to_string(rule.program.port) +
                       " instead, and restart it");
      }
      if (process.belongs_to(setup_.service)) continue;
      return refusal(process.description() + " listens on " + rule.listen.text() +
                     ", which --forward needs; stop it, or choose another port");
    }
  }

  // An operator who repeats the setup for a program without any port confirms that it needs none.
  if (!installed_) setup_.ports = ports_of(processes_, setup_.service);
  if (installed_ && check_units(*installed_).is_without_port) setup_.ports.clear();
  return Status::ok();
}

// Runs after the trials, which have refused a value that dqlite-run does not accept. A value that is in use already is not tried,
// because the cluster reports on it, and an upgrade must be possible while the service fails.
Status Planner::check_health_option() {
  const std::string value = setup_.options.value("health_check");
  if (value.empty() || (installed_ && installed_->options.value("health_check") == value))
    return Status::ok();

  const Progress progress("trying the health check");
  const HealthTrial trial = try_health_check(setup_.options, ports_of(local_processes(), setup_.service));
  DQLITE_TRY(check_not_stopped());

  // The answer may depend on the data, as that of a page does which a new installation lacks.
  if (trial.is_hopeless && !plan_.replaces_databases()) return refusal(trial.problem);
  if (!trial.problem.empty()) plan_.warnings.push_back(trial.problem);
  return Status::ok();
}

// Prevents a second cluster.
Status Planner::check_first_machine() {
  const std::vector<base::Address> machines = setup_.options.machines();
  if (const std::string running = first_running_machine(machines); !running.empty()) {
    return {
        Code::kRefused,
        running +
            " is in use already. If that machine has the data, run 'dqlite-ctl setup --token' here; if this one "
            "has, run 'dqlite-ctl setup --undo' there; for another service, give the addresses another port"};
  }

  setup_.first_machine = own_machine(machines);
  if (machines.size() > 1 && (setup_.options.has("advertise") || !setup_.first_machine.empty()))
    return Status::ok();
  return {
      Code::kInvalid,
      "invalid --join '" + setup_.options.value("join") +
          "': it must list this machine and all others; if they reach this machine through NAT, add --advertise"};
}

// Requires a running machine, so that no cluster is formed only of machines that have renamed their databases.
Status Planner::check_further_machine(const Token& token) const {
  const std::vector<base::Address> machines = setup_.options.machines();
  if (first_running_machine(machines).empty()) {
    return {Code::kRefused,
            "no machine of the cluster can be reached at " + setup_.options.value("join") +
                "; check that the first machine is running, and open the port in the firewalls"};
  }

  const bool is_first_machine =
      !setup_.first_machine.empty() && own_machine(machines) == setup_.first_machine;
  if (!is_first_machine || cluster_has_database(machines, token.key, setup_.options.value("tls")))
    return Status::ok();
  return {
      Code::kRefused,
      "the token is this machine's own, and no other machine reports that it has the data; run 'dqlite-ctl setup --undo' on "
      "the other machines, and begin again here without --token"};
}

// --- the files ---

Status Planner::choose_key() {
  if (!setup_.options.needs_key()) return Status::ok();

  std::string& key = plan_.key;
  key = base::read_text_file(setup_.key_path()).value_or("");
  if (token_ && installed_ && !key.empty() && key != token_->key) {
    return {Code::kRefused,
            "the token does not have the key in " + setup_.key_path() +
                "; print a current token on the first machine, or run --undo here to join another cluster"};
  }
  if (token_) key = token_->key;
  if (!key.empty()) return Status::ok();

  if (!plan_.begins_cluster)
    return {
        Code::kRefused,
        setup_.key_path() + " is missing; run 'dqlite-ctl setup --token' with the token of another machine"};
  DQLITE_TRY_VALUE(const std::string text, new_key_text());
  key = base::key_file_of(text);
  return Status::ok();
}

bool Planner::has_new_files() const {
  const auto differs = [this](const char* name) {
    return installed_->options.values(name) != setup_.options.values(name);
  };
  return !installed_ || differs("files") || differs("files_exclude") || differs("paged");
}

void Planner::choose_layout(const ServiceData& data) {
  const bool has_other_files =
      installed_ && installed_->options.file_directories() != setup_.options.file_directories();
  if (!token_ && (setup_.layout.empty() || has_other_files))
    setup_.layout = describe_layout(setup_.options, account_);
  if (!setup_.options.has("join")) return;

  const std::string examples =
      "Copy those that the service needs, such as keys or an .htaccess that protects the database";
  if (const auto names = plan_.begins_cluster ? unreplicated_names(setup_.options) : Layout();
      !names.empty()) {
    plan_.warnings.push_back("these files in " + data.directory() +
                             " stay on this machine only: " + base::name_list(names, kMaxShownFiles) + ". " +
                             examples + ", or replicate them with --single --files " +
                             base::shell_word(data.directory()) + " --forward PORT:PROGRAM_PORT");
  }
  if (const auto paths =
          plan_.origin == Origin::kToken ? missing_files(setup_.layout, data.directory()) : Layout();
      !paths.empty())
    plan_.warnings.push_back("this machine lacks files that the first machine has: " +
                             base::name_list(paths, kMaxShownFiles) + ". " + examples);
}

void Planner::warn_of_units(const ServiceData& data) {
  const bool is_single = setup_.options.has("single");
  for (const Service& each : plan_.services) {
    if (each.precedes_service && setup_.options.has("join")) {
      plan_.warnings.push_back(each.name +
                               " will run on every machine before the service starts, like ExecStartPre=");
    } else if (each.is_job() && setup_.options.has("join")) {
      plan_.warnings.push_back(
          each.name + (is_single
                           ? " will run only on the active machine, so enable its timer on every machine"
                           : " will run on every machine on which its timer is enabled"));
    }
    if (is_single && !each.is_job() && !each.shares_privileges("ExecStop"))
      plan_.warnings.push_back(
          "ExecStop= of " + each.name +
          " has other privileges than ExecStart=, so a move to another machine sends only KillSignal=");

    const bool has_pre_start = !each.is_job() && !each.commands.at("ExecStartPre").empty();
    if (setup_.options.has("paged") && (has_pre_start || each.precedes_service))
      plan_.warnings.push_back(
          (has_pre_start ? "ExecStartPre=" : each.name) +
          " also runs on waiting machines, where its changes of the database are undone; start a migration from ExecStart=");
  }

  std::set<std::string> others;
  for (const LocalProcess& process : processes_) {
    const bool is_other_launcher =
        process.name == "dqlite-run" && !process.belongs_to_any(setup_.units()) && !process.service().empty();
    if (plan_.origin == Origin::kNodeSetUpByHand && is_other_launcher &&
        process.has_file_of_node(data.node_directory()))
      others.insert(process.service());
  }
  for (const std::string& unit : others)
    plan_.warnings.push_back(unit +
                             " also uses this node; if it only runs the node, stop and remove it afterwards");
}

// Without this check, the service would fail at its first change of such a database (vfs/sqlite/diverging_files.h).
Status Planner::check_other_databases(const ServiceData& data, const Machine& machine) {
  const RunOptions& options = setup_.options;
  const auto is_database = [&](const std::string& name) {
    return base::has_sqlite_header(data.directory() + "/" + name);
  };
  if (options.has("single") ||
      (!options.has("accept_loss") && std::ranges::none_of(unreplicated_names(options), is_database)))
    return Status::ok();

  DQLITE_TRY_VALUE(const std::vector<std::string> paths, find_refused_databases(setup_, service(), machine));
  if (paths.empty()) return Status::ok();

  const std::string names = base::name_list(paths, kMaxShownFiles);
  // The first machine may have imported them, and the token has the options of all machines.
  if (plan_.origin == Origin::kToken) {
    plan_.warnings.push_back(
        "the service cannot change these databases unless the cluster has imported them: " + names +
        ". For a local cache, repeat the setup on every machine with --accept-loss PATH");
    return Status::ok();
  }

  const std::string replication =
      base::has_node(data.directory())
          ? "stop the service on the machine whose copy is to be kept, and run there: sudo dqlite-ctl import --database " +
                base::shell_word(paths.front())
          : "give --database " + base::shell_word(data.directory() + "/");
  // The option replaces its earlier values.
  std::vector<std::string> accepted = options.values("accept_loss");
  accepted.insert(accepted.end(), paths.begin(), paths.end());
  const std::string acceptance = accepted.size() > kMaxShownFiles
                                     ? "--accept-loss " + base::shell_word(data.directory())
                                     : base::join(accepted, " ", [](const std::string& path) {
                                         return "--accept-loss " + base::shell_word(path);
                                       });
  return refusal("these databases are not replicated, and would differ on each machine: " + names +
                 kNextLine + "To replicate them, " + replication + kNextLine +
                 "If they are local caches or backups, add: " + acceptance);
}

Status Planner::plan_files(const ServiceData& data) {
  for (const Service& each : plan_.services) {
    if (each.property("NeedDaemonReload") == "yes")
      return {Code::kRefused,
              "the files of " + each.name + " have changed; run 'systemctl daemon-reload' first"};
  }
  if (plan_.replaces_databases()) setup_.kept_suffix = data.free_suffix();

  DQLITE_TRY_VALUE(const std::string launcher, launcher::find_library("dqlite-run"));
  const Machine machine{launcher, data.node_directory(), account_};
  DQLITE_TRY(check_other_databases(data, machine));
  DQLITE_TRY(plan_.directories.provide_like(data.node_directory(), data.directory(), account_));

  // Later, the database is the active machine's, and a stopped service would start on another machine during the conversion.
  plan_.switches_to_wal = plan_.origin == Origin::kOwnData && setup_.options.has("paged") &&
                          !request_.keeps_journal &&
                          launcher::has_rollback_journal(setup_.options.value("database"));

  std::vector<SetupFile>& changes = plan_.changes;
  if (!plan_.key.empty()) changes.push_back({setup_.key_path(), plan_.key, account_.uid});
  if (setup_.options.is_on("files")) changes.push_back({setup_.sysctl_path(), inotify_limits_text(setup_)});
  for (const Service& each : plan_.services)
    changes.push_back({drop_in_path(each.name), drop_in_text(setup_, each, machine)});
  changes.push_back({setup_.order_unit_path(), order_unit_text(setup_, machine)});
  changes.push_back({setup_.node_unit_path(), node_unit_text(setup_, service(), machine)});
  std::erase_if(changes, is_installed);
  if (changes.empty()) return Status::ok();

  const std::string former_archive = plan_.installed ? plan_.installed->options.value("archive") : "";
  const bool has_other_archive =
      setup_.options.is_on("archive") && setup_.options.value("archive") != former_archive;
  NodeStart start = has_other_archive ? NodeStart::kWithOtherArchive : NodeStart::kAsBefore;
  if (plan_.origin == Origin::kOwnData) start = NodeStart::kWithOwnData;
  if (plan_.replaces_databases()) start = NodeStart::kEmpty;
  const Progress progress("checking " + setup_.service);
  DQLITE_TRY_VALUE(const std::vector<std::string> warnings,
                   run_trials(setup_, plan_.services, machine, start, has_new_files()));
  plan_.warnings.insert(plan_.warnings.end(), warnings.begin(), warnings.end());
  return Status::ok();
}

}  // namespace

Status make_plan(const SetupRequest& request, const std::optional<Token>& token, SetupPlan& plan) {
  return Planner(request, token, plan).run();
}

}  // namespace dqlite::ctl
