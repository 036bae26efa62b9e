// The plan of `dqlite-ctl setup --undo`. The model machine checks the preconditions of each step.
#include "extension/programs/ctl/setup/undo_plan.h"

#include "tests/extension/programs/model_machine.h"

namespace dqlite::ctl {
namespace {

TEST_GROUP(SetupUndo) {
  ModelMachine machine;

  std::string steps(const std::string& line = "app.service") {
    return text_of_steps(machine.undo_steps(line));
  }
  void check_refusal(const std::string& line, Code code, const char* phrase) {
    const Status refusal = machine.plan_to_undo(line).status();
    STRCMP_CONTAINS(phrase, base::one_line(refusal.message()).c_str());
    CHECK(refusal.code() == code);
  }
  void join_with_token() {
    machine.receive_token(ModelMachine().accepted(kPairLine));
    machine.set_up("");
  }
};

TEST(SetupUndo, a_member_gets_all_commits_before_it_leaves_and_the_record_is_removed_last) {
  machine.set_up(std::string(kPairLine) + " --single --files=off");
  STRCMP_EQUAL(
      "catch up, stop app.service, retire service default, checkpoint, remove member 7, disable node, check node stopped, "
      "remove app.service.d/zz-dqlite.conf, retire node, remove /etc/dqlite/app.key, remove /etc/sysctl.d/00-dqlite-app.conf, "
      "remove dqlite-app.order.service, remove dqlite-app.service, reload, start app.service",
      steps("").c_str());

  machine.undo();
  CHECK(machine.files.empty() && machine.running == std::set<std::string>{"app.service"});
  CHECK(machine.accepted(kPairLine).begins_cluster);
}

TEST(SetupUndo, a_sole_member_is_not_removed) {
  machine.set_up(std::string(kAloneLine) + " --single --files=off");
  CHECK(steps().starts_with("catch up, stop app.service, checkpoint, disable node"));
}

TEST(SetupUndo, a_removed_member_needs_no_cluster) {
  machine.set_up(kPairLine);
  machine.members.front().state = ReportedState::kRemoved;
  CHECK(steps().starts_with("stop app.service, disable node, check node stopped, remove"));
}

TEST(SetupUndo, the_own_database_returns_only_if_the_machine_never_had_the_clusters) {
  machine.forms_cluster = false;
  join_with_token();
  CHECK(steps().starts_with(
      "stop app.service, disable node, check not joined, check node stopped, restore databases, remove"));

  // A node that has data counts as a member although it reports that it is still new.
  machine.has_cluster_data = true;
  CHECK(steps().starts_with("catch up"));
  CHECK_FALSE(steps().contains("restore databases"));
}

TEST(SetupUndo, a_stopped_node_is_not_started_without_the_drop_in) {
  machine.set_up(kPairLine);
  machine.running.clear();
  ModelMachine with_drop_in = machine;
  CHECK(with_drop_in.plan_to_undo()->is_member);

  machine.files.erase(drop_in_path("app.service"));
  CHECK(steps().starts_with("stop app.service, disable node, remove"));
  CHECK(machine.running.empty());
}

TEST(SetupUndo, a_stopped_server_stays_stopped_but_a_job_gets_its_timer_back) {
  machine.install("job.service", "Type=oneshot");
  machine.set_up(std::string(kPairLine) + " job.service");
  machine.running.erase("app.service");

  const UndoPlan plan = *machine.plan_to_undo();
  CHECK_FALSE(plan.restarts_service);
  STRCMP_EQUAL("stop job.service, stop app.service", text_of_steps(plan.stop).c_str());
  STRCMP_EQUAL("start job.service", text_of_steps(plan.restart).c_str());
  STRCMP_EQUAL("start job.service", text_of_steps(plan.resume).c_str());
}

TEST(SetupUndo, a_service_does_not_start_on_stale_files) {
  machine.set_up(kPairLine);
  machine.lacks_files = true;
  CHECK(steps().ends_with("reload"));
}

TEST(SetupUndo, a_service_with_its_own_launcher_does_not_start_unless_it_stays_replicated) {
  machine.set_up(kPairLine);
  machine.install("app.service", "ExecStart=\nExecStart=/bin/dqlite-run -- /bin/app");
  STRCMP_CONTAINS("reload, warn: the own commands of app.service have dqlite-run", steps().c_str());
  STRCMP_EQUAL("start app.service", text_of_steps(machine.plan_to_undo()->resume).c_str());
}

TEST(SetupUndo, a_further_unit_leaves_alone) {
  for (const char* name : {"worker.service", "job.service", "gone.service"}) machine.install(name);
  machine.units["job.service"].properties["TriggeredBy"] = "job.timer";
  machine.set_up(std::string(kPairLine) + " worker.service job.service gone.service");
  machine.units.erase("gone.service");
  machine.given.other_users = {Code::kRefused, "in use by process 5"};

  STRCMP_EQUAL(
      "disable job.timer, stop job.service, remove job.service.d/zz-dqlite.conf, remove gone.service.d/zz-dqlite.conf, "
      "write dqlite-app.service, reload",
      steps("job.service gone.service").c_str());

  machine.undo("job.service gone.service");
  STRCMP_EQUAL("worker.service", base::join(machine.setups().front().further_units).c_str());
  CHECK(machine.steps_of(machine.accepted("app.service")).empty());
}

TEST(SetupUndo, refusals) {
  check_refusal("", Code::kNotFound, "no service is set up");
  check_refusal("app.service", Code::kNotFound, "app.service is not set up");

  machine.set_up(kPairLine);
  machine.running.clear();
  machine.given.other_users = {Code::kRefused, "in use by process 5"};
  check_refusal("", Code::kRefused, "in use by process 5");
  CHECK(machine.running.empty());
  check_refusal("app.service other.service", Code::kNotFound,
                "other.service does not belong to the setup of app.service");

  const Setup other{"other.service", request_of("--database=/other/app.db").options};
  machine.files[other.node_unit_path()] = {other.node_unit_path(), record_text(other)};
  check_refusal("", Code::kInvalid, "several services are set up");
}

TEST(SetupUndo, the_same_command_completes_an_interrupted_undo) {
  for (const bool has_joined : {true, false}) {
    machine = {};
    machine.forms_cluster = has_joined;
    join_with_token();

    const Steps all = machine.undo_steps();
    for (size_t count = 0; count <= all.size(); count++) {
      ModelMachine interrupted = machine;
      interrupted.run(all, machine.undo_facts.setup, count);
      if (!interrupted.setups().empty()) interrupted.undo();

      CHECK(interrupted.files.empty() && !interrupted.has_node && interrupted.has_database);
      CHECK_EQUAL(has_joined, interrupted.has_kept_database);
    }
  }
}

}  // namespace
}  // namespace dqlite::ctl
