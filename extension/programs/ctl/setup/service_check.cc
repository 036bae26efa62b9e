#include "extension/programs/ctl/setup/service_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <set>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/text/quoting.h"
#include "codec/bytes.h"
#include "extension/programs/common/active_run.h"
#include "extension/programs/ctl/setup/drop_in.h"
#include "extension/programs/ctl/setup/local_processes.h"
#include "extension/programs/ctl/setup/record/setup_files.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/setup_choices.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/unit_loading.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

using base::shell_word;

// A program that has not listened after this time has failed, as for --forward.
constexpr std::chrono::seconds kListenTime{45};

// RuntimeMaxSec= ends a run with the result `timeout`.
bool has_crashed(const Service& service) {
  const std::string result = service.property("Result");
  const bool is_recycled = result == "timeout" && service.property("RuntimeMaxUSec") != "infinity";
  const std::string state = service.property("ActiveState");
  const bool is_between_runs =
      state == "deactivating" || service.property("SubState").starts_with("auto-restart");
  return state == "failed" || (is_between_runs && result != "success" && !is_recycled);
}

class UnitsCheck {
 public:
  explicit UnitsCheck(const Setup& setup)
      : setup_(setup),
        data_(setup.options),
        databases_(data_.databases()),
        processes_(::geteuid() == 0 ? local_processes() : std::vector<LocalProcess>()) {}

  ServiceReport run();

 private:
  [[nodiscard]] bool needs_library() const {
    return !setup_.options.has("paged") && !setup_.options.has("allow_unreplicated");
  }
  void add_problem(std::string text, bool is_failure = true) {
    report_.problems.push_back({std::move(text), is_failure});
  }

  // Returns true if the unit is running.
  bool check_state(const Service& service);
  bool check_run(const Service& service);
  [[nodiscard]] std::optional<std::chrono::seconds> program_age(const std::string& unit) const;
  void check_database_users(const std::string& unit);
  void check_write_access(const Service& service);
  void check_ports(const Service& service);
  void check_outsiders();

  const Setup& setup_;
  const ServiceData data_;
  const std::vector<std::string> databases_;
  const std::vector<LocalProcess> processes_;
  ServiceReport report_;
};

ServiceReport UnitsCheck::run() {
  for (const std::string& unit : setup_.units()) {
    if (unit_properties(unit).empty()) continue;  // systemd does not answer this user

    const Result<Service> service = load_unit(setup_, unit);
    if (!service.is_ok()) {
      add_problem(service.status().message() + "; if it was removed, run: sudo dqlite-ctl setup --undo " +
                  shell_word(unit));
      continue;
    }
    if (!check_state(*service) || processes_.empty()) continue;

    check_database_users(unit);
    check_write_access(*service);
    if (unit == setup_.service) check_ports(*service);
  }

  check_outsiders();
  return report_;
}

bool UnitsCheck::check_state(const Service& service) {
  const std::string& unit = service.name;
  if (base::inode_at(drop_in_path(unit)) == 0) {
    add_problem(formatted("{} does not use the node, because {} is missing; run: sudo dqlite-ctl setup {}",
                          unit, drop_in_path(unit), shell_word(unit)));
    return false;
  }

  if (has_crashed(service)) {
    add_problem(unit + " has failed on this machine; for the cause, run: " + journal_command(unit),
                !service.is_job());
  } else if (service.is_job() || (service.is_stopped() && !service.triggers().empty())) {
    report_.unchecked.push_back(unit + " runs only at times");
  } else if (service.is_stopped() ||
             (service.property("SubState") == "exited" && setup_.options.has("single"))) {
    // A disabled service is meant to be stopped, as on a machine that only votes.
    add_problem(unit + " is not running on this machine; run: sudo systemctl restart " + shell_word(unit),
                service.property("UnitFileState") != "disabled");
  } else if (service.property("ActiveState") != "active") {
    report_.is_starting = true;
    report_.unchecked.push_back(unit + " has not finished its start");
  } else if (!setup_.options.has("single") || check_run(service)) {
    report_.confirmed.push_back(unit + " is running");
    return true;
  }
  return false;
}

