// Sets a service up: shows the plan, makes its changes, and checks the result.
#include "extension/programs/ctl/setup/setup_command.h"

#include <algorithm>
#include <iostream>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/url_secrets.h"
#include "codec/file_store.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/ctl/setup/cron_jobs.h"
#include "extension/programs/ctl/setup/final_check.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/setup_inspection.h"
#include "extension/programs/ctl/setup/stop_order.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/token_input.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using Origin = SetupPlan::Origin;

constexpr size_t kMaxShownDatabases = 5;

// The plan may go into a log, and the query of a health check may contain a key.
std::string without_health_query(std::string unit) {
  constexpr std::string_view kOption = "--health-check=";
  for (size_t begin = unit.find(kOption); begin != std::string::npos; begin = unit.find(kOption, begin + 1)) {
    size_t end = std::min(unit.find_first_of(" \n", begin), unit.size());
    if (unit[end - 1] == '"') end--;
    unit.replace(begin, end - begin, base::without_secrets(unit.substr(begin, end - begin)));
  }
  return unit;
}

class ServiceSetup {
 public:
  explicit ServiceSetup(const SetupRequest& request) : request_(request) {}

  Status run();

 private:
  [[nodiscard]] bool changes_files() const;

  void show_changes(const std::vector<Service>& stopped) const;
  void show_consequences() const;
  Status check_unchanged(StepRunner& runner) const;
  [[nodiscard]] Status with_remedy(const Status& failure) const;
  void show_next_steps() const;
  void show_cron_jobs() const;
  void show_token() const;

  const SetupRequest& request_;
  SetupFacts facts_;
  CreatedDirectories directories_;
  SetupPlan plan_;
  const Setup& setup_ = plan_.setup;
};

Status ServiceSetup::run() {
  if (request_.reads_token) {
    DQLITE_TRY_VALUE(facts_.token, read_token());
  }
  DQLITE_TRY_VALUE(plan_, make_plan(request_, facts_, directories_));
  const SetupSteps steps = plan_steps(plan_, facts_);
  StepRunner runner(setup_);

  if (steps.change.empty()) {
    store_setup_warning(setup_, "");
    std::cerr << setup_.service << " is set up already; nothing was changed.\n";
    const Status checked = check_unchanged(runner);
    show_next_steps();
    return with_remedy(checked);
  }

  show_changes(steps.stopped);
  show_consequences();
  DQLITE_TRY(confirm(request_.is_confirmed, "Make these changes?"));
  directories_.keep();
  DQLITE_TRY(with_remedy(runner.run(steps.change, "stopping " + setup_.service)));
  DQLITE_TRY(with_remedy(runner.run(steps.start)));

  // The other machines need the token even if the service fails here.
  const Status checked = check_started_units(setup_, runner.node(), {.may_need_more_steps = changes_files()});
  DQLITE_TRY(runner.run(steps.finish));
  show_next_steps();
  return with_remedy(checked);
}

// True if an existing setup gets other options for --files.
bool ServiceSetup::changes_files() const {
  if (!plan_.installed) return false;

  const RunOptions& earlier = plan_.installed->options;
  return earlier.file_directories() != setup_.options.file_directories() ||
         earlier.values("files_exclude") != setup_.options.values("files_exclude");
}

// --- the plan ---

void ServiceSetup::show_changes(const std::vector<Service>& stopped) const {
  for (const SetupFile& file : plan_.changes)
    std::cerr << "=== " << file.path << "\n"
              << (file.reader ? "(the cluster key)\n" : without_health_query(file.content)) << "\n";

  std::vector<std::string> names;
  std::vector<std::string> companions;
  for (const Service& service : stopped) {
    names.push_back(service.name);
    companions.insert(companions.end(), service.companions.begin(), service.companions.end());
  }

  std::vector<std::string> started{setup_.node_unit()};
  for (const Service& service : facts_.services) {
    if (!service.is_job()) started.push_back(service.name);
  }

  if (!plan_.changes.empty())
    std::cerr << "These files will be written"
              << (names.empty() ? "" : ", and " + listed(names, "and") + " will be stopped") << ".\n";
  if (!companions.empty())
    std::cerr << "These units will be restarted with it: " << listed(companions, "and") << "\n";
  if (!directories_.paths().empty())
    std::cerr << "These directories will be created: " << one_line(listed(directories_.paths(), "and"))
              << "\n";
  if (plan_.switches_to_wal) {
    std::cerr
        << one_line(setup_.options.value("database"))
        << " will be switched to WAL mode, because with its rollback journal, responses stall once commits come "
           "faster than the whole file can be read. To decline only this change, add --keep-journal.\n";
  }
  std::cerr << listed(started, "and") << " will be enabled and started.\n";
}

