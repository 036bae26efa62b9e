// A machine in memory, which answers the questions of `dqlite-ctl setup` and carries out its steps.
#pragma once

#include <CppUTest/TestHarness.h>

#include <algorithm>

#include "codec/base/text/key_text.h"
#include "codec/base/text/lists.h"
#include "extension/programs/ctl/setup/setup_plan.h"
#include "extension/programs/ctl/setup/undo_plan.h"

namespace dqlite::ctl {

inline constexpr const char* kAloneLine = "app.service --database=/data/app.db --archive=/archive";
inline constexpr const char* kPairLine = "app.service --database=/data/app.db --join=10.0.0.1,10.0.0.2";
inline constexpr const char* kNodeUnitPath = "/etc/systemd/system/dqlite-app.service";
inline constexpr const char* kKeyPath = "/etc/dqlite/app.key";

// Reads units and options without `read_setup_request`, which looks at the disk.
inline SetupRequest request_of(const std::string& line) {
  SetupRequest request;
  for (const std::string& word : base::parts_of(line, " ")) {
    if (word == "--yes") {
      request.is_confirmed = true;
    } else if (word == "--print-token") {
      request.prints_token = true;
    } else if (word == "--keep-journal") {
      request.keeps_journal = true;
    } else if (word.starts_with("--unset=")) {
      request.unset.push_back(word.substr(word.find('=') + 1));
    } else if (word.starts_with("--")) {
      request.options.add_word(word);
    } else {
      request.units.push_back(word);
    }
  }
  return request;
}

inline std::string text_of_step(const Step& step) {
  static const std::map<Action, std::string> words{{Action::kStopService, "stop"},
                                                   {Action::kStartService, "start"},
                                                   {Action::kEnable, "enable"},
                                                   {Action::kDisable, "disable"},
                                                   {Action::kReload, "reload"},
                                                   {Action::kWriteFile, "write"},
                                                   {Action::kRemoveFile, "remove"},
                                                   {Action::kClearWarning, "clear warning"},
                                                   {Action::kRaiseLimits, "raise limits"},
                                                   {Action::kSwitchToWal, "switch to WAL"},
                                                   {Action::kRenameDatabases, "rename databases"},
                                                   {Action::kRestoreDatabases, "restore databases"},
                                                   {Action::kRetireNodeDirectory, "retire node"},
                                                   {Action::kWarn, "warn:"},
                                                   {Action::kStopNode, "stop node"},
                                                   {Action::kDisableNode, "disable node"},
                                                   {Action::kCheckNotJoined, "check not joined"},
                                                   {Action::kStartNode, "start node"},
                                                   {Action::kCatchUp, "catch up"},
                                                   {Action::kRetireService, "retire service"},
                                                   {Action::kCheckpoint, "checkpoint"},
                                                   {Action::kRemoveMember, "remove member"},
                                                   {Action::kCheckNodeStopped, "check node stopped"}};

  std::string text = words.at(step.action);
  for (const std::string& subject : {step.service.name, step.file.path, base::join(step.names, " ")}) {
    const size_t directory =
        subject.starts_with("/etc/systemd/") ? std::string_view("/etc/systemd/system/").size() : 0;
    if (!subject.empty()) text += " " + subject.substr(directory);
  }
  return text;
}

inline std::string text_of_steps(const Steps& steps) {
  return base::join(steps, ", ", text_of_step);
}

inline Steps joined_steps(std::initializer_list<Steps> parts) {
  Steps steps;
  for (const Steps& part : parts) steps.insert(steps.end(), part.begin(), part.end());
  return steps;
}

// At first, app.service is running on the plain file /data/app.db.
struct ModelMachine {
  ModelMachine() { install("app.service"); }

  // --- what a test arranges ---

  void install(const std::string& name, const std::string& lines = "") {
    Service service{.name = name,
                    .properties = {{"User", "app"}},
                    .settings = settings_of_section("[Service]\nExecStart=/bin/app\n" + lines, "Service")};
    read_commands(service);
    units[name] = service;
    enabled.insert(name);
    if (!service.is_job()) running.insert(name);
  }

