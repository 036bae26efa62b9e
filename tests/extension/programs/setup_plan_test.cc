// The plan of `dqlite-ctl setup` and its steps. The model machine checks the preconditions of each step.
#include "extension/programs/ctl/setup/setup_plan.h"

#include "tests/extension/programs/model_machine.h"

namespace dqlite::ctl {
namespace {

using Origin = SetupPlan::Origin;

constexpr const char* kFilesLine =
    "app.service --database=/data/app.db --join=10.0.0.1,10.0.0.2 --single --files=/data --forward=8080:8000";

struct SetupFixture : Utest {
  ModelMachine machine;
  SetupFacts& given = machine.given;

  void check_refusal(const std::string& line, Code code, const char* phrase) {
    const Status refusal = machine.plan(line).status();
    STRCMP_CONTAINS(phrase, base::one_line(refusal.message()).c_str());
    CHECK(refusal.code() == code);
  }
  std::string steps(const std::string& line) {
    return text_of_steps(machine.steps_of(machine.accepted(line)));
  }
  std::string options(const std::string& line) {
    return base::join(machine.accepted(line).setup.options.words(), " ");
  }
  std::string warnings(const std::string& line) { return base::join(machine.accepted(line).warnings, "\n"); }
  void receive_token(const std::string& line = kPairLine) {
    machine.receive_token(ModelMachine().accepted(line));
  }
  void add_listener(const std::string& unit, uint16_t port) {
    given.processes.push_back(
        {.id = "12", .name = "web", .control_groups = "0::/" + unit + "\n", .listeners = {{"", port}}});
  }
};

std::string alone_with(const std::string& more) {
  return std::string(kAloneLine) + " " + more;
}
std::string pair_with(const std::string& more) {
  return std::string(kPairLine) + " " + more;
}

TEST_GROUP_BASE(SetupPlan, SetupFixture){};

TEST(SetupPlan, the_first_machine_begins_a_cluster_with_its_own_data) {
  add_listener("app.service", 8000);
  const SetupPlan plan = machine.accepted(kPairLine);
  CHECK(plan.origin == Origin::kOwnData && plan.begins_cluster && plan.node_start == NodeStart::kWithOwnData);
  STRCMP_CONTAINS("secret", plan.key.c_str());
  CHECK(plan.changes.front().reader == 33U);
  STRCMP_CONTAINS("FirstMachine=10.0.0.1:9001\nPorts=8000\nLayout=account app",
                  plan.changes.back().content.c_str());
  STRCMP_EQUAL(
      "stop app.service, write /etc/dqlite/app.key, write app.service.d/zz-dqlite.conf, reload, "
      "write dqlite-app.order.service, write dqlite-app.service, clear warning, enable dqlite-app.service, start node, start app.service",
      steps(kPairLine).c_str());
}

TEST(SetupPlan, a_single_machine_has_no_key_and_probes_no_address) {
  const SetupPlan plan = machine.accepted(kAloneLine);
  CHECK(plan.key.empty() && !plan.begins_cluster && !machine.was_asked(SetupQuestion::kMachines));
}

TEST(SetupPlan, a_further_machine_renames_its_databases_before_its_node_can_start) {
  receive_token();
  given.own_account = Account{"app", "", 44};
  const SetupPlan plan = machine.accepted("");
  CHECK(plan.origin == Origin::kToken && !plan.begins_cluster && plan.node_start == NodeStart::kEmpty);
  CHECK(plan.key == given.token->key && plan.setup.layout == given.token->layout &&
        plan.machine.account.uid == 44);
  STRCMP_EQUAL(".orig", plan.setup.kept_suffix.c_str());
  STRCMP_CONTAINS("rename databases, write dqlite-app.service", steps("").c_str());
}

TEST(SetupPlan, a_service_of_root_gets_the_account_of_the_first_machine) {
  receive_token();
  given.layout_account = Account{"www", "", 55};
  STRCMP_EQUAL("app", machine.accepted("").machine.account.user.c_str());

  machine.units["app.service"].properties.erase("User");
  STRCMP_EQUAL("www", machine.accepted("").machine.account.user.c_str());
}

TEST(SetupPlan, only_a_required_restore_replaces_the_own_data) {
  CHECK(machine.accepted(alone_with("--restore=required")).origin == Origin::kArchive);
  STRCMP_CONTAINS("rename databases", steps(alone_with("--restore-from=/other")).c_str());

  machine.has_database = false;
  CHECK(machine.accepted(alone_with("--restore=latest")).origin == Origin::kOwnData);
}

TEST(SetupPlan, further_units_stop_first_and_only_a_disabled_server_is_enabled) {
  machine.install("worker.service");
  machine.install("job.service", "Type=oneshot");
  machine.enabled.clear();
  const std::string text = steps(alone_with("worker.service job.service"));
  CHECK(text.starts_with("stop job.service, stop worker.service, stop app.service, write"));
  STRCMP_CONTAINS("enable dqlite-app.service app.service worker.service, start node, start app.service",
                  text.c_str());
}

TEST(SetupPlan, an_unreachable_program_is_stored_page_by_page) {
  given.why_unreachable = "/bin/app is static";
  given.has_rollback_journal = true;
  STRCMP_CONTAINS("--node-directory=/var/lib/dqlite/app --paged", options(kFilesLine).c_str());
  STRCMP_CONTAINS("stop app.service, switch to WAL, write", steps(kFilesLine).c_str());
  STRCMP_CONTAINS("raise limits", steps(kFilesLine).c_str());
  CHECK_FALSE(machine.accepted(std::string(kFilesLine) + " --keep-journal").switches_to_wal);

  CHECK_FALSE(machine.accepted(alone_with("--allow-unreplicated")).setup.options.has("paged"));
  CHECK_FALSE(machine.was_asked(SetupQuestion::kProgram));

  receive_token(std::string(kFilesLine) + " --paged");
  CHECK_FALSE(machine.accepted("").switches_to_wal);
}

TEST(SetupPlan, the_operator_is_asked_for_the_files_and_then_for_the_ports) {
  given.can_ask = true;
  given.choices = {{"files", request_of("--files=/data").options},
                   {"forward", request_of("--forward=80:81").options}};
  STRCMP_CONTAINS("--files=/data --forward=80:81", options(alone_with("--single")).c_str());

  given.choices = {{"files", request_of("--files=off").options}};
  STRCMP_CONTAINS("--files=off --single", options(alone_with("--single")).c_str());
}

TEST(SetupPlan, the_warnings_keep_their_order) {
  machine.install("job.service", "Type=oneshot");
  given.unreplicated_names = {".htaccess"};
  given.trial_warnings = {"of the trial"};
  given.health = launcher::HealthResult::failed(launcher::HealthResult::Cause::kUnhealthy, "status 503");

  const std::vector<std::string> all =
      machine.accepted(pair_with("job.service --single --files=off --health-check=80")).warnings;
  LONGS_EQUAL(4, all.size());
  STRCMP_CONTAINS("stay on this machine only: .htaccess", all[0].c_str());
  STRCMP_CONTAINS("job.service will run only on the active machine", all[1].c_str());
  STRCMP_EQUAL("of the trial", all[2].c_str());
  STRCMP_CONTAINS("status 503", all[3].c_str());
}

TEST(SetupPlan, a_further_machine_is_only_warned_of_what_depends_on_its_own_data) {
  receive_token(pair_with("--accept-loss=/data/a.db"));
  given.missing_files = {"/data/.htaccess"};
  given.refused_databases = {"/data/queue.db"};
  STRCMP_CONTAINS("lacks files that the first machine has: /data/.htaccess", warnings("").c_str());
  STRCMP_CONTAINS("unless the cluster has imported them: /data/queue.db", warnings("").c_str());

  receive_token(pair_with("--single --files=off --health-check=80"));
  given.health = launcher::HealthResult::failed(launcher::HealthResult::Cause::kRejected, "status 404");
  STRCMP_CONTAINS("status 404", warnings("").c_str());
}

TEST_GROUP_BASE(SetupRefusal, SetupFixture){};

// Each test adds obstacles, and each new obstacle must be the one that is reported.
TEST(SetupRefusal, on_the_first_machine) {
  std::string line = alone_with("--print-token");
  check_refusal(line, Code::kInvalid, "there is no token");

  line = pair_with("--health-check=80");
  given.health = launcher::HealthResult::failed(launcher::HealthResult::Cause::kRejected, "status 401");
  check_refusal(line, Code::kRefused, "without a login");

  given.has_unreplicated_database = true;
  given.refused_databases = {"/data/queue.db"};
  check_refusal(line, Code::kRefused, "add: --accept-loss /data/queue.db");
  CHECK_FALSE(machine.was_asked(SetupQuestion::kNodeDirectory));

  machine.unloaded_files.insert(drop_in_path("app.service"));
  check_refusal(line, Code::kRefused, "run 'systemctl daemon-reload' first");

  given.new_key = Status(Code::kIo, "no random numbers");
  check_refusal(line, Code::kIo, "no random numbers");

  given.own_machine = "";
  check_refusal(line, Code::kInvalid, "it must list this machine and all others");

  given.running_machine = "10.0.0.2:9001";
  check_refusal(line, Code::kRefused, "10.0.0.2:9001 is in use already");

  line += " --forward=80:81";
  add_listener("nginx.service", 80);
  check_refusal(line, Code::kRefused, "process 12 (web) listens on");

  given.processes.clear();
  add_listener("app.service", 80);
  check_refusal(line, Code::kRefused, "let it listen on port 81 instead");

  line += " --single";
  given.other_names = {"uploads"};
  check_refusal(line, Code::kInvalid, "beside the database in /data: uploads");
  check_refusal(line + " --paged", Code::kInvalid, "--paged requires --single");

  given.other_users = {Code::kRefused, "in use by process 5"};
  check_refusal(line, Code::kRefused, "in use by process 5");

  machine.has_database = false;
  check_refusal(line, Code::kNotFound, "there is no SQLite database at /data/app.db");

  machine.has_node = true;
  check_refusal(line, Code::kRefused, "does not begin with dqlite-run");

  machine.files[kNodeUnitPath] = {kNodeUnitPath, "[Service]\n"};
  check_refusal(line, Code::kRefused, "it is another unit");

  given.has_directory = false;
  check_refusal(line, Code::kNotFound, "the directory /data does not exist");

  given.own_account = Status(Code::kRefused, "its user does not exist");
  check_refusal(line, Code::kRefused, "its user does not exist");
  CHECK_FALSE(machine.was_asked(SetupQuestion::kDataDirectory));

  given.node_move = {Code::kRefused, "the node is elsewhere"};
  check_refusal(line, Code::kRefused, "the node is elsewhere");

  line += " --node-directory=/node";
  check_refusal(line, Code::kRefused, "--node-directory requires");

  given.why_unreachable = "/bin/app is static";
  check_refusal(line, Code::kRefused, "/bin/app is static; or set the service up with these options");

  machine.install("app.service", "ExitType=cgroup");
  check_refusal(line, Code::kRefused, "does not support ExitType=cgroup");

  machine.install("app.service", "Type=oneshot");
  check_refusal(line, Code::kRefused, "it has Type=oneshot");
  check_refusal("app.service --database=/data/app.db", Code::kInvalid, "no machines were specified");
  check_refusal("app.service", Code::kInvalid, "no database was specified");
  check_refusal("app.service --unset=join", Code::kRefused, "cannot remove --join");
  check_refusal("app.service --unset=join --single=off", Code::kInvalid, "would take a lock named 'off'");
  check_refusal("app.service missing.service --single=off", Code::kNotFound, "cannot use missing.service");
}

TEST(SetupRefusal, on_a_further_machine) {
  receive_token(kFilesLine);
  given.own_machine = given.token->first_machine;
  given.cluster_has_database = true;
  machine.accepted("");

  given.cluster_has_database = false;
  check_refusal("", Code::kRefused, "the token is this machine's own");

  given.running_machine = "";
  check_refusal("", Code::kRefused, "no machine of the cluster can be reached");

  given.can_ask = true;
  std::erase(given.token->options, "--forward=8080:8000");
  check_refusal("", Code::kInvalid, "The token is from an earlier version");

  machine.has_node = true;
  machine.install("app.service", "ExecStart=\nExecStart=/bin/dqlite-run -- /bin/app");
  check_refusal("", Code::kRefused, "to take it over, run this without --token");
  check_refusal("--files=off", Code::kInvalid, "--files cannot be combined with --token");

  machine.install("other.service");
  check_refusal("other.service missing.service", Code::kRefused,
                "the token is for app.service, not for other.service");
}

TEST(SetupRefusal, on_a_machine_that_is_set_up) {
  const SetupPlan first = machine.set_up(kPairLine);
  machine.files.erase(kKeyPath);
  check_refusal("app.service", Code::kRefused, "/etc/dqlite/app.key is missing");

  machine.files[kKeyPath] = {kKeyPath, "another key"};
  machine.receive_token(first);
  check_refusal("", Code::kRefused, "the token does not have the key");

  machine.files.erase(drop_in_path("app.service"));
  check_refusal("", Code::kRefused, "its drop-in was removed");

  given.token.reset();
  check_refusal("app.service --database=/data/other.db", Code::kRefused, "it is set up for /data/app.db");

  const Setup other{"other.service", request_of("--database=/other/app.db").options};
  machine.install(other.service);
  machine.files[other.node_unit_path()] = {other.node_unit_path(), record_text(other)};
  check_refusal("app.service other.service", Code::kRefused, "other.service belongs to another setup");
}

TEST(SetupRefusal, a_single_machine_with_data_joins_no_cluster) {
  machine.set_up(kAloneLine);
  receive_token();
  check_refusal("", Code::kRefused, "it has a node with its own data");
}

TEST(SetupRefusal, a_choice_is_not_asked_for_with_yes_and_an_answer_is_checked) {
  given.can_ask = true;
  check_refusal(alone_with("--single --yes"), Code::kInvalid, "--files off --yes");

  given.choices = {{"forward", request_of("--forward=80").options}};
  check_refusal(alone_with("--single --files=/data"), Code::kInvalid, "--files DIR requires --forward");

  given.choices = {{"forward", request_of("--forward=80:81").options}};
  machine.units["app.service"].properties["PrivateNetwork"] = "yes";
  check_refusal(alone_with("--single --files=/data"), Code::kRefused, "PrivateNetwork=");
}

TEST_GROUP_BASE(RepeatedSetup, SetupFixture){};

TEST(RepeatedSetup, the_same_command_changes_nothing_and_tries_nothing) {
  const std::string line = std::string(kFilesLine) + " --health-check=80";
  const SetupPlan first = machine.set_up(line);
  for (const std::string& again : {line, std::string("app.service")}) {
    const SetupPlan plan = machine.accepted(again);
    CHECK(plan.origin == Origin::kEarlierSetup && plan.key == first.key && !plan.begins_cluster);
    CHECK(machine.steps_of(plan).empty());
    CHECK_FALSE(machine.was_asked(SetupQuestion::kTrials) || machine.was_asked(SetupQuestion::kHealth));
  }
}

TEST(RepeatedSetup, a_stopped_unit_is_started_and_nothing_else_is_stopped) {
  machine.set_up(kAloneLine);
  for (const char* unit : {"app.service", "dqlite-app.service"}) {
    machine.running.erase(unit);
    STRCMP_EQUAL("clear warning, enable dqlite-app.service, start node, start app.service",
                 steps("app.service").c_str());
    machine.set_up("app.service");
  }
}

TEST(RepeatedSetup, a_changed_command_restarts_only_its_unit) {
  machine.install("worker.service");
  machine.set_up(alone_with("worker.service"));
  machine.install("worker.service", "ExecStartPre=/bin/migrate");
  CHECK(steps("app.service")
            .starts_with("stop worker.service, write worker.service.d/zz-dqlite.conf, reload, clear"));
}

TEST(RepeatedSetup, a_changed_option_or_owner_of_the_key_restarts_the_node) {
  machine.set_up(kPairLine);
  CHECK(steps("app.service --voters=1").starts_with("stop app.service, stop node, write dqlite-app.service"));

  machine.files[kKeyPath].reader = 0;
  CHECK(steps("app.service").starts_with("stop app.service, stop node, write /etc/dqlite/app.key, clear"));
}

TEST(RepeatedSetup, a_change_of_the_record_alone_restarts_nothing) {
  add_listener("app.service", 8000);
  machine.set_up(kAloneLine);
  given.is_without_port = true;
  CHECK(machine.accepted("app.service").setup.ports.empty());
  CHECK(steps("app.service").starts_with("write dqlite-app.service, clear"));
}

TEST(RepeatedSetup, another_unit_of_the_database_becomes_a_further_unit) {
  machine.set_up(kAloneLine);
  machine.install("worker.service");
  const Setup setup = machine.accepted("worker.service --database=/data/app.db").setup;
  STRCMP_EQUAL("app.service worker.service", base::join(setup.units(), " ").c_str());
}

TEST(RepeatedSetup, the_trial_knows_what_has_changed) {
  machine.set_up(alone_with("--single --files=/data --forward=off"));
  const SetupPlan same = machine.accepted("app.service --voters=1");
  CHECK(same.node_start == NodeStart::kAsBefore && !same.has_new_files);
  CHECK(machine.accepted("app.service --archive=/moved").node_start == NodeStart::kWithOtherArchive);
  CHECK(machine.accepted("app.service --files-exclude=cache").has_new_files);
}

TEST(RepeatedSetup, a_former_lock_is_retired_last) {
  machine.set_up(alone_with("--single --files=off"));
  CHECK(steps("app.service --single=other").ends_with("start app.service, retire service default"));
  CHECK(steps("app.service --unset=single").ends_with("retire service default"));
  CHECK(steps("app.service --voters=1").ends_with("start app.service"));
}

TEST(RepeatedSetup, a_single_machine_that_begins_a_cluster_gets_a_key) {
  machine.set_up(alone_with("--tls=off"));
  const SetupPlan plan = machine.accepted(kPairLine);
  CHECK(plan.begins_cluster && !plan.key.empty() && !plan.setup.options.has("tls"));
}

TEST_GROUP_BASE(SetupTakeover, SetupFixture){void setup() override{
    machine.install("app.service", "ExecStart=\nExecStart=/bin/dqlite-run $OPTIONS -- /bin/app");
machine.has_node = machine.has_cluster_data = true;
given.own_launcher = {
    .options = request_of("--database=/data/app.db --join=a,b --listen=a --voters=1").options,
    .stored = request_of("--tls=/old.key --archive=/stored").options};
}  // namespace
};  // namespace dqlite::ctl

TEST(SetupTakeover, the_node_keeps_its_data_its_key_and_its_archive) {
  const SetupPlan plan = machine.accepted("app.service");
  CHECK(plan.origin == Origin::kNodeSetUpByHand && plan.setup.shares_environment);
  CHECK(!plan.begins_cluster && plan.key.empty() && !plan.replaces_databases());
  CHECK_FALSE(machine.was_asked(SetupQuestion::kMachines));
  STRCMP_EQUAL("--archive=/stored --database=/data/app.db --join=a,b --listen=a --tls=/old.key --voters=1",
               options("app.service").c_str());
}

TEST(SetupTakeover, the_operators_options_take_precedence_and_the_stored_ones_come_last) {
  given.own_launcher.options->add("tls", "/own.key");
  STRCMP_EQUAL("--archive=/given --database=/data/app.db --join=a,b --listen=a --tls=/own.key --voters=3",
               options("app.service --archive=/given --voters=3").c_str());
}

TEST(SetupTakeover, a_repeated_setup_uses_its_record) {
  machine.set_up("app.service");
  STRCMP_EQUAL("", steps("app.service").c_str());
  CHECK_FALSE(machine.was_asked(SetupQuestion::kOwnLauncher));
}

TEST(SetupTakeover, a_launcher_without_a_node_begins_a_cluster) {
  machine.has_node = machine.has_cluster_data = false;
  given.own_launcher.stored.reset();
  const SetupPlan plan = machine.accepted("app.service");
  CHECK(plan.origin == Origin::kOwnData && plan.begins_cluster && !plan.key.empty());
}

TEST(SetupTakeover, another_unit_of_the_node_is_named) {
  given.processes = {{.id = "3",
                      .name = "dqlite-run",
                      .control_groups = "0::/node.service\n",
                      .files = {{"/data/dqlite-node/lock", "4"}}}};
  STRCMP_CONTAINS("node.service also uses this node", warnings("app.service").c_str());
}

TEST(SetupTakeover, refusals) {
  given.other_users = {Code::kRefused, "in use by process 5"};
  check_refusal("app.service", Code::kRefused, "in use by process 5");

  given.own_launcher.stored = RunOptions();
  check_refusal("app.service", Code::kRefused, "it has no key; repeat the setup with --tls off");

  given.own_launcher.options = given.own_launcher.options->without({"listen"});
  check_refusal("app.service", Code::kInvalid, "its address is unknown");

  given.own_launcher.options = Status(Code::kInvalid, "unknown option");
  check_refusal("app.service", Code::kInvalid, "cannot take over the node of app.service: unknown option");

  given.own_launcher.has_key_in_variable = true;
  check_refusal("app.service", Code::kRefused, "DQLITE_TLS has the key itself");
}

TEST_GROUP_BASE(InterruptedSetup, SetupFixture){
    // Stops the setup after each of its steps, and then repeats it or undoes it.
    void interrupt_everywhere(const std::string& line){ModelMachine complete = machine;
complete.set_up(line);

const SetupPlan plan = machine.accepted(line);
const Steps all = machine.steps_of(plan);
for (size_t count = 0; count <= all.size(); count++) {
  ModelMachine interrupted = machine;
  interrupted.run(all, plan.setup, count);
  check_repetition(interrupted, line, complete);
  check_undo(interrupted);
}
}

static void check_repetition(ModelMachine repeated, const std::string& line, const ModelMachine& complete) {
  // A key that was written must stay.
  if (repeated.files.contains(kKeyPath)) repeated.given.new_key = std::string(base::kKeyTextPrefix) + "other";
  if (const Status first = repeated.plan(line).status(); !first.is_ok()) {
    STRCMP_CONTAINS("run 'systemctl daemon-reload' first", first.message().c_str());
    repeated.unloaded_files.clear();
  }

  repeated.set_up(line);
  LONGS_EQUAL(complete.files.size(), repeated.files.size());
  for (const auto& [path, file] : complete.files)
    STRCMP_EQUAL(file.content.c_str(), repeated.files[path].content.c_str());
  CHECK(repeated.running == complete.running && repeated.enabled == complete.enabled);
  CHECK(repeated.has_kept_database == complete.has_kept_database);
  CHECK(repeated.steps_of(repeated.accepted(line)).empty());
}

static void check_undo(ModelMachine undone) {
  if (!undone.files.contains(drop_in_path("app.service"))) {
    CHECK(undone.plan_to_undo().status().code() == Code::kNotFound && undone.has_database);
    return;
  }

  const bool has_record = undone.files.contains(kNodeUnitPath);
  undone.undo();
  CHECK_FALSE(undone.running.contains("dqlite-app.service"));
  CHECK(undone.has_database || undone.has_kept_database);
  if (has_record) CHECK(undone.has_database && !undone.has_node);

  // Only the record names the further units.
  if (!has_record) undone.files.erase(drop_in_path("worker.service"));
  CHECK(undone.files.empty());
}
}
;

TEST(InterruptedSetup, on_a_single_machine) {
  interrupt_everywhere(kAloneLine);
}

TEST(InterruptedSetup, on_the_first_machine_with_files_and_a_worker) {
  machine.install("worker.service");
  machine.enabled.clear();
  interrupt_everywhere(std::string(kFilesLine) + " worker.service");
}

TEST(InterruptedSetup, with_pages) {
  given.why_unreachable = "/bin/app is static";
  given.has_rollback_journal = true;
  interrupt_everywhere(kFilesLine);
}

TEST(InterruptedSetup, on_a_further_machine) {
  receive_token();
  interrupt_everywhere("");

  machine.forms_cluster = false;
  interrupt_everywhere("");
}

TEST(InterruptedSetup, with_a_restore) {
  interrupt_everywhere(alone_with("--restore=required"));
}

TEST(InterruptedSetup, during_a_change) {
  machine.set_up(kPairLine);
  interrupt_everywhere("app.service --single --files=off --voters=1");
}

TEST(InterruptedSetup, during_a_takeover) {
  machine.install("app.service", "ExecStart=\nExecStart=/bin/dqlite-run $OPTIONS -- /bin/app");
  machine.has_node = machine.has_cluster_data = true;
  given.own_launcher = {.options = request_of(kAloneLine).options, .stored = RunOptions()};
  interrupt_everywhere("app.service");
}

}  // namespace
}  // namespace dqlite::ctl
