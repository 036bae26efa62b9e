#include "extension/programs/ctl/setup/systemd.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <filesystem>

#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/ctl/setup/record/unit_texts.h"
#include "extension/programs/ctl/terminal/table.h"

namespace dqlite::ctl {
namespace {

// Where systemd looks for a program without a directory, whatever PATH the unit sets.
constexpr const char* kProgramDirectories[] = {"/usr/local/sbin/", "/usr/local/bin/", "/usr/sbin/",
                                               "/usr/bin/",        "/sbin/",          "/bin/"};

// Returns 0 or an errno.
int spawn_in_own_group(const std::vector<std::string>& command, int output, pid_t& child) {
  const std::vector<char*> words = launcher::pointers_to(command);

  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  ::posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
  ::posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
  posix_spawnattr_t attributes;
  ::posix_spawnattr_init(&attributes);
  ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);

  const int error = ::posix_spawnp(&child, words[0], &actions, &attributes, words.data(), environ);
  ::posix_spawnattr_destroy(&attributes);
  ::posix_spawn_file_actions_destroy(&actions);
  return error;
}

std::string read_until_end(int descriptor) {
  std::string text;
  std::array<char, 4096> buffer{};
  for (;;) {
    const ssize_t size = ::read(descriptor, buffer.data(), buffer.size());
    if (size == 0 || (size < 0 && errno != EINTR)) return text;
    if (size > 0) text.append(buffer.data(), static_cast<size_t>(size));
  }
}

Status add_unit_file(const std::string& path, Service& service) {
  const std::string file_name = std::filesystem::path(path).filename();
  if (file_name == kDropInName) return Status::ok();

  const std::optional<std::string> text = base::read_text_file(path);
  if (!text) return {Code::kRefused, "cannot read " + path + "; run 'systemctl daemon-reload', and retry"};

  const bool is_later = file_name.ends_with(".conf") && file_name > kDropInName;
  for (UnitSetting& setting : settings_of_section(*text, "Unit")) {
    if (setting.name.starts_with("StartLimit")) service.settings.push_back(std::move(setting));
  }
  for (UnitSetting& setting : settings_of_section(*text, "Service")) {
    if (is_later && std::ranges::contains(kCommandSettings, setting.name)) service.overriding_file = path;
    service.settings.push_back(std::move(setting));
  }
  return Status::ok();
}

void find_program(UnitCommand& command) {
  if (command.program.find_first_of("/%") != std::string::npos) return;

  for (const std::string directory : kProgramDirectories) {
    if (::access((directory + command.program).c_str(), X_OK) != 0) continue;
    command.program.insert(0, directory);
    return;
  }
}

std::vector<std::string> companions_of(const Service& service) {
  std::vector<std::string> units;
  for (const char* relation : {"TriggeredBy", "RequiredBy", "BoundBy", "ConsistsOf"}) {
    for (const std::string& unit : split_unit_words(service.property(relation))) {
      if (unit == stop_note_unit(service.name)) continue;  // it could not be started again
      if (!std::ranges::contains(units, unit) && !Service{unit, unit_properties(unit)}.is_stopped())
        units.push_back(unit);
    }
  }
  return units;
}

std::vector<std::string> with_companions(const Service& service) {
  std::vector<std::string> units = service.companions;
  units.push_back(service.name);
  return units;
}

std::map<std::string, std::string> shown_properties(const Result<std::string>& shown) {
  std::map<std::string, std::string> properties;
  if (!shown.is_ok()) return properties;

  for (const std::string& line : base::parts_of(*shown, "\n")) {
    const size_t equals = line.find('=');
    if (equals != std::string::npos) properties.emplace(line.substr(0, equals), line.substr(equals + 1));
  }
  return properties;
}

}  // namespace

