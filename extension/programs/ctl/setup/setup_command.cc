// Sets a service up: shows the plan, makes its changes, and checks the result.
#include "extension/programs/ctl/setup/setup_command.h"

#include <algorithm>
#include <iostream>

#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/url_secrets.h"
#include "codec/file_store.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/common/rollback_journal.h"
#include "extension/programs/ctl/setup/cron_jobs.h"
#include "extension/programs/ctl/setup/final_check.h"
#include "extension/programs/ctl/setup/inotify_limits.h"
#include "extension/programs/ctl/setup/node_unit.h"
#include "extension/programs/ctl/setup/service_check.h"
#include "extension/programs/ctl/setup/setup_plan.h"
#include "extension/programs/ctl/setup/stop_order.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/token_input.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using Origin = SetupPlan::Origin;

constexpr size_t kMaxShownDatabases = 5;

bool must_be_enabled(const Service& service) {
  return service.property("UnitFileState") == "disabled" && service.triggers().empty() && !service.is_job();
}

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
  ServiceSetup(const SetupRequest& request, SetupPlan& plan)
      : request_(request), plan_(plan), setup_(plan.setup), data_(plan.setup.options) {}

  Status run();

 private:
  [[nodiscard]] bool changes_behavior(const std::string& path) const;
  [[nodiscard]] bool restarts_node() const {
    return changes_behavior(setup_.node_unit_path()) || changes_behavior(setup_.key_path());
  }
  [[nodiscard]] bool restarts(const Service& service) const {
    return restarts_node() || changes_behavior(drop_in_path(service.name));
  }
  [[nodiscard]] bool is_running() const;
  [[nodiscard]] bool changes_files() const;

  void show_changes() const;
  void show_consequences() const;
  Status change_files();
  [[nodiscard]] Result<Target> start_units() const;
  [[nodiscard]] Status check_unchanged() const;
  void retire_former_service(Target& node) const;
  [[nodiscard]] Status with_remedy(const Status& failure) const;
  void show_next_steps() const;
  void show_cron_jobs() const;
  void show_token() const;

  const SetupRequest& request_;
  SetupPlan& plan_;
  const Setup& setup_;
  const ServiceData data_;
};

Status ServiceSetup::run() {
  if (plan_.changes.empty() && is_running()) {
    store_setup_warning(setup_, "");
    std::cerr << setup_.service << " is set up already; nothing was changed.\n";
    const Status checked = check_unchanged();
    show_next_steps();
    return with_remedy(checked);
  }

  show_changes();
  show_consequences();
  DQLITE_TRY(confirm(request_.is_confirmed, "Make these changes?"));
  DQLITE_TRY(with_remedy(change_files()));
  Result<Target> node = start_units();
  DQLITE_TRY(with_remedy(node.status()));

  // The other machines need the token even if the service fails here.
  const Status checked = check_started_units(setup_, *node, {.may_need_more_steps = changes_files()});
  retire_former_service(*node);
  show_next_steps();
  return with_remedy(checked);
}

// A change of the record alone needs no restart.
bool ServiceSetup::changes_behavior(const std::string& path) const {
  const auto file = std::ranges::find(plan_.changes, path, &SetupFile::path);
  if (file == plan_.changes.end()) return false;
  return file->reader ||
         without_record(file->content) != without_record(base::read_text_file(path).value_or(""));
}

bool ServiceSetup::is_running() const {
  const auto needs_start = [](const Service& service) {
    const bool is_down = service.is_stopped() || service.property("ActiveState") == "failed";
    return (is_down && !service.is_job()) || must_be_enabled(service);
  };
  return is_unit_started(setup_.node_unit()) &&
         unit_properties(setup_.node_unit())["UnitFileState"] == "enabled" &&
         std::ranges::none_of(plan_.services, needs_start);
}

// True if an existing setup gets other options for --files.
bool ServiceSetup::changes_files() const {
  if (!plan_.installed) return false;

  const RunOptions& earlier = plan_.installed->options;
  return earlier.file_directories() != setup_.options.file_directories() ||
         earlier.values("files_exclude") != setup_.options.values("files_exclude");
}

// --- the plan ---

