// Sets a service up: finds out what is wanted, checks and tries it, shows it, and then makes the changes.
#include "extension/programs/ctl/setup/setup_command.h"

#include <termios.h>
#include <unistd.h>

#include <iostream>

#include "codec/base/key_text.h"
#include "codec/base/name_list.h"
#include "extension/programs/common/installed_files.h"
#include "extension/programs/ctl/setup/listed_machines.h"
#include "extension/programs/ctl/setup/node_unit.h"
#include "extension/programs/ctl/setup/setup_files.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/setup/token.h"
#include "extension/programs/ctl/setup/trial.h"
#include "extension/programs/ctl/standard_streams.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal.h"
#include "extension/programs/ctl/wording.h"
#include "vfs/options/path_values.h"
#include "vfs/os/database_path.h"

extern "C" {
#include "extension/programs/common/binaries/program_file.h"
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::ctl {
namespace {

constexpr size_t kMaxShownDatabases = 5;

// On a terminal, echo is off, and any further pasted lines are discarded so that the next prompt does not read them.
Result<std::string> read_token_text() {
  termios visible{};
  if (::tcgetattr(STDIN_FILENO, &visible) != 0) return read_input_text();

  termios hidden = visible;
  hidden.c_lflag &= ~tcflag_t{ECHO};
  ::tcsetattr(STDIN_FILENO, TCSANOW, &hidden);
  std::cerr << "Paste the token of the first machine: ";
  Result<std::string> line = read_input_line();
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &visible);
  std::cerr << "\n";
  return line;
}

Result<Token> read_token() {
  const Result<std::string> text = read_token_text();
  DQLITE_TRY(check_not_stopped());
  DQLITE_TRY(text);
  return decode_token(text->substr(0, text->find('\0')));
}

bool has_unreachable_program(const Service& service) {
  const std::vector<UnitCommand>& commands = service.commands.at("ExecStart");
  Reachability found{};
  if (commands.empty() || find_command(commands.front().program.c_str(), kInPath, found.file) == 0 ||
      follow_interpreters(found.file, kProgramOfEnv) == 0)
    return false;

  examine_program(&found, nullptr);
  return found.reach == kUnreachable;
}

class ServiceSetup {
 public:
  ServiceSetup(const SetupRequest& request, std::optional<Token> token, Service service)
      : request_(request),
        token_(std::move(token)),
        service_(std::move(service)),
        installed_(installed_setup(service_.name)),
        setup_{service_.name} {}

  Status run();

 private:
  [[nodiscard]] bool joins_without_data() const { return token_ && !installed_; }
  [[nodiscard]] bool was_in_cluster() const { return installed_ && installed_->options.has("join"); }
  [[nodiscard]] bool begins_cluster() const {
    return !token_ && setup_.options.has("join") && !was_in_cluster();
  }
  [[nodiscard]] bool is_service_disabled() const {
    return service_.property("UnitFileState") == "disabled" && service_.triggers().empty();
  }

  Status choose_options();
  [[nodiscard]] Status check_data(const ServiceData& data) const;
  [[nodiscard]] Status check_earlier_setup(const ServiceData& data) const;
  Status check_first_machine();
  [[nodiscard]] Status check_further_machine() const;
  Status choose_key();
  Status plan_files(const ServiceData& data);
  void show_plan(const ServiceData& data) const;
  [[nodiscard]] Status change_files(const ServiceData& data) const;
  [[nodiscard]] Status start_units() const;
  void show_token() const;

  const SetupRequest& request_;
  const std::optional<Token> token_;
  const Service service_;
  const std::optional<Setup> installed_;
  Setup setup_;
  std::string key_;
  std::vector<SetupFile> changes_;  // in the order in which they are written
  std::vector<std::string> trial_warnings_;
};

Status ServiceSetup::run() {
  DQLITE_TRY(choose_options());
  DQLITE_TRY(check_service(service_, setup_.options));
  const ServiceData data(setup_.options);
  DQLITE_TRY(check_data(data));
  if (installed_) DQLITE_TRY(check_earlier_setup(data));
  if (begins_cluster()) DQLITE_TRY(check_first_machine());
  if (joins_without_data()) DQLITE_TRY(check_further_machine());
  DQLITE_TRY(choose_key());
  DQLITE_TRY(plan_files(data));

  const bool is_running = is_unit_started(setup_.node_unit()) && !service_.is_stopped() &&
                          !is_service_disabled() &&
                          unit_properties(setup_.node_unit())["UnitFileState"] == "enabled";
  if (changes_.empty() && is_running) {
    std::cerr << service_.name << " is set up already; nothing was changed.\n";
    show_token();
    return Status::ok();
  }

  show_plan(data);
  DQLITE_TRY(confirm(request_.is_confirmed, "Make these changes?"));

  Status done = change_files(data);
  if (done.is_ok()) done = start_units();
  if (!done.is_ok()) {
    return {
        Code::kRefused,
        done.message() + kNextLine +
            "Correct the cause and repeat the command, or return to plain SQLite with: dqlite-ctl setup --undo " +
            base::shell_word(service_.name)};
  }
  show_token();
  return Status::ok();
}

// --- checks ---

// An option that is not given again stays, as it does in the node.
Status ServiceSetup::choose_options() {
  if (installed_) setup_ = *installed_;

  if (token_) {
    RunOptions shared;
    for (const std::string& word : token_->options) shared.add_word(word);
    setup_.options = setup_.options.with(shared).with(setup_.options.local());
    setup_.first_machine = token_->first_machine;
  }
  DQLITE_TRY_VALUE(setup_.options, complete_options(setup_.options.with(request_.options)));

  // The node's unit and the other machines must know what dqlite-run would find out by itself. The trial checks the options further.
  RunOptions& options = setup_.options;
  const bool may_page =
      !token_ && options.has("files") && options.has("forward") && !options.has("allow_unreplicated");
  if (may_page && !options.has("paged") && has_unreachable_program(service_)) options.add("paged");
  return Status::ok();
}

Status ServiceSetup::check_earlier_setup(const ServiceData& data) const {
  std::string obstacle;
  const std::string database = installed_->options.value("database");
  if (database != setup_.options.value("database")) {
    obstacle = "it is set up for " + database;
  } else if (token_ && !was_in_cluster()) {
    obstacle = "it has a node with its own data, which cannot join another cluster";
  } else if (data.has_cluster_data() && !has_drop_in(setup_)) {
    obstacle = "its drop-in was removed, so it may have written to the plain file";
  }

  if (obstacle.empty()) return Status::ok();
  return {Code::kRefused,
          "cannot set up " + service_.name + ": " + obstacle + "; run 'dqlite-ctl setup --undo' first"};
}

Status ServiceSetup::check_data(const ServiceData& data) const {
  const std::string database = setup_.options.value("database");
  const std::string remedy =
      "; correct --database, or start " + service_.name + " once so that it creates its data";
  if (std::error_code ignored; !std::filesystem::is_directory(data.directory(), ignored))
    return {Code::kNotFound, "the directory " + data.directory() + " does not exist" + remedy};
  if (installed_) return Status::ok();

  if (::access(setup_.node_unit_path().c_str(), F_OK) == 0)
    return {Code::kRefused,
            "cannot write " + setup_.node_unit_path() + ": it is another unit; rename that unit"};
  if (vfs::has_node(vfs::locate_database(data.directory() + "/database").directory)) {
    return {Code::kRefused, data.directory() + " has a node already; to use it for " + service_.name +
                                ", put dqlite-run before the service's command"};
  }

  const bool needs_data = !token_ && !setup_.options.has("restore");
  if (needs_data && data.databases().empty())
    return {Code::kNotFound, "there is no SQLite database at " + database + remedy};
  return data.check_other_users(setup_);
}

// Prevents a second cluster.
Status ServiceSetup::check_first_machine() {
  const std::vector<launcher::HostAndPort> machines = setup_.options.machines();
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
Status ServiceSetup::check_further_machine() const {
  const std::vector<launcher::HostAndPort> machines = setup_.options.machines();
  if (first_running_machine(machines).empty()) {
    return {Code::kRefused,
            "no machine of the cluster can be reached at " + setup_.options.value("join") +
                "; check that the first machine is running, and open the port in the firewalls"};
  }

  const bool is_first_machine =
      !setup_.first_machine.empty() && own_machine(machines) == setup_.first_machine;
  if (!is_first_machine || cluster_has_database(machines, token_->key, setup_.options.value("tls")))
    return Status::ok();
  return {
      Code::kRefused,
      "the token is this machine's own, and no other machine reports that it has the data; run 'dqlite-ctl setup --undo' on "
      "the other machines, and begin again here without --token"};
}

Status ServiceSetup::choose_key() {
  if (!setup_.options.needs_key()) return Status::ok();

  key_ = read_text_file(setup_.key_path()).value_or("");
  if (token_ && installed_ && !key_.empty() && key_ != token_->key) {
    return {Code::kRefused,
            "the token does not have the key in " + setup_.key_path() +
                "; print a current token on the first machine, or run --undo here to join another cluster"};
  }
  if (token_) key_ = token_->key;
  if (!key_.empty()) return Status::ok();

  if (!begins_cluster())
    return {
        Code::kRefused,
        setup_.key_path() + " is missing; run 'dqlite-ctl setup --token' with the token of another machine"};
  DQLITE_TRY_VALUE(const std::string text, new_key_text());
  key_ = base::key_file_of(text);
  return Status::ok();
}

Status ServiceSetup::plan_files(const ServiceData& data) {
  if (service_.property("NeedDaemonReload") == "yes")
    return {Code::kRefused,
            "the files of " + service_.name + " have changed; run 'systemctl daemon-reload' first"};
  if (joins_without_data()) setup_.kept_suffix = data.free_suffix();

  DQLITE_TRY_VALUE(const std::string launcher, launcher::find_library("dqlite-run"));
  DQLITE_TRY_VALUE(const Account account, data.account(service_));
  const Machine machine{launcher, data.directory(), account};

  if (!key_.empty()) changes_.push_back({setup_.key_path(), key_, account.uid});
  changes_.push_back({setup_.drop_in_path(), drop_in_text(setup_, service_, machine)});
  changes_.push_back({setup_.node_unit_path(), node_unit_text(setup_, service_, machine)});
  std::erase_if(changes_, is_installed);
  if (changes_.empty()) return Status::ok();

  NodeStart start = token_ ? NodeStart::kEmpty : NodeStart::kWithOwnData;
  if (installed_) start = NodeStart::kAsBefore;
  const Progress progress("checking " + service_.name);
  DQLITE_TRY_VALUE(trial_warnings_, run_trials(setup_, service_, machine, start));
  return Status::ok();
}

// --- the plan ---

void ServiceSetup::show_plan(const ServiceData& data) const {
  for (const SetupFile& file : changes_)
    std::cerr << "=== " << file.path << "\n" << (file.reader ? "(the cluster key)\n" : file.content) << "\n";

  std::vector<std::string> databases;
  for (const std::string& path : data.databases())
    databases.push_back(path + " (" + size_text(size_of_file(path)) + ")");
  const std::string listed_databases = one_line(base::name_list(databases, kMaxShownDatabases));

  if (!changes_.empty())
    std::cerr << "These files will be written, and " << service_.name << " will be stopped.\n";
  if (!changes_.empty() && !service_.companions.empty())
    std::cerr << "These units will be restarted with it: " << listed(service_.companions, "and") << "\n";
  if (joins_without_data() && !databases.empty()) {
    std::cerr << "This machine's own data will not be used. It will be kept, with " << setup_.kept_suffix
              << " appended to the name: " << listed_databases << "\n";
  } else if (!installed_ && !databases.empty()) {
    std::cerr << "The cluster will begin with this machine's data: " << listed_databases << "\n";
  }

  std::cerr << setup_.node_unit() << " and " << service_.name << " will be enabled and started.\n";
  if (!installed_ && !token_ && setup_.options.has("join"))
    std::cerr
        << "The service stays down until all machines are set up, so install it and dqlite on them first.\n";

  if (const std::string notice = launcher::loopback_notice(setup_.options.forward_rules()); !notice.empty())
    std::cerr << "note: " << notice << "\n";
  if (setup_.options.has("paged")) {
    std::cerr
        << "The database will be stored page by page: responses through --forward wait for the cluster, but COMMITs do not.\n";
    if (!service_.commands.at("ExecStartPre").empty())
      std::cerr
          << "warning: ExecStartPre= also runs on waiting machines, where its changes of the database are undone; "
             "start a migration from ExecStart=\n";
  }

  for (const std::string& warning : trial_warnings_) std::cerr << "warning: " << one_line(warning) << "\n";
}

// --- changes ---

Status ServiceSetup::change_files(const ServiceData& data) const {
  if (changes_.empty()) return Status::ok();

  const Progress progress("stopping " + service_.name);
  DQLITE_TRY(stop_service(service_));
  const bool changes_node = changes_.size() > 1 || changes_.front().path != setup_.drop_in_path();
  if (installed_ && changes_node) DQLITE_TRY(systemctl({"stop"}, {setup_.node_unit()}));

  // From the drop-in on, the service cannot create another plain database. From the node's unit on, the node may start.
  for (const SetupFile& file : changes_) {
    if (joins_without_data() && file.path == setup_.node_unit_path())
      DQLITE_TRY(data.rename_databases(setup_.kept_suffix));
    DQLITE_TRY(install_file(file));
    if (file.path == setup_.drop_in_path()) DQLITE_TRY(systemctl({"daemon-reload"}));
  }
  return Status::ok();
}

// `enable` also makes systemd read the new files.
Status ServiceSetup::start_units() const {
  std::vector<std::string> units{setup_.node_unit()};
  if (is_service_disabled()) units.push_back(service_.name);
  DQLITE_TRY(systemctl({"enable"}, units));

  DQLITE_TRY(start_node_unit(setup_));
  DQLITE_TRY(start_service(service_));
  std::cerr << "\nThe node is running, and " << service_.name
            << " starts when the node is ready. To watch that, run: sudo dqlite-ctl status\n";
  if (setup_.options.has("files") && setup_.options.has("join"))
    std::cerr
        << "If it is unclear which machine has the first files of --files, the service waits, and that command says what to do.\n";
  return Status::ok();
}

void ServiceSetup::show_token() const {
  if (token_ || !setup_.options.has("join")) return;

  std::cerr
      << "On each other machine, run 'sudo dqlite-ctl setup --token', and paste this line. Keep it secret, because it "
         "gives access to all data.\n\n";
  const std::string token =
      encode_token({service_.name, setup_.first_machine, setup_.options.shared().words(), key_});
  std::cout << (request_.wants_json ? json_object({{"token"}, {{{Cell::Type::kText, token}}}}, 0) : token)
            << "\n";
}

}  // namespace

Status set_up_service(const SetupRequest& request) {
  if (request.service.empty() && !request.reads_token) {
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

  DQLITE_TRY_VALUE(Service service, load_service(request.service.empty() ? token->service : request.service));
  if (token && token->service != service.name)
    return {Code::kRefused,
            "the token is for " + token->service + ", not for " + service.name + "; check both"};
  return ServiceSetup(request, std::move(token), std::move(service)).run();
}

}  // namespace dqlite::ctl
