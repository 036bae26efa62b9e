#include "extension/programs/ctl/setup/setup_plan.h"

#include <algorithm>
#include <set>

#include "codec/base/text/key_text.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/key_choice.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/setup/drop_in.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/trial_verdict.h"
#include "extension/programs/ctl/terminal/table.h"

namespace dqlite::ctl {
namespace {

using Origin = SetupPlan::Origin;
using Question = SetupQuestion;

constexpr size_t kMaxShownFiles = 10;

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

bool is_installed(const SetupFile& file, const InstalledFiles& files) {
  const auto found = files.find(file.path);
  if (found == files.end() || found->second.content != file.content) return false;
  return !file.reader || file.reader == found->second.reader;
}

// Each step returns a refusal, or adds to `plan_`, or leaves a question in it.
class Planner {
 public:
  Planner(const SetupRequest& request, const SetupFacts& facts, SetupPlan& plan)
      : request_(request), facts_(facts), plan_(plan) {}

  Status run();

 private:
  [[nodiscard]] const Service& service() const { return facts_.services.front(); }
  [[nodiscard]] Status refusal(const std::string& obstacle) const {
    return {Code::kRefused, "cannot set up " + setup_.service + ": " + obstacle};
  }
  [[nodiscard]] bool was_in_cluster() const { return installed_ && installed_->options.has("join"); }

  // Returns a failure, so that no further step runs.
  Status ask(Question question) {
    plan_.question = question;
    return Status::unexplained(Code::kBusy);
  }
  Status need(Question question) { return facts_.answered.contains(question) ? Status::ok() : ask(question); }

  Status choose_units();
  Status choose_options();
  Status take_over_options();
  [[nodiscard]] Status check_lock_name() const;
  Status choose_paging();
  Status choose_node_directory();
  Status choose_files_and_ports();
  Status choose_account();
  Status check_data();
  [[nodiscard]] Status check_earlier_setup(const Setup& earlier) const;
  Status check_services();
  Status check_ports();
  Status check_first_machine();
  Status check_further_machine();
  Status choose_key();
  void choose_layout();
  void warn_of_units();
  Status check_other_databases();
  Status plan_files();
  Status check_trials();
  Status check_health_option();