void ServiceSetup::show_consequences() const {
  std::vector<std::string> databases;
  for (const std::string& path : ServiceData(setup_.options).databases())
    databases.push_back(path + " (" + size_text(size_of_file(path)) + ")");
  const std::string listed_databases = one_line(base::name_list(databases, kMaxShownDatabases));

  if (plan_.replaces_databases() && !databases.empty()) {
    std::cerr << "This machine's own data will not be used. It will be kept, with " << setup_.kept_suffix
              << " appended to the name: " << listed_databases << "\n";
    if (setup_.options.is_on("files"))
      std::cerr
          << "Delete that copy afterwards. Within a directory of --files, 'status' warns about it until then.\n";
  }
  if (plan_.origin == Origin::kOwnData && !databases.empty())
    std::cerr << "The cluster will begin with this machine's data: " << listed_databases << "\n";
  if (plan_.origin == Origin::kArchive) std::cerr << "The cluster will begin with the data of the archive.\n";
  if (plan_.is_first_machine() && setup_.options.has("join"))
    std::cerr
        << "The service stays down until all machines are set up, so install it and dqlite on them first.\n";
  if (plan_.origin == Origin::kNodeSetUpByHand)
    std::cerr
        << "The existing node keeps its data and its place in the cluster. Afterwards, do the same on one machine after another.\n";

  const std::string notice = launcher::shared_address_notice(setup_.options.forward_rules());
  if (!notice.empty()) std::cerr << "note: " << notice << "\n";

  if (setup_.options.has("paged"))
    std::cerr
        << "The database will be stored page by page: responses through --forward wait for the cluster, but COMMITs do not.\n";

  const std::string database = setup_.options.value("database");
  const bool keeps_database =
      setup_.options.has("paged") && !plan_.replaces_databases() && !plan_.switches_to_wal;
  if (keeps_database && facts_.has_rollback_journal)
    std::cerr << "note: " << one_line(launcher::rollback_journal_notice(database)) << "\n";
  for (const std::string& warning : plan_.warnings) std::cerr << "warning: " << one_line(warning) << "\n";
}

// --- the result ---

// The token may be needed to repair a cluster, so it does not wait for the service.
Status ServiceSetup::check_unchanged(StepRunner& runner) const {
  if (!setup_.options.has("single") || request_.prints_token)
    return print_report(setup_, check_units(setup_));

  DQLITE_TRY(runner.run({{Action::kStartNode}}));
  return check_started_units(setup_, runner.node(), {.is_new_run = false});
}

Status ServiceSetup::with_remedy(const Status& failure) const {
  if (failure.is_ok()) return failure;
  return {
      Code::kRefused,
      failure.message() + kNextLine +
          "Correct the cause and repeat the command, or return to plain SQLite with: dqlite-ctl setup --undo " +
          base::shell_word(setup_.service)};
}

// --- afterwards ---

void ServiceSetup::show_next_steps() const {
  const RunOptions& options = setup_.options;
  const RunOptions earlier = plan_.installed ? plan_.installed->options : options;
  if (earlier.is_on("files") && !options.is_on("files")) {
    std::cerr
        << "With --single, the service runs with --files off only after the stored files are deleted. When no machine has "
           "--files DIR any more, run: sudo dqlite-ctl drop "
        << base::shell_word(codec::file_store_name(earlier.lock_name())) << "\n";
  } else if (earlier.is_on("files") && changes_files()) {
    std::cerr
        << "When all machines have the new options, run this on the machine that ran the service last: sudo dqlite-ctl files choose\n";
  } else if (options.is_on("files") && options.has("join") &&
             (plan_.is_first_machine() || !earlier.is_on("files"))) {
    std::cerr
        << "If it is unclear whose files the cluster should begin with, the service waits, and 'status' says what to do.\n";
  }

  std::cerr << "Run command-line tools that use the database like this"
            << (options.is_on("files") ? ", on the active machine" : "") << ":\n  "
            << one_line(tool_command(setup_)) << " TOOL\n";
  show_cron_jobs();
  show_token();
}