  // Makes this a further machine of `first`.
  void receive_token(const SetupPlan& first) {
    const Setup& setup = first.setup;
    given.token = Token{base::join(setup.units(), " "), setup.first_machine, setup.options.shared().words(),
                        first.key, setup.layout};
    given.running_machine = setup.first_machine;
    given.own_machine = "10.0.0.2:9001";
  }

  // --- setup ---

  // Answers each question, so that a plan gets no fact that it has not asked for.
  Result<SetupPlan> plan(const std::string& line) {
    SetupRequest request = request_of(line);
    request.reads_token = given.token.has_value();
    facts = {.token = given.token};
    questions.clear();
    for (;;) {
      Result<SetupPlan> next = plan_setup(request, facts);
      if (!next.is_ok() || !next->question) return next;

      const SetupQuestion question = *next->question;
      CHECK(questions.empty() || question > questions.back() ||
            (question == questions.back() && question == SetupQuestion::kChoice));
      questions.push_back(question);
      answer(request, *next);
      facts.answered.insert(question);
    }
  }

  SetupPlan accepted(const std::string& line) {
    Result<SetupPlan> planned = plan(line);
    STRCMP_EQUAL("", planned.status().message().c_str());
    return std::move(*planned);
  }

  // `planned` is the result of the last call of `plan`.
  [[nodiscard]] Steps steps_of(const SetupPlan& planned) const {
    const SetupSteps steps = plan_steps(planned, facts);
    return joined_steps({steps.change, steps.start, steps.finish});
  }

  SetupPlan set_up(const std::string& line) {
    SetupPlan planned = accepted(line);
    run(steps_of(planned), planned.setup);
    return planned;
  }

  [[nodiscard]] bool was_asked(SetupQuestion question) const {
    return std::ranges::contains(questions, question);
  }

  // --- undo ---

  Result<UndoPlan> plan_to_undo(const std::string& line = "app.service") {
    const std::vector<std::string> names = base::parts_of(line, " ");
    const bool has_drop_in = !names.empty() && files.contains(drop_in_path(names.front()));
    undo_facts = {.names = names, .setup_files = files, .lacks_files = lacks_files};
    DQLITE_TRY_VALUE(undo_facts.setup, setup_to_undo(names, names, setups(), has_drop_in));
    undo_facts.services = services_of(undo_facts.setup);
    if (has_node && !undo_facts.setup.options.empty()) {
      undo_facts.other_users = given.other_users;
      undo_facts.has_cluster_data = has_cluster_data;
      undo_facts.is_node_started = running.contains(undo_facts.setup.node_unit());
    }

    Result<UndoPlan> first = plan_undo(undo_facts);
    if (!first.is_ok() || !first->needs_members) return first;

    run({{Action::kStartNode}}, undo_facts.setup);
    undo_facts.members = members;
    return plan_undo(undo_facts);
  }

  Steps undo_steps(const std::string& line = "app.service") {
    const Result<UndoPlan> undo = plan_to_undo(line);
    STRCMP_EQUAL("", undo.status().message().c_str());
    return joined_steps(
        {undo->check, undo->stop, undo->leave, undo->stop_node, undo->removal, undo->restart});
  }

  void undo(const std::string& line = "app.service") {
    const Steps steps = undo_steps(line);
    run(steps, undo_facts.setup);
  }

  // Runs the first `count` steps.
  void run(const Steps& steps, const Setup& setup, size_t count = SIZE_MAX) {
    for (size_t index = 0; index < std::min(count, steps.size()); index++) carry_out(steps[index], setup);
  }

  [[nodiscard]] std::vector<Setup> setups() const {
    std::vector<Setup> found;
    for (const auto& [path, file] : files) {
      if (const std::optional<Setup> setup = setup_in(file.content)) found.push_back(*setup);
    }
    return found;
  }