// Returns nothing if only dqlite-run is running.
std::optional<std::chrono::seconds> UnitsCheck::program_age(const std::string& unit) const {
  std::optional<std::chrono::seconds> oldest;
  for (const LocalProcess& process : processes_) {
    if (process.is_program_of(unit) && process.name != "(sd-pam)")
      oldest = std::max(oldest, std::optional(process.age()));
  }
  return oldest;
}

// Returns true if the launcher runs the program.
bool UnitsCheck::check_run(const Service& service) {
  const std::string lock = setup_.options.lock_name();
  if (launcher::ActiveRun::find(data_.node_directory(), lock)) return true;

  const std::optional<std::chrono::seconds> age = program_age(service.name);
  if (!age) {
    report_.confirmed.push_back(service.name + " is waiting for its turn on this machine");
    report_.unchecked.push_back("the program of " + service.name +
                                " runs on one machine at a time, and not here now");
    return false;
  }

  // Such a drop-in announces no run, so its program would seem to hang in its start.
  if (!has_record(base::read_text_file(drop_in_path(service.name)).value_or(""))) {
    report_.unchecked.push_back("the drop-in of " + service.name + " is too old for a check of its program");
    return false;
  }

  struct stat announced {};
  const bool is_stopping =
      ::stat(launcher::run_path(data_.node_directory(), lock).c_str(), &announced) == 0 &&
      announced.st_mtime + 1 >= ::time(nullptr) - age->count();
  const std::optional<std::chrono::seconds> limit = parse_time_span(service.property("TimeoutStartUSec"));
  if (!is_stopping && limit && *age > *limit) {
    add_problem(service.name +
                " has not finished its start within its TimeoutStartSec=; for the cause, run: " +
                journal_command(service.name));
  } else {
    report_.is_starting = true;
    report_.unchecked.push_back("the program of " + service.name + " is starting or stopping");
  }
  return false;
}

void UnitsCheck::check_database_users(const std::string& unit) {
  std::string opened;
  for (const LocalProcess& process : processes_) {
    const std::string file = process.is_program_of(unit) ? process.opened_file(databases_) : "";
    if (file.empty()) continue;

    opened = file;
    if (!needs_library() || process.uses_node(data_.node_directory()) ||
        !process.has_opened_for_writing(file))
      continue;

    const std::string cause = process.why_unreachable();
    return add_problem(
        (process.description() + " of " + unit).append(" has opened ").append(file) +
        " without the node, so its writes fail: " +
        (cause.empty()
             ? "it has not loaded the library, as happens to a setuid program or one with file capabilities"
             : cause + "; " + remedy_for_unreachable(data_.directory())));
  }

  if (!opened.empty())
    return report_.confirmed.push_back(
        formatted("{} has {} open{}", unit, opened, needs_library() ? " through the node" : ""));
  report_.unchecked.push_back("no process of " + unit +
                              " has the database open now, as is usual between requests");
}

// A service that starts as root does its work in other processes, of which some may have nothing to do with the database.
void UnitsCheck::check_write_access(const Service& service) {
  const std::string& unit = service.name;
  std::set<Credentials> workers;
  for (const LocalProcess& process : processes_) {
    if (!process.is_program_of(unit)) continue;
    if (process.credentials.user == 0 && !process.opened_file(databases_).empty()) return;
    if (process.credentials.user != 0) workers.insert(process.credentials);
  }

  std::vector<std::string> paths{base::node_directory_in(data_.node_directory())};
  if (!databases_.empty()) paths.push_back(databases_.front());
  for (const Credentials& worker : workers) {
    if (std::ranges::all_of(paths, [&](const std::string& path) { return may_write(worker, path); }))
      return report_.confirmed.push_back("its user " + user_name(worker.user) + " may write the database");
  }

  struct stat node {};
  if (workers.empty() || ::stat(paths.front().c_str(), &node) != 0) return;

  // No command is offered, because the database may have passwords that this user must not read.
  if (has_own_user(service))
    return add_problem(formatted(
        "{} works as the user {}, who may not write {}; set User= to their owner, or give that user write "
        "permission if it may read and change all the data; then run: sudo dqlite-ctl setup {}",
        unit, service.property("User"), listed(paths, "or"), shell_word(setup_.service)));

  // If the data has an owner, the workers of that user may be idle, as in a pool of PHP-FPM that starts them on demand.
  if (node.st_uid != 0)
    return report_.unchecked.push_back(
        formatted("no process of {} works as {} now", unit, user_name(node.st_uid)));

  // Postfix and Dovecot keep a database from their workers on purpose, and open it before they drop root.
  report_.unchecked.push_back("the database belongs to root, so " + unit +
                              " can use it only if it opens it before it changes to the user " +
                              user_name(workers.begin()->user));
}