// Only the places are shown, because a job's command may contain a password.
void ServiceSetup::show_cron_jobs() const {
  const std::vector<std::string> places = cron_jobs_of(setup_, package_files_of(facts_.services.front()));
  if (places.empty()) return;

  std::cerr << "These cron jobs seem to belong to " << setup_.service << ":\n";
  for (const std::string& place : places) std::cerr << "  " << one_line(place) << "\n";

  // The PATH of cron lacks /usr/local/bin.
  const Result<std::string> ctl = launcher::find_library("dqlite-ctl");
  const std::string command = base::shell_word(ctl.is_ok() ? *ctl : "dqlite-ctl") + " run --service " +
                              base::shell_word(setup_.service);
  const bool is_single = setup_.options.has("single");
  std::cerr
      << "If such a job uses the database" << (setup_.options.is_on("files") ? " or the files" : "")
      << ", put this before its program, on every machine:\n  " << one_line(command)
      << (is_single ? " --if-active --\n" : " --\n")
      << (is_single
              ? "The job then runs only on the active machine. On a waiting machine, it does nothing and succeeds.\n"
              : "The job runs on every machine that has it, so keep it on only one if it must run once.\n");
}

// The token contains the key, and the output of an upgrade often goes into a log. So only a new cluster prints it without a request.
void ServiceSetup::show_token() const {
  if (!setup_.options.has("join") || (request_.reads_token && !request_.prints_token)) return;
  if (!plan_.begins_cluster && !request_.prints_token && !request_.wants_json) {
    std::cerr << "To add or replace a machine, print the token with: sudo dqlite-ctl setup "
              << base::shell_word(setup_.service) << " --print-token\n";
    return;
  }

  std::cerr
      << (plan_.begins_cluster ? "On each other machine" : "To add or replace a machine")
      << ", run 'sudo dqlite-ctl setup --token', and paste this line. Keep it secret, because it gives access to all data.\n\n";
  const std::string units = base::join(setup_.units(), " ");
  const std::string token =
      encode_token({units, setup_.first_machine, setup_.options.shared().words(), plan_.key, setup_.layout});
  std::cout << (request_.wants_json ? json_object({{"token"}, {{{Cell::Type::kText, token}}}}, 0) : token)
            << "\n";
}

}  // namespace

Status set_up_service(const SetupRequest& request) {
  if (request.units.empty() && !request.reads_token) {
    return {
        Code::kInvalid,
        "no service was specified; name it on the first machine, as in 'dqlite-ctl setup wiki.service --database FILE "
        "--join A,B,C', and give --token on the others"};
  }
  DQLITE_TRY(begin_managing_units());
  return ServiceSetup(request).run();
}

// It runs while `setup` waits for the service, so it takes no lock.
Status compare_setup(const SetupRequest& request) {
  for (const std::string& unit : request.units) {
    const std::optional<Setup> setup = installed_setup(unit);
    if (!setup) continue;

    const std::string warning = changed_units_warning(*setup);
    store_setup_warning(*setup, warning);
    if (!warning.empty()) std::cerr << "dqlite-ctl: warning: " << one_line(warning) << "\n";
  }
  return Status::ok();
}

// It runs while `setup` starts or stops the node, so it takes no lock either.
Status follow_setup_node(const SetupRequest& request) {
  const std::optional<Setup> setup = installed_setup(request.units.empty() ? "" : request.units.front());
  if (!setup)
    return {Code::kNotFound, "--follow-node needs a service that is set up on this machine; name one"};
  return follow_node(*setup);
}

}  // namespace dqlite::ctl