  const SetupRequest& request_;
  const SetupFacts& facts_;
  SetupPlan& plan_;
  const std::optional<Token>& token_ = facts_.token;
  Setup& setup_ = plan_.setup;
  std::optional<Setup>& installed_ = plan_.installed;
};

Status Planner::run() {
  DQLITE_TRY(choose_units());
  DQLITE_TRY(choose_options());
  DQLITE_TRY(check_services());
  DQLITE_TRY(need(Question::kDatabase));
  DQLITE_TRY(choose_paging());
  DQLITE_TRY(choose_node_directory());

  const bool is_by_hand = service().launcher_options && facts_.has_node && !token_;
  plan_.origin = must_restore(setup_.options) ? Origin::kArchive : Origin::kOwnData;
  if (token_) plan_.origin = Origin::kToken;
  if (is_by_hand) plan_.origin = Origin::kNodeSetUpByHand;
  if (installed_) plan_.origin = Origin::kEarlierSetup;
  plan_.begins_cluster =
      !token_ && setup_.options.has("join") && !was_in_cluster() && plan_.origin != Origin::kNodeSetUpByHand;

  DQLITE_TRY(choose_account());
  DQLITE_TRY(check_data());
  if (installed_) DQLITE_TRY(check_earlier_setup(*installed_));
  DQLITE_TRY(choose_files_and_ports());
  DQLITE_TRY(check_ports());
  if (plan_.begins_cluster) DQLITE_TRY(check_first_machine());
  if (token_ && !installed_) DQLITE_TRY(check_further_machine());
  DQLITE_TRY(choose_key());
  DQLITE_TRY(plan_files());
  DQLITE_TRY(check_trials());
  DQLITE_TRY(check_health_option());

  if (!request_.prints_token || setup_.options.has("join")) return Status::ok();
  return {Code::kInvalid, "there is no token: " + setup_.service +
                              " is set up for a single machine; add --join with all machines"};
}

// --- what is wanted ---

// A unit whose database has a node of a setup already becomes a further unit of that setup.
Status Planner::choose_units() {
  DQLITE_TRY(need(Question::kSetups));
  std::vector<std::string> names = token_ ? base::parts_of(token_->units, " ") : std::vector<std::string>();
  for (size_t index = 0; index < facts_.named_units.size(); index++) {
    DQLITE_TRY_VALUE(const Service named, facts_.named_units[index]);
    if (token_ && index == 0 && !std::ranges::contains(names, named.name))
      return {Code::kRefused,
              formatted("the token is for {}, not for {}; check both", token_->units, named.name)};
    names.push_back(named.name);
  }

  for (const std::string& name : names) {
    const std::optional<Setup> found = setup_of_unit(facts_.setups, name);
    if (found && installed_ && found->service != installed_->service)
      return {Code::kRefused, name + " belongs to another setup than " + installed_->service +
                                  "; a unit can use only one node"};
    if (found) installed_ = found;
  }
  if (!installed_) installed_ = facts_.setup_of_database;

  setup_ = installed_.value_or(Setup{names.front()});
  for (const std::string& name : names) {
    if (!std::ranges::contains(setup_.units(), name)) setup_.further_units.push_back(name);
  }
  return need(Question::kUnits);
}

// An option that is not given again stays, as it does in the node.
Status Planner::choose_options() {
  DQLITE_TRY(check_lock_name());
  if (service().launcher_options && !installed_) DQLITE_TRY(take_over_options());

  // Version 0.30.0 has recorded `--tls off` for every node without a key that it took over, so a new cluster cannot rely on it.
  if (installed_ && !was_in_cluster() && request_.options.has("join") && setup_.options.value("tls") == "off")
    setup_.options = setup_.options.without({"tls"});

  if (token_) {
    RunOptions shared;
    for (const std::string& word : token_->options) shared.add_word(word);
    DQLITE_TRY(check_choices_beside_token(shared, request_.options));
    setup_.options = setup_.options.with(shared).with(setup_.options.local());
    setup_.first_machine = token_->first_machine;
    if (!token_->layout.empty() || !installed_) setup_.layout = token_->layout;
  }
  DQLITE_TRY_VALUE(const RunOptions kept, without_unset(setup_.options, request_.unset));
  DQLITE_TRY_VALUE(const RunOptions changed, with_changes(kept, request_.options));
  DQLITE_TRY_VALUE(setup_.options, complete_options(changed));
  return Status::ok();
}

// The operator's options take precedence over those of the service's own launcher, and those over what the node has stored.
Status Planner::take_over_options() {
  DQLITE_TRY(need(Question::kOwnLauncher));
  const OwnLauncher& own = facts_.own_launcher;
  const std::string failure = "cannot take over the node of " + service().name;
  if (own.has_key_in_variable)
    return {Code::kRefused,
            failure +
                ": DQLITE_TLS has the key itself; save the key in a file, and set the variable to its path"};
  DQLITE_TRY(own.options.status().in(failure));

  RunOptions& options = setup_.options;
  options = own.options->with(request_.options);
  setup_.shares_environment = true;
  if (!own.stored) return Status::ok();

  if (options.has("join") && !options.has("listen"))
    return {Code::kInvalid,
            failure + ": its address is unknown; add --listen with the address that the node has now"};

  options = own.stored->with(options);
  if (!options.needs_key()) return Status::ok();
  return {Code::kRefused, failure + ": it has no key; repeat the setup with " + codec::kStepForKeylessMember};
}

Status Planner::check_lock_name() const {
  const std::string name = request_.options.value("single");
  const std::string word = codec::lower_case(name);
  const bool is_switch = codec::means_off(word) || word == "none";
  if (!is_switch || setup_.options.value("single") == name) return Status::ok();
  return {Code::kInvalid,
          formatted("--single={} would take a lock named '{}'; did you mean --unset single, to run the "
                    "service on every machine, or --single, to run it on one at a time?",
                    name, name)};
}

// The node's unit and the other machines must know what dqlite-run would find out by itself. The trial checks the options further.
Status Planner::choose_paging() {
  RunOptions& options = setup_.options;
  if (token_ || options.has("paged") || options.has("allow_unreplicated")) return Status::ok();

  DQLITE_TRY(need(Question::kProgram));
  if (facts_.why_unreachable.empty()) return Status::ok();

  if (!has_options_for_pages(options))
    return refusal(facts_.why_unreachable + "; " + remedy_for_unreachable(facts_.directory));
  options.add("paged");
  return Status::ok();
}

// An existing node stays where it is.
Status Planner::choose_node_directory() {
  RunOptions& options = setup_.options;
  if (options.has("paged") && !options.has("node_directory") && !facts_.has_node_beside_database) {
    DQLITE_TRY_VALUE(const std::string path, facts_.default_node_directory);
    options.add("node_directory", path);
  }

  plan_.machine.directory = options.value("node_directory");
  if (plan_.machine.directory.empty()) plan_.machine.directory = facts_.directory;
  if (plan_.machine.directory != facts_.directory && !options.has("paged"))
    return refusal("--node-directory requires a database that is stored page by page; omit the option");

  DQLITE_TRY(need(Question::kNode));
  return facts_.node_move;
}

Status Planner::choose_files_and_ports() {
  if (setup_.options.has("paged") && !has_options_for_pages(setup_.options))
    return {Code::kInvalid,
            "--paged requires --single, --files DIR and --forward PORT:PROGRAM_PORT; add those options"};
  if (missing_choice(setup_.options).empty()) return Status::ok();

  std::vector<std::string> ports = ports_of(facts_.processes, setup_.service);
  if (ports.empty()) ports = setup_.ports;  // a waiting machine runs no program

  const bool may_ask = facts_.can_ask && !request_.is_confirmed && !request_.reads_token;
  for (const std::string name : {"files", "forward"}) {
    if (missing_choice(setup_.options) != name) continue;

    plan_.choice = name == "files" ? files_choice(setup_.options, facts_.directory, facts_.other_names, ports)
                                   : forward_choice(ports);
    if (!may_ask) return refuse_without(plan_.choice, request_);
    if (!facts_.choices.contains(name)) return ask(Question::kChoice);
    DQLITE_TRY_VALUE(setup_.options, with_changes(setup_.options, facts_.choices.at(name)));
  }

  if (!missing_choice(setup_.options).empty()) return refuse_without(forward_choice(ports), request_);
  return check_service(service(), setup_.options, /*is_main=*/true);
}

// A service that starts as root has no account of its own, and on a further machine there may be no data whose owner would show it.
Status Planner::choose_account() {
  const std::optional<Account>& known = facts_.layout_account;
  const bool follows_first_machine =
      known && !has_own_user(service()) && (plan_.origin == Origin::kToken || !facts_.has_database);
  DQLITE_TRY_VALUE(plan_.machine.account, follows_first_machine ? *known : facts_.own_account);
  return Status::ok();
}

// --- checks ---

Status Planner::check_services() {
  for (const Service& each : facts_.services) {
    DQLITE_TRY(check_service(each, setup_.options, each.name == setup_.service));
    const std::string setting = ineffective_setting(each, setup_.options);
    if (!setting.empty()) return refusal(setting);
  }
  return Status::ok();
}

Status Planner::check_earlier_setup(const Setup& earlier) const {
  const std::string undo = "; run 'dqlite-ctl setup --undo' first";
  const std::string database = earlier.options.value("database");
  if (database != setup_.options.value("database"))
    return refusal("it is set up for " + database +
                   "; give that as --database, or omit the option; to change it" + undo);
  if (token_ && !was_in_cluster())
    return refusal("it has a node with its own data, which cannot join another cluster" + undo);
  if (facts_.has_cluster_data && !facts_.setup_files.contains(drop_in_path(setup_.service)))
    return refusal("its drop-in was removed, so it may have written to the plain file" + undo);
  return Status::ok();
}

Status Planner::check_data() {
  DQLITE_TRY(need(Question::kDataDirectory));
  const std::string remedy =
      "; correct --database, or start " + setup_.service + " once so that it creates its data";
  if (!facts_.has_directory)
    return {Code::kNotFound, "the directory " + facts_.directory + " does not exist" + remedy};
  if (installed_) return Status::ok();

  if (facts_.setup_files.contains(setup_.node_unit_path()))
    return {Code::kRefused,
            "cannot write " + setup_.node_unit_path() + ": it is another unit; rename that unit"};
  if (plan_.origin == Origin::kNodeSetUpByHand) return facts_.other_users;

  const std::string& node = facts_.nearest_node;
  if (!node.empty() && service().launcher_options)
    return refusal(node +
                   " has a node already; to take it over, run this without --token: dqlite-ctl setup " +
                   base::shell_word(setup_.service));
  if (!node.empty()) {
    return refusal(
        node +
        " has a node already, but the service's ExecStart= does not begin with dqlite-run. If that node is left over, rename " +
        node +
        "/dqlite-node. If it has the current data, put dqlite-run before the command, and repeat the setup, which then takes the node over");
  }

  const bool needs_data = !plan_.replaces_databases() && !setup_.options.has("restore");
  if (needs_data && !facts_.has_database)
    return {Code::kNotFound, "there is no SQLite database at " + setup_.options.value("database") + remedy};
  return facts_.other_users;
}

Status Planner::check_ports() {
  for (const LocalProcess& process : facts_.processes) {
    for (const launcher::ForwardRule& rule : setup_.options.forward_rules()) {
      const auto takes_port = [&](const base::Address& listener) { return listener.overlaps(rule.listen); };
      if (std::ranges::none_of(process.listeners, takes_port)) continue;

      // On a further machine, the program may get other settings with the cluster's files.
      if (rule.is_mapped() && !installed_ && !token_ && process.is_program_of(setup_.service)) {
        return refusal(formatted(
            "{} listens on {}, which --forward needs; let it listen on port {} instead, and restart it",
            setup_.service, rule.listen.text(), rule.program.port));
      }
      if (process.belongs_to(setup_.service)) continue;
      return refusal(process.description() + " listens on " + rule.listen.text() +
                     ", which --forward needs; stop it, or choose another port");
    }
  }

  if (!installed_) setup_.ports = ports_of(facts_.processes, setup_.service);
  return Status::ok();
}

// Prevents a second cluster.
Status Planner::check_first_machine() {
  DQLITE_TRY(need(Question::kMachines));
  if (!facts_.running_machine.empty()) {
    return {
        Code::kRefused,
        facts_.running_machine +
            " is in use already. If that machine has the data, run 'dqlite-ctl setup --token' here; if this one "
            "has, run 'dqlite-ctl setup --undo' there; for another service, give the addresses another port"};
  }

  setup_.first_machine = facts_.own_machine;
  if (setup_.options.machines().size() > 1 &&
      (setup_.options.has("advertise") || !setup_.first_machine.empty()))
    return Status::ok();
  return {
      Code::kInvalid,
      "invalid --join '" + setup_.options.value("join") +
          "': it must list this machine and all others; if they reach this machine through NAT, add --advertise"};
}

// Requires a running machine, so that no cluster is formed only of machines that have renamed their databases.
Status Planner::check_further_machine() {
  DQLITE_TRY(need(Question::kMachines));
  if (facts_.running_machine.empty()) {
    return {Code::kRefused,
            "no machine of the cluster can be reached at " + setup_.options.value("join") +
                "; check that the first machine is running, and open the port in the firewalls"};
  }

  const bool is_first_machine = !setup_.first_machine.empty() && facts_.own_machine == setup_.first_machine;
  if (!is_first_machine || facts_.cluster_has_database) return Status::ok();
  return {
      Code::kRefused,
      "the token is this machine's own, and no other machine reports that it has the data; run 'dqlite-ctl setup --undo' on "
      "the other machines, and begin again here without --token"};
}

// --- the files ---

Status Planner::choose_key() {
  if (!setup_.options.needs_key()) return Status::ok();

  std::string& key = plan_.key;
  if (facts_.setup_files.contains(setup_.key_path())) key = facts_.setup_files.at(setup_.key_path()).content;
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
  DQLITE_TRY_VALUE(const std::string text, facts_.new_key);
  key = base::key_file_of(text);
  return Status::ok();
}

void Planner::choose_layout() {
  const bool has_other_files =
      installed_ && installed_->options.file_directories() != setup_.options.file_directories();
  if (!token_ && (setup_.layout.empty() || has_other_files)) setup_.layout = facts_.layout;
  if (!setup_.options.has("join")) return;

  const std::string examples =
      "Copy those that the service needs, such as keys or an .htaccess that protects the database";
  if (plan_.begins_cluster && !facts_.unreplicated_names.empty()) {
    plan_.warnings.push_back(
        formatted("these files in {} stay on this machine only: {}. {}, or replicate them with --single "
                  "--files {} --forward PORT:PROGRAM_PORT",
                  facts_.directory, base::name_list(facts_.unreplicated_names, kMaxShownFiles), examples,
                  base::shell_word(facts_.directory)));
  }
  if (plan_.origin == Origin::kToken && !facts_.missing_files.empty())
    plan_.warnings.push_back("this machine lacks files that the first machine has: " +
                             base::name_list(facts_.missing_files, kMaxShownFiles) + ". " + examples);
}

void Planner::warn_of_units() {
  const bool is_single = setup_.options.has("single");
  for (const Service& each : facts_.services) {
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
  for (const LocalProcess& process : facts_.processes) {
    const bool is_other_launcher =
        process.name == "dqlite-run" && !process.belongs_to_any(setup_.units()) && !process.service().empty();
    if (plan_.origin == Origin::kNodeSetUpByHand && is_other_launcher &&
        process.has_file_of_node(plan_.machine.directory))
      others.insert(process.service());
  }
  for (const std::string& unit : others)
    plan_.warnings.push_back(unit +
                             " also uses this node; if it only runs the node, stop and remove it afterwards");
}

// Without this check, the service would fail at its first change of such a database (vfs/sqlite/diverging_files.h).
Status Planner::check_other_databases() {
  const RunOptions& options = setup_.options;
  if (options.has("single") || (!options.has("accept_loss") && !facts_.has_unreplicated_database))
    return Status::ok();

  DQLITE_TRY(need(Question::kRefusedDatabases));
  const std::vector<std::string>& paths = facts_.refused_databases;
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
      facts_.has_node_beside_database
          ? "stop the service on the machine whose copy is to be kept, and run there: sudo dqlite-ctl import --database " +
                base::shell_word(paths.front())
          : "give --database " + base::shell_word(facts_.directory + "/");
  // The option replaces its earlier values.
  std::vector<std::string> accepted = options.values("accept_loss");
  accepted.insert(accepted.end(), paths.begin(), paths.end());
  const std::string acceptance = accepted.size() > kMaxShownFiles
                                     ? "--accept-loss " + base::shell_word(facts_.directory)
                                     : base::join(accepted, " ", [](const std::string& path) {
                                         return "--accept-loss " + base::shell_word(path);
                                       });
  return refusal(
      formatted("these databases are not replicated, and would differ on each machine: {}{}To replicate "
                "them, {}{}If they are local caches or backups, add: {}",
                names, kNextLine, replication, kNextLine, acceptance));
}

Status Planner::plan_files() {
  for (const Service& each : facts_.services) {
    if (each.property("NeedDaemonReload") == "yes")
      return {Code::kRefused,
              "the files of " + each.name + " have changed; run 'systemctl daemon-reload' first"};
  }

  DQLITE_TRY(need(Question::kFiles));
  plan_.machine.launcher = facts_.launcher;
  if (plan_.replaces_databases()) setup_.kept_suffix = facts_.free_suffix;
  // An operator who repeats the setup for a program without any port confirms that it needs none.
  if (facts_.is_without_port) setup_.ports.clear();

  choose_layout();
  warn_of_units();
  DQLITE_TRY(check_other_databases());

  // Later, the database is the active machine's, and a stopped service would start on another machine during the conversion.
  plan_.switches_to_wal = plan_.origin == Origin::kOwnData && setup_.options.has("paged") &&
                          !request_.keeps_journal && facts_.has_rollback_journal;

  const Machine& machine = plan_.machine;
  std::vector<SetupFile>& changes = plan_.changes;
  if (!plan_.key.empty()) changes.push_back({setup_.key_path(), plan_.key, machine.account.uid});
  if (setup_.options.is_on("files")) changes.push_back({setup_.sysctl_path(), facts_.inotify_limits});
  for (const Service& each : facts_.services)
    changes.push_back({drop_in_path(each.name), drop_in_text(setup_, each, machine)});
  changes.push_back({setup_.order_unit_path(), order_unit_text(setup_, machine)});
  changes.push_back({setup_.node_unit_path(), node_unit_text(setup_, service(), machine)});
  std::erase_if(changes, [this](const SetupFile& file) { return is_installed(file, facts_.setup_files); });
  return need(Question::kNodeDirectory);
}

Status Planner::check_trials() {
  if (plan_.changes.empty()) return Status::ok();

  const auto differs = [this](const char* name) {
    return !installed_ || installed_->options.values(name) != setup_.options.values(name);
  };
  plan_.has_new_files = differs("files") || differs("files_exclude") || differs("paged");

  const std::string former_archive = installed_ ? installed_->options.value("archive") : "";
  if (setup_.options.is_on("archive") && setup_.options.value("archive") != former_archive)
    plan_.node_start = NodeStart::kWithOtherArchive;
  if (plan_.origin == Origin::kOwnData) plan_.node_start = NodeStart::kWithOwnData;
  if (plan_.replaces_databases()) plan_.node_start = NodeStart::kEmpty;

  DQLITE_TRY(need(Question::kTrials));
  plan_.warnings.insert(plan_.warnings.end(), facts_.trial_warnings.begin(), facts_.trial_warnings.end());
  return Status::ok();
}

// Runs after the trials, which have refused a value that dqlite-run does not accept. A value that is in use already is not tried,
// because the cluster reports on it, and an upgrade must be possible while the service fails.
Status Planner::check_health_option() {
  const std::string value = setup_.options.value("health_check");
  if (value.empty() || (installed_ && installed_->options.value("health_check") == value))
    return Status::ok();

  DQLITE_TRY(need(Question::kHealth));
  const HealthVerdict verdict = judge_health_check(value, facts_.health, facts_.ports_during_health_check);

  // The answer may depend on the data, as that of a page does which a new installation lacks.
  if (verdict.is_hopeless && !plan_.replaces_databases()) return refusal(verdict.problem);
  if (!verdict.problem.empty()) plan_.warnings.push_back(verdict.problem);
  return Status::ok();
}

}  // namespace

Result<SetupPlan> plan_setup(const SetupRequest& request, const SetupFacts& facts) {
  SetupPlan plan;
  Status outcome = Planner(request, facts, plan).run();
  if (!outcome.is_ok() && !plan.question) return outcome;
  return plan;
}

}  // namespace dqlite::ctl
