// The drop-ins of `dqlite-ctl setup`, and the words with which they describe a service to dqlite-run.
#include "extension/programs/ctl/setup/drop_in.h"

#include <CppUTest/TestHarness.h>

#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::ctl {
namespace {

Service service_with(const std::string& lines) {
  Service service{.name = "app.service", .settings = settings_of_section("[Service]\n" + lines, "Service")};
  read_commands(service);
  return service;
}

std::string single_drop_in(const Service& service, const char* files = "") {
  Setup setup{"app.service"};
  setup.options.add("database", "/data/app.db");
  setup.options.add("single");
  if (*files != 0) setup.options.add("files", files);
  return drop_in_text(setup, service, {"/bin/dqlite-run", "/data", {}});
}

// Returns the drop-in's commands of one setting, without their common beginning.
std::string commands_in(const std::string& lines, const char* setting) {
  constexpr std::string_view kDatabase = " --database=/data/app.db ";
  std::string text;
  for (const UnitCommand& command :
       commands_of(settings_of_section(single_drop_in(service_with(lines)), "Service"), setting))
    text += command.prefixes + command.arguments.substr(kDatabase.size()) + "\n";
  return text;
}

TEST_GROUP(DropIn){};

TEST(DropIn, the_launcher_gets_the_commands_of_a_run) {
  const std::string unit =
      "TimeoutSec=1min\nType=forking\nPIDFile=a/%i.pid\nKillSignal=QUIT\nExecStart=:/a $B\nExecStop=-/kill $MAINPID x${MAINPID} $${MAINPID} $C";
  STRCMP_EQUAL(
      "--may-host=0 --single --stop-timeout=120s --unit -- Type=forking KillSignal=3 TimeoutStopSec=60 PIDFile=/run/a/%i.pid ExecStart= /a $$B "
      "ExecStop=- /kill $${MAINPID} x$${MAINPID} $${MAINPID} $C\n",
      commands_in(unit, "ExecStart").c_str());
  STRCMP_EQUAL("", commands_in(unit, "ExecStop").c_str());
  STRCMP_CONTAINS("Environment=PIDFILE=/run/a/%i.pid\nTimeoutStopSec=120\n",
                  single_drop_in(service_with(unit)).c_str());
}

TEST(DropIn, a_reload_and_a_privileged_stop_need_the_lock) {
  const std::string unit = "ExecStart=/a\nExecReload=/reload\nExecStop=+/stop";
  STRCMP_EQUAL("--if-active=default --may-host=0 -- /reload\n", commands_in(unit, "ExecReload").c_str());
  STRCMP_EQUAL("+--if-active=default --may-host=0 -- /stop\n", commands_in(unit, "ExecStop").c_str());
}

TEST(DropIn, a_command_without_a_lock_may_change_the_accepted_databases) {
  const std::string unit = "ExecStart=/a\nExecStartPre=/migrate\nExecStopPost=/clean";
  STRCMP_CONTAINS("--accept-loss=/data --database=/data/app.db --may-host=0 -- /clean",
                  single_drop_in(service_with(unit)).c_str());

  Setup setup{"app.service"};
  setup.options.add("database", "/data/app.db");
  setup.options.add("accept_loss", "/data/cache.db");
  const std::string text = drop_in_text(setup, service_with(unit), {"/bin/dqlite-run", "/data", {}});
  STRCMP_CONTAINS("--accept-loss=/data/cache.db --database=/data/app.db --may-host=0 -- /a", text.c_str());
  STRCMP_CONTAINS("dqlite-run --database=/data/app.db --may-host=0 --single=pre-start -- /migrate",
                  text.c_str());
}

TEST(DropIn, a_changed_setting_is_named) {
  const std::string unit = "User=a\nExecStart=/a \"b c\"\n";
  const std::string drop_in = single_drop_in(service_with(unit));
  STRCMP_EQUAL("", changed_setting(drop_in, service_with(unit + "Restart=always")).c_str());
  for (const std::string name : {"ExecStart", "ExecStartPre", "User", "Type", "PIDFile"})
    STRCMP_EQUAL(name.c_str(), changed_setting(drop_in, service_with((unit + name).append("=x"))).c_str());
}

TEST(DropIn, with_files_the_launcher_may_ask_for_a_restart_that_the_start_limit_allows) {
  const std::string unit =
      "ExecStart=/a\nEnvironmentFile=/reset\nEnvironmentFile=\nEnvironmentFile=-%S/a b/*.env\nLoadCredential=key:/data/$key\n"
      "LoadCredential=stored\nSetCredential=other:x\nLoadCredentialEncrypted=other:/other\nStartLimitBurst=3\n";
  const std::string drop_in = single_drop_in(service_with(unit + "StartLimitIntervalSec=1min"), "/data");
  STRCMP_CONTAINS(R"( Files=/data "Input=-%S/a b/*.env" Input=/data/$$key Input=-/other ExecStart= /a)",
                  drop_in.c_str());
  STRCMP_CONTAINS("RestartForceExitStatus=251\nSuccessExitStatus=251\n", drop_in.c_str());
  STRCMP_CONTAINS("\nStartLimitBurst=34\n\n[Service]", drop_in.c_str());

  const std::string unlimited =
      single_drop_in(service_with(unit + "StartLimitIntervalSec=infinity"), "/data");
  STRCMP_CONTAINS("\nStartLimitIntervalSec=0\n", unlimited.c_str());
  CHECK(single_drop_in(service_with(unit)).find("251") == std::string::npos);
}

TEST(DropIn, a_new_input_is_a_change) {
  const std::string drop_in = single_drop_in(service_with("ExecStart=/a"), "/data");
  STRCMP_EQUAL("", changed_setting(drop_in, service_with("ExecStart=/a")).c_str());
  STRCMP_CONTAINS("EnvironmentFile",
                  changed_setting(drop_in, service_with("ExecStart=/a\nEnvironmentFile=/b")).c_str());
}

TEST(DropIn, a_killed_service_is_restarted_but_no_job) {
  constexpr const char* kSetting = "\nRestartForceExitStatus=SIGKILL 137\n";
  Service service = service_with("ExecStart=/a\nRestart=no");
  STRCMP_CONTAINS(kSetting, single_drop_in(service).c_str());
  STRCMP_CONTAINS(kSetting,
                  drop_in_text(Setup{"app.service"}, service, {"/bin/dqlite-run", "/data", {}}).c_str());

  service.has_timer = true;
  for (const Service& job : {service, service_with("ExecStart=/a\nType=oneshot")})
    CHECK_FALSE(single_drop_in(job).contains("RestartForceExitStatus"));
}

TEST(DropIn, a_timers_job_runs_if_the_service_is_active_and_a_migration_runs_everywhere) {
  Service job = service_with("ExecStart=/job");
  job.name = "job.service";
  const std::string as_worker = single_drop_in(job);
  job.has_timer = true;
  STRCMP_CONTAINS("--if-active=default --may-host=0 -- /job\n", single_drop_in(job).c_str());
  STRCMP_EQUAL("TriggeredBy", changed_setting(as_worker, job).c_str());

  job.settings.push_back({"Type", "forking"});
  STRCMP_CONTAINS("--if-active=default --may-host=0 --unit -- Type=forking ExecStart= /job\n",
                  single_drop_in(job).c_str());

  job.settings.push_back({"Type", "oneshot"});
  job.precedes_service = true;
  STRCMP_CONTAINS("--may-host=0 --single=pre-start -- /job\n", single_drop_in(job).c_str());
  STRCMP_EQUAL("", changed_setting(single_drop_in(job), job).c_str());
}

TEST(DropIn, an_old_drop_in_has_no_record) {
  CHECK(has_record(single_drop_in(service_with("ExecStart=/a"))));
  CHECK_FALSE(has_record("[Service]\nExecStart=\nExecStart=/bin/dqlite-run --single -- /a\n"));
}

TEST(DropIn, mount_units_have_escaped_names) {
  const std::vector<std::string> expected{"\\x2emnt.mount", "\\x2emnt-a\\x2db\\x20.c.mount"};
  CHECK(mount_units_of("/.mnt//a-b .c/") == expected);
}

TEST_GROUP(UnitDescription){};

TEST(UnitDescription, commands_follow_the_settings) {
  using Words = std::vector<std::string>;
  const auto unit = launcher::read_unit_description(
      {"Type=notify", "ExecStart=", "a", "Type=x", "ExecStop=-", "b", "${MAINPID}", "-${MAINPID}"});
  CHECK(unit.is_ok() && unit->type == launcher::UnitDescription::Type::kNotify);
  CHECK((unit->start.words == Words{"a", "Type=x"}));
  CHECK(unit->stop.at(0).may_fail);
  CHECK((launcher::with_main_process(unit->stop.at(0).words, 7) == Words{"b", "7", "-7"}));
  CHECK((launcher::with_main_process(unit->stop.at(0).words, 0) == Words{"b", "-"}));
}

TEST(UnitDescription, unknown_settings_and_empty_commands_are_refused) {
  for (const std::vector<std::string>& words : {std::vector<std::string>{"a"},
                                                {"ExecStart="},
                                                {"KillSignal=0", "ExecStart=", "a"},
                                                {"ExecStart=", "a", "ExecStop="}})
    CHECK(launcher::read_unit_description(words).status().code() == Code::kInvalid);
}

}  // namespace
}  // namespace dqlite::ctl
