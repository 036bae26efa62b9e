#include "extension/programs/ctl/setup/local_processes.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <set>
#include <sstream>

#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/kernel_sockets.h"
#include "extension/programs/ctl/setup/setup_files.h"
#include "extension/programs/ctl/terminal/wording.h"

extern "C" {
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::ctl {
namespace {

constexpr uint16_t kFirstEphemeralPort = 32768;

bool is_number(const std::string& text) {
  return !text.empty() && text.find_first_not_of("0123456789") == std::string::npos;
}

std::string link_target(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::read_symlink(path, ignored);
}

// Of the four IDs in a line, the last one decides on access to files.
void read_process_status(const std::string& directory, LocalProcess& process) {
  Credentials& credentials = process.credentials;
  for (const std::string& line : base::parts_of(read_text_file(directory + "/status").value_or(""), "\n")) {
    std::istringstream values(line.substr(line.find(':') + 1));
    if (line.starts_with("Name:")) std::getline(values >> std::ws, process.name);
    for (uint32_t id = 0; values >> id;) {
      if (line.starts_with("Uid:")) credentials.user = id;
      if (line.starts_with("Gid:")) credentials.group = id;
      if (line.starts_with("Groups:")) credentials.groups.push_back(id);
    }
  }
}

void read_descriptors(const std::string& directory, const std::map<uint64_t, base::Address>& sockets,
                      LocalProcess& process) {
  constexpr std::string_view kSocketPrefix = "socket:[";
  const std::string descriptors = directory + "/fd/";
  int ignored = 0;
  for (const std::string& number : base::names_in(descriptors, ignored)) {
    const std::string target = link_target(descriptors + number);
    if (target.starts_with('/')) process.files.emplace(target, number);
    if (!target.starts_with(kSocketPrefix)) continue;

    const auto listener = sockets.find(std::strtoull(&target[kSocketPrefix.size()], nullptr, 10));
    if (listener != sockets.end()) process.listeners.push_back(listener->second);
  }
}

}  // namespace

bool LocalProcess::belongs_to(const std::string& unit) const {
  return control_groups.find("/" + unit + "\n") != std::string::npos ||
         control_groups.find("/" + unit + "/") != std::string::npos;
}

bool LocalProcess::belongs_to_any(const std::vector<std::string>& units) const {
  return std::ranges::any_of(units, [this](const std::string& unit) { return belongs_to(unit); });
}

bool LocalProcess::is_program_of(const std::string& unit) const {
  constexpr std::array kOwnNames{"dqlite-run", "dqlite-files", "dqlite-forward", "dqlite-signals"};
  return std::ranges::count(kOwnNames, name) == 0 && belongs_to(unit);
}

std::string LocalProcess::service() const {
  for (const std::string& part : base::parts_of(control_groups, "/\n")) {
    if (part.ends_with(".service") && !part.starts_with("user@")) return part;
  }
  return "";
}

std::string LocalProcess::opened_file(const std::vector<std::string>& paths) const {
  const auto found =
      std::ranges::find_if(paths, [this](const std::string& path) { return files.contains(path); });
  return found == paths.end() ? "" : *found;
}

// The mode of a descriptor's link shows how the file was opened.
bool LocalProcess::has_opened_for_writing(const std::string& path) const {
  struct stat link {};
  return ::lstat(("/proc/" + id + "/fd/" + files.at(path)).c_str(), &link) == 0 &&
         (link.st_mode & S_IWUSR) != 0;
}

bool LocalProcess::has_file_of_node(const std::string& directory) const {
  const std::string own_files = base::node_file_in(directory, "");
  const auto next = files.lower_bound(own_files);
  return next != files.end() && next->first.starts_with(own_files);
}

// A process that has exited meanwhile has no maps, and must not count as one without the library.
bool LocalProcess::uses_node(const std::string& directory) const {
  if (has_file_of_node(directory)) return true;

  const std::string maps = read_text_file("/proc/" + id + "/maps").value_or("");
  return maps.empty() || maps.find("/dqlite.so") != std::string::npos;
}

std::chrono::seconds LocalProcess::age() const {
  constexpr size_t kStartTimeField = 19;  // after the name
  const std::string text = read_text_file("/proc/" + id + "/stat").value_or(")");
  const std::vector<std::string> fields = base::parts_of(text.substr(text.rfind(')') + 1), " ");
  if (fields.size() <= kStartTimeField) return {};

  timespec now{};
  ::clock_gettime(CLOCK_BOOTTIME, &now);
  return std::chrono::seconds(now.tv_sec - std::strtoll(fields[kStartTimeField].c_str(), nullptr, 10) /
                                               ::sysconf(_SC_CLK_TCK));
}

std::string LocalProcess::why_unreachable() const {
  const std::string link = "/proc/" + id + "/exe";
  Reachability found{};
  std::snprintf(found.file, sizeof found.file, "%s", link.c_str());
  examine_program(&found, nullptr);
  return found.reach == kUnreachable ? link_target(link) + " " + found.explanation : "";
}

std::vector<LocalProcess> local_processes() {
  const std::map<uint64_t, base::Address> sockets = launcher::listening_sockets();
  std::vector<LocalProcess> processes;
  int ignored = 0;
  for (const std::string& id : base::names_in("/proc", ignored)) {
    if (!is_number(id) || id == std::to_string(::getpid())) continue;

    const std::string directory = "/proc/" + id;
    LocalProcess process{.id = id, .control_groups = read_text_file(directory + "/cgroup").value_or("")};
    read_descriptors(directory, sockets, process);
    read_process_status(directory, process);
    if (!process.name.empty()) processes.push_back(std::move(process));
  }
  return processes;
}

std::vector<std::string> ports_of(const std::vector<LocalProcess>& processes, const std::string& unit) {
  std::set<uint16_t> ports;
  for (const LocalProcess& process : processes) {
    for (const base::Address& listener : process.listeners) {
      if (listener.port < kFirstEphemeralPort && process.is_program_of(unit)) ports.insert(listener.port);
    }
  }

  std::vector<std::string> texts;
  texts.reserve(ports.size());
  for (const uint16_t port : ports) texts.push_back(std::to_string(port));
  return texts;
}

std::optional<Credentials> credentials_of(const std::string& user, const std::string& group) {
  constexpr int kMaxGroups = 1024;
  const auto number_in = [](const std::string& text) {
    return static_cast<uint32_t>(std::strtoul(text.c_str(), nullptr, 10));
  };
  const passwd* found = is_number(user) ? ::getpwuid(number_in(user)) : ::getpwnam(user.c_str());
  if (found == nullptr && !is_number(user)) return std::nullopt;

  Credentials credentials{number_in(user), number_in(user)};
  if (found != nullptr) {
    credentials = {found->pw_uid, found->pw_gid, std::vector<gid_t>(kMaxGroups)};
    int count = kMaxGroups;
    const bool is_listed =
        ::getgrouplist(found->pw_name, found->pw_gid, credentials.groups.data(), &count) >= 0;
    credentials.groups.resize(is_listed ? static_cast<size_t>(count) : 0);
  }

  if (is_number(group)) credentials.group = number_in(group);
  if (const ::group* named = ::getgrnam(group.c_str())) credentials.group = named->gr_gid;
  return credentials;
}

std::string user_name(uid_t user) {
  const passwd* found = ::getpwuid(user);
  return found != nullptr ? found->pw_name : std::to_string(user);
}

std::string group_name(gid_t group) {
  const ::group* found = ::getgrgid(group);
  return found != nullptr ? found->gr_name : std::to_string(group);
}

bool succeeds_as(const Credentials& credentials, const std::function<bool()>& action) {
  const pid_t child = ::fork();
  if (child == 0) {
    const bool is_other_user = ::setgroups(credentials.groups.size(), credentials.groups.data()) == 0 &&
                               ::setgid(credentials.group) == 0 && ::setuid(credentials.user) == 0;
    ::_exit(is_other_user && action() ? 0 : 1);
  }

  int status = -1;
  while (child > 0 && ::waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
  return status == 0;
}

// Linux also applies access control lists.
bool may_write(const Credentials& credentials, const std::string& path) {
  return !succeeds_as(credentials, [&path] { return ::access(path.c_str(), W_OK) != 0 && errno == EACCES; });
}

}  // namespace dqlite::ctl