void ServiceSetup::show_changes() const {
  for (const SetupFile& file : plan_.changes)
    std::cerr << "=== " << file.path << "\n"
              << (file.reader ? "(the cluster key)\n" : without_health_query(file.content)) << "\n";

  std::vector<std::string> stopped;
  std::vector<std::string> companions;
  std::vector<std::string> started{setup_.node_unit()};
  for (const Service& service : plan_.services) {
    if (!service.is_job()) started.push_back(service.name);
    if (!restarts(service)) continue;

    stopped.push_back(service.name);
    companions.insert(companions.end(), service.companions.begin(), service.companions.end());
  }

  if (!plan_.changes.empty())
    std::cerr << "These files will be written"
              << (stopped.empty() ? "" : ", and " + listed(stopped, "and") + " will be stopped") << ".\n";
  if (!companions.empty())
    std::cerr << "These units will be restarted with it: " << listed(companions, "and") << "\n";
  if (!plan_.directories.paths().empty())
    std::cerr << "These directories will be created: " << one_line(listed(plan_.directories.paths(), "and"))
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
  for (const std::string& path : data_.databases())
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
  if (keeps_database && launcher::has_rollback_journal(database))
    std::cerr << "note: " << one_line(launcher::rollback_journal_notice(database)) << "\n";
  for (const std::string& warning : plan_.warnings) std::cerr << "warning: " << one_line(warning) << "\n";
}

// --- changes ---

Status ServiceSetup::change_files() {
  plan_.directories.keep();
  const Progress progress("stopping " + setup_.service);
  const bool stops_node = plan_.installed && restarts_node();
  for (auto service = plan_.services.rbegin(); service != plan_.services.rend(); ++service) {
    if (restarts(*service)) DQLITE_TRY(stop_service(*service));
  }
  if (stops_node) DQLITE_TRY(systemctl({"stop"}, {setup_.node_unit()}));

  // The setup works with a rollback journal too, so a failure here must not leave the service stopped.
  if (const Status switched = plan_.switches_to_wal ? data_.switch_to_wal() : Status::ok(); !switched.is_ok())
    std::cerr << "warning: the database keeps its rollback journal: " << one_line(switched.message()) << "\n";

  // From its drop-in on, a unit cannot create another plain database. From the node's unit on, the node may start.
  for (const SetupFile& file : plan_.changes) {
    if (plan_.replaces_databases() && file.path == setup_.node_unit_path())
      DQLITE_TRY(data_.rename_databases(setup_.kept_suffix));
    DQLITE_TRY(install_file(file));
    if (file.path.ends_with(kDropInName)) DQLITE_TRY(systemctl({"daemon-reload"}));
  }
  store_setup_warning(setup_, "");

  const std::string note = setup_.options.is_on("files") ? raise_inotify_limits() : "";
  if (!note.empty()) std::cerr << "note: " << one_line(note) << "\n";
  return Status::ok();
}

// `enable` also makes systemd read the new files.
Result<Target> ServiceSetup::start_units() const {
  std::vector<std::string> units{setup_.node_unit()};
  for (const Service& service : plan_.services) {
    if (must_be_enabled(service)) units.push_back(service.name);
  }
  DQLITE_TRY(systemctl({"enable"}, units));

  Result<Target> node = start_node_unit(setup_);
  DQLITE_TRY(node);
  for (const Service& service : plan_.services) DQLITE_TRY(start_service(service));
  return node;
}

// The token may be needed to repair a cluster, so it does not wait for the service.
Status ServiceSetup::check_unchanged() const {
  if (!setup_.options.has("single") || request_.prints_token)
    return print_report(setup_, check_units(setup_));

  DQLITE_TRY_VALUE(Target node, start_node_unit(setup_));
  return check_started_units(setup_, node, {.is_new_run = false});
}

// Otherwise, the cluster would report the former lock as a stopped service for ever.
void ServiceSetup::retire_former_service(Target& node) const {
  if (!plan_.installed || !plan_.installed->options.has("single")) return;

  const std::string lock = plan_.installed->options.lock_name();
  if (!setup_.options.has("single") || setup_.options.lock_name() != lock) retire_service(node, lock);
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
  const std::vector<std::string> places = cron_jobs_of(setup_, package_files_of(plan_.services.front()));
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

  std::optional<Token> token;
  if (request.reads_token) {
    DQLITE_TRY_VALUE(token, read_token());
  }

  SetupPlan plan;
  DQLITE_TRY(make_plan(request, token, plan));
  if (request.prints_token && !plan.setup.options.has("join"))
    return {Code::kInvalid, "there is no token: " + plan.setup.service +
                                " is set up for a single machine; add --join with all machines"};
  return ServiceSetup(request, plan).run();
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
