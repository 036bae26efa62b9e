#include "extension/programs/ctl/setup/local_processes.h"

#include <grp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <set>

#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/child_process.h"
#include "extension/programs/common/kernel_sockets.h"
#include "extension/programs/common/process_status.h"

extern "C" {
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::ctl {
namespace {

constexpr uint16_t kFirstEphemeralPort = 32768;

std::string link_target(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::read_symlink(path, ignored);
}

void read_descriptors(const std::string& directory, const std::map<uint64_t, base::Address>& sockets,
                      LocalProcess& process) {
  constexpr std::string_view kSocketPrefix = "socket:[";
  const std::string descriptors = directory + "/fd/";
  for (const std::string& number : base::names_in(descriptors)) {
    const std::string target = link_target(descriptors + number);
    if (target.starts_with('/')) process.files.emplace(target, number);
    if (!target.starts_with(kSocketPrefix)) continue;

    const auto listener = sockets.find(std::strtoull(&target[kSocketPrefix.size()], nullptr, 10));
    if (listener != sockets.end()) process.listeners.push_back(listener->second);
  }
}

}  // namespace

bool LocalProcess::belongs_to(const std::string& unit) const {
  return control_groups.contains("/" + unit + "\n") || control_groups.contains("/" + unit + "/");
}

bool LocalProcess::belongs_to_any(const std::vector<std::string>& units) const {
  return std::ranges::any_of(units, [this](const std::string& unit) { return belongs_to(unit); });
}

bool LocalProcess::is_program_of(const std::string& unit) const {
  constexpr std::array kOwnNames{"dqlite-run", "dqlite-files", "dqlite-forward", "dqlite-signals"};
  return !std::ranges::contains(kOwnNames, name) && belongs_to(unit);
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

  const std::string maps = base::read_text_file("/proc/" + id + "/maps").value_or("");
  return maps.empty() || maps.contains("/dqlite.so");
}

std::chrono::seconds LocalProcess::age() const {
  constexpr size_t kStartTimeField = 19;  // after the name
  const std::vector<std::string> fields = base::process_stat_fields(id);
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
  for (const std::string& id : launcher::visible_pids()) {
    if (id == std::to_string(::getpid())) continue;

    const std::string directory = "/proc/" + id;
    LocalProcess process{.id = id,
                         .control_groups = base::read_text_file(directory + "/cgroup").value_or("")};
    read_descriptors(directory, sockets, process);

    // The status is read last, so that a process which has exited meanwhile is omitted.
    const std::optional<launcher::ProcessStatus> status = launcher::read_process_status(id);
    if (!status) continue;

    process.name = status->name;
    process.credentials = status->credentials;
    processes.push_back(std::move(process));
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

bool succeeds_as(const Credentials& credentials, const std::function<bool()>& action) {
  const std::optional<int> outcome = launcher::run_in_child([&] {
    const bool is_other_user = ::setgroups(credentials.groups.size(), credentials.groups.data()) == 0 &&
                               ::setgid(credentials.group) == 0 && ::setuid(credentials.user) == 0;
    return is_other_user && action() ? 0 : 1;
  });
  return outcome == 0;
}

// Linux also applies access control lists.
bool may_write(const Credentials& credentials, const std::string& path) {
  return !succeeds_as(credentials, [&path] { return ::access(path.c_str(), W_OK) != 0 && errno == EACCES; });
}

}  // namespace dqlite::ctl