  // The facts that no step changes.
  SetupFacts given{.new_key = std::string(base::kKeyTextPrefix) + "secret",
                   .default_node_directory = std::string("/var/lib/dqlite/app"),
                   .own_account = Account{"app", "", 33},
                   .has_directory = true,
                   .own_machine = "10.0.0.1:9001",
                   .layout = {"account app \"\""}};

  std::map<std::string, Service> units;
  std::set<std::string> running;
  std::set<std::string> enabled;
  InstalledFiles files;
  std::set<std::string> unloaded_files;  // those that have changed since systemd has read them
  bool has_database = true;
  bool has_kept_database = false;
  bool has_node = false;
  bool has_cluster_data = false;
  bool lacks_files = false;
  bool forms_cluster = true;  // true if the node becomes a member when it starts
  std::vector<MemberReport> members;

  // Of the last plan.
  SetupFacts facts;
  UndoFacts undo_facts;
  std::vector<SetupQuestion> questions;

 private:
  [[nodiscard]] Result<Service> load(const std::string& name) const {
    if (!units.contains(name)) return Status(Code::kNotFound, "cannot use " + name);

    Service service = units.at(name);
    service.properties["ActiveState"] = running.contains(name) ? "active" : "inactive";
    service.properties["UnitFileState"] = enabled.contains(name) ? "enabled" : "disabled";
    service.properties["NeedDaemonReload"] = unloaded_files.contains(drop_in_path(name)) ? "yes" : "no";
    return service;
  }

  [[nodiscard]] std::vector<Service> services_of(const Setup& setup) const {
    std::vector<Service> services;
    for (const std::string& name : setup.units()) {
      if (units.contains(name)) services.push_back(*load(name));
    }
    return services;
  }

  void answer(const SetupRequest& request, const SetupPlan& asking) {
    const Setup& setup = asking.setup;
    switch (*asking.question) {
      case SetupQuestion::kSetups:
        for (const std::string& name : request.units) facts.named_units.push_back(load(name));
        facts.setups = setups();
        for (const Setup& each : facts.setups) {
          if (each.options.value("database") == request.options.value("database"))
            facts.setup_of_database = each;
        }
        facts.processes = given.processes;
        facts.new_key = given.new_key;
        facts.can_ask = given.can_ask;
        break;
      case SetupQuestion::kUnits:
        facts.services = services_of(setup);
        facts.setup_files = files;
        break;
      case SetupQuestion::kOwnLauncher:
        facts.own_launcher = given.own_launcher;
        break;
      case SetupQuestion::kDatabase:
        facts.directory = "/data";
        facts.has_database = has_database;
        facts.has_node_beside_database = has_node && !setup.options.has("node_directory");
        facts.default_node_directory = given.default_node_directory;
        break;
      case SetupQuestion::kProgram:
        facts.why_unreachable = given.why_unreachable;
        break;
      case SetupQuestion::kNode:
        facts.node_move = given.node_move;
        facts.has_node = has_node;
        facts.has_cluster_data = has_cluster_data;
        facts.nearest_node = has_node ? asking.machine.directory : "";
        facts.layout_account = given.layout_account;
        facts.own_account = given.own_account;
        break;
      case SetupQuestion::kDataDirectory:
        facts.has_directory = given.has_directory;
        facts.other_users = given.other_users;
        facts.other_names = given.other_names;
        break;
      case SetupQuestion::kChoice:
        CHECK_FALSE(facts.choices.contains(asking.choice.name));
        facts.choices[asking.choice.name] = given.choices.at(asking.choice.name);
        break;
      case SetupQuestion::kMachines:
        facts.running_machine = given.running_machine;
        facts.own_machine = given.own_machine;
        facts.cluster_has_database = given.cluster_has_database;
        break;
      case SetupQuestion::kFiles:
        facts.launcher = "/usr/bin/dqlite-run";
        facts.layout = given.layout;
        facts.unreplicated_names = given.unreplicated_names;
        facts.missing_files = given.missing_files;
        facts.free_suffix = has_database && has_kept_database ? ".orig2" : ".orig";
        facts.inotify_limits = "limits";
        facts.has_unreplicated_database = given.has_unreplicated_database;
        facts.has_rollback_journal = given.has_rollback_journal;
        facts.is_without_port = given.is_without_port;
        facts.is_node_running = running.contains(setup.node_unit()) && enabled.contains(setup.node_unit());
        break;
      case SetupQuestion::kRefusedDatabases:
        facts.refused_databases = given.refused_databases;
        break;
      case SetupQuestion::kNodeDirectory:
        break;
      case SetupQuestion::kTrials:
        facts.trial_warnings = given.trial_warnings;
        break;
      case SetupQuestion::kHealth:
        facts.health = given.health;
        facts.ports_during_health_check = given.ports_during_health_check;
        break;
    }
  }