// The program may have been given other ports since the setup, so any port counts. The launcher reports on those of --forward itself.
void UnitsCheck::check_ports(const Service& service) {
  const std::vector<std::string> ports = ports_of(processes_, service.name);
  if (!ports.empty()) return report_.confirmed.push_back("it listens on port " + listed(ports, "and"));
  if (setup_.ports.empty()) return;

  const std::string problem = service.name + " does not listen on port " + listed(setup_.ports, "or");
  report_.is_without_port = program_age(service.name) >= kListenTime;
  if (report_.is_without_port)
    return add_problem(problem + ", as it did before the setup; for the cause, run: " +
                       journal_command(service.name) + "; if it needs no port now, repeat the setup");
  report_.is_starting = true;
  report_.unchecked.push_back(problem + " yet");
}

void UnitsCheck::check_outsiders() {
  for (const LocalProcess& process : processes_) {
    const std::string file =
        needs_library() && !process.belongs_to_any(setup_.units()) ? process.opened_file(databases_) : "";
    if (file.empty() || !process.has_opened_for_writing(file) || process.uses_node(data_.node_directory()))
      continue;

    std::string text =
        formatted("{} has opened {} without the node, so it cannot write; run it with: {} PROGRAM",
                  process.description(), file, tool_command(setup_));
    if (const std::string unit = process.service(); !unit.empty())
      text += "; or if it is the program of its unit, run: sudo dqlite-ctl setup " +
              shell_word(setup_.service) + " " + shell_word(unit);
    return add_problem(text, /*is_failure=*/false);
  }
}

}  // namespace

bool ServiceReport::has_failure() const {
  return std::ranges::any_of(problems, &ServiceProblem::is_failure);
}

ServiceReport check_units(const Setup& setup) {
  return UnitsCheck(setup).run();
}

std::string changed_units_warning(const Setup& setup) {
  const std::string remedy = "; run on this machine: sudo dqlite-ctl setup " + shell_word(setup.service);
  if (const std::string name = missing_choice(setup.options); !name.empty())
    return setup.service + " will not start again, because its setup has no choice for --" + name + remedy;

  for (const std::string& unit : setup.units()) {
    const Result<Service> service = load_unit(setup, unit);
    const std::optional<std::string> drop_in = base::read_text_file(drop_in_path(unit));
    if (!service.is_ok() || !drop_in) continue;

    if (!service->overriding_file.empty())
      return service->overriding_file + " overrides the commands of the setup" + remedy;
    if (!has_record(*drop_in)) return drop_in_path(unit) + " was written by a version before 0.29" + remedy;
    if (const std::string setting = changed_setting(*drop_in, *service); !setting.empty())
      return (setting + "= of ")
          .append(unit)
          .append(" has changed since the setup, which still has the old value")
          .append(remedy);
  }
  return "";
}

// The service's user owns the directory, so the file is never opened by a name that exists.
void store_setup_warning(const Setup& setup, const std::string& warning) {
  const std::string path = ServiceData(setup.options).node_directory() + base::kSetupWarningFile;
  base::remove_file(path);
  const int file = warning.empty() ? -1 : base::create_node_file(path, O_WRONLY);
  if (file < 0) return;

  (void)base::write_at(file, 0, Bytes(warning.begin(), warning.end()));  // `status` repeats the comparison
  ::close(file);
}

std::string remedy_for_unreachable(const std::string& directory) {
  return "or set the service up with these options, which store the database page by page: --single --files " +
         shell_word(directory) + " --forward PORT:PROGRAM_PORT --paged";
}

std::string tool_command(const Setup& setup) {
  const bool has_several = installed_setups().size() > 1;
  return "sudo dqlite-ctl run" + (has_several ? " --service " + shell_word(setup.service) : "") + " --";
}

}  // namespace dqlite::ctl