Status begin_managing_units() {
  if (::access("/run/systemd/system", F_OK) != 0)
    return {Code::kRefused,
            "setup requires systemd, which is not running here; start the program with dqlite-run instead"};
  if (::geteuid() != 0) return {Code::kRefused, "setup must run as root; put sudo before the command"};

  const int lock = ::open("/run/dqlite-setup.lock", O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (lock >= 0 && ::flock(lock, LOCK_EX | LOCK_NB) == 0) return Status::ok();
  if (errno == EWOULDBLOCK)
    return {Code::kBusy, "another setup is running on this machine; wait until it has ended"};
  return {Code::kRefused, std::string("cannot lock /run/dqlite-setup.lock: ") + std::strerror(errno)};
}

Result<std::string> output_of_command(const std::vector<std::string>& command) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0)
    return Status(Code::kFull, "cannot run " + command[0] + ": " + std::strerror(errno));

  pid_t child = 0;
  const int error = spawn_in_own_group(command, ends[1], child);
  ::close(ends[1]);
  const std::string output = read_until_end(ends[0]);
  ::close(ends[0]);
  if (error != 0) return Status(Code::kRefused, "cannot run " + command[0] + ": " + std::strerror(error));

  // The outcome is unknown if this process has inherited an ignored SIGCHLD, and every command would then seem to fail.
  const int outcome = launcher::await_child(child);
  if (outcome == 0 || outcome == launcher::kUnknownOutcome) return output;
  return Status(Code::kRefused,
                formatted("{} {} has failed{}", command[0], command[1], as_error_lines(output)));
}

Result<std::string> systemctl(std::vector<std::string> arguments, const std::vector<std::string>& units) {
  arguments.insert(arguments.begin(), "systemctl");
  arguments.emplace_back("--");
  arguments.insert(arguments.end(), units.begin(), units.end());
  return output_of_command(arguments);
}

std::map<std::string, std::string> unit_properties(const std::string& unit) {
  return shown_properties(systemctl({"show", "--all"}, {unit}));
}

std::map<std::string, std::string> queued_jobs() {
  const Result<std::string> lines = systemctl({"list-jobs", "--no-legend", "--full"});
  std::map<std::string, std::string> jobs;
  if (!lines.is_ok()) return jobs;

  // Each line has the job's number, its unit, its type and its state.
  for (const std::string& line : base::parts_of(*lines, "\n")) {
    const std::vector<std::string> words = base::parts_of(line, " ");
    if (words.size() > 2) jobs.emplace(words[1], words[2]);
  }
  return jobs;
}

bool is_unit_started(const std::string& unit) {
  const std::string state = unit_properties(unit)["SubState"];
  return state == "running" || state == "start";
}

std::string journal_lines(const std::string& unit) {
  (void)output_of_command({"journalctl", "--sync"});
  const Result<std::string> lines =
      output_of_command({"journalctl", "--quiet", "--output=cat", "--lines=6", "--unit=" + unit});
  return lines.is_ok() ? as_error_lines(*lines) : "";
}

std::string as_error_lines(const std::string& output) {
  std::string lines;
  for (const std::string& line : base::parts_of(output, "\n"))
    lines.append(1, kNextLine).append("  ").append(line);
  return lines;
}

Result<Service> load_service(const std::string& name) {
  Service service{name, unit_properties(name)};
  const std::string state = service.property("LoadState");
  if (state != "loaded") {
    const std::string cause =
        state.empty() || state == "not-found" ? "systemd has no such unit" : "its state is " + state;
    return Status(Code::kNotFound,
                  formatted("cannot use {}: {}; install the service, or correct the name", name, cause));
  }
  service.name = service.property("Id");
  service.properties.merge(shown_properties(
      systemctl({"show", "--property=DefaultTimeoutStopUSec,DefaultLimitNOFILE,DefaultLimitNOFILESoft",
                 "--property=DefaultStartLimitIntervalUSec,DefaultStartLimitBurst"})));
  service.companions = companions_of(service);

  DQLITE_TRY(add_unit_file(service.property("FragmentPath"), service));
  for (const std::string& path : split_unit_words(service.property("DropInPaths")))
    DQLITE_TRY(add_unit_file(path, service));

  read_commands(service);
  for (auto& [setting, commands] : service.commands) {
    if (service.property("ExecSearchPath").empty()) std::ranges::for_each(commands, find_program);
  }
  return service;
}

Status stop_service(const Service& service) {
  return systemctl({"stop"}, with_companions(service)).status();
}

// A service that has failed too often is started only after a reset.
Status start_service(const Service& service) {
  (void)systemctl({"reset-failed"}, {service.name});
  const std::vector<std::string> units = service.is_job() ? service.companions : with_companions(service);
  return units.empty() ? Status::ok() : systemctl({"start", "--no-block"}, units).status();
}

}  // namespace dqlite::ctl