  void start_node(const Setup& setup) {
    CHECK(files.contains(setup.node_unit_path()));
    CHECK(files.contains(setup.key_path()) || !setup.options.needs_key());
    CHECK_TEXT(setup.kept_suffix.empty() || !has_database || has_cluster_data,
               "the node would adopt this machine's own data");
    running.insert(setup.node_unit());
    has_node = true;
    if (!members.empty()) return;

    has_cluster_data = forms_cluster;
    has_database = has_database || forms_cluster;
    members.resize(setup.options.has("join") && forms_cluster ? 2 : 1);
    members.front().id = 7;
    members.front().is_self = true;
    if (!forms_cluster) members.front().state = ReportedState::kNew;
  }

  void check_services_stopped(const Setup& setup) const {
    for (const std::string& unit : setup.units()) CHECK_FALSE(running.contains(unit));
  }

  void carry_out(const Step& step, const Setup& setup) {
    const bool is_node_running = running.contains(setup.node_unit());
    switch (step.action) {
      case Action::kStopService:
        running.erase(step.service.name);
        break;
      case Action::kStartService:
        CHECK(unloaded_files.empty());
        CHECK_EQUAL(files.contains(drop_in_path(step.service.name)), is_node_running);
        if (!step.service.is_job()) running.insert(step.service.name);
        break;
      case Action::kEnable:
        enabled.insert(step.names.begin(), step.names.end());
        unloaded_files.clear();
        break;
      case Action::kDisable:
        for (const std::string& name : step.names) enabled.erase(name);
        break;
      case Action::kReload:
        unloaded_files.clear();
        break;
      case Action::kWriteFile:
        files[step.file.path] = {step.file.path, step.file.content, step.file.reader.value_or(0)};
        unloaded_files.insert(step.file.path);
        break;
      case Action::kRemoveFile:
        files.erase(step.names.front());
        unloaded_files.insert(step.names.front());
        break;
      case Action::kSwitchToWal:
        check_services_stopped(setup);
        break;
      case Action::kRenameDatabases:
        check_services_stopped(setup);
        for (const std::string& unit : setup.units())
          CHECK(files.contains(drop_in_path(unit)) && !unloaded_files.contains(drop_in_path(unit)));
        if (std::exchange(has_database, false)) has_kept_database = true;
        break;
      case Action::kRestoreDatabases:
        if (!has_database) has_database = std::exchange(has_kept_database, false);
        break;
      case Action::kRetireNodeDirectory:
        CHECK_FALSE(is_node_running);
        has_node = has_cluster_data = false;
        members.clear();
        break;
      case Action::kDisableNode:
        enabled.erase(setup.node_unit());
        [[fallthrough]];
      case Action::kStopNode:
        check_services_stopped(setup);
        running.erase(setup.node_unit());
        break;
      case Action::kStartNode:
        start_node(setup);
        break;
      case Action::kRemoveMember:
        members.front().state = ReportedState::kRemoved;
        [[fallthrough]];
      case Action::kCheckpoint:
        check_services_stopped(setup);
        [[fallthrough]];
      case Action::kCatchUp:
      case Action::kRetireService:
        CHECK(is_node_running);
        break;
      default:
        break;
    }
  }
};

}  // namespace dqlite::ctl
