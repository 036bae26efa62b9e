#include "extension/programs/run/supervisor/process_table.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <sstream>

namespace dqlite::launcher {
namespace {

// The content of /proc/PID/status.
struct ProcEntry {
  std::vector<pid_t> pids;  // in each namespace, beginning with the namespace of /proc
  pid_t parent = 0;         // in the namespace of /proc
  char state = 0;
  int threads = 0;
  uint64_t ignored_signals = 0;
  uint64_t caught_signals = 0;
};

std::optional<ProcEntry> read_proc_entry(const std::string& name) {
  ProcEntry entry;
  std::ifstream file("/proc/" + name + "/status");
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line);
    std::string key;
    words >> key;
    if (key == "Pid:" || key == "NSpid:") entry.pids.assign(std::istream_iterator<pid_t>(words), {});
    if (key == "PPid:") words >> entry.parent;
    if (key == "State:") words >> entry.state;
    if (key == "Threads:") words >> entry.threads;
    if (key == "SigIgn:") words >> std::hex >> entry.ignored_signals;
    if (key == "SigCgt:") words >> std::hex >> entry.caught_signals;
  }

  if (entry.pids.empty()) return std::nullopt;
  return entry;
}

// Returns the processes whose namespace is at least as deep as the namespace of `self`.
std::vector<ProcEntry> read_proc_entries(const ProcEntry& self) {
  std::vector<ProcEntry> entries;
  std::error_code ignored;
  for (const auto& file : std::filesystem::directory_iterator("/proc", ignored)) {
    const std::string name = file.path().filename();
    if (std::isdigit(name[0]) == 0) continue;

    const std::optional<ProcEntry> entry = read_proc_entry(name);
    if (entry && entry->pids.size() >= self.pids.size()) entries.push_back(*entry);
  }
  return entries;
}

ProcessInfo as_seen_by(const ProcEntry& self, const ProcEntry& entry) {
  const pid_t pid = entry.pids[self.pids.size() - 1];
  return {.pid = pid,
          .group = ::getpgid(pid),
          .ignored_signals = entry.ignored_signals,
          .caught_signals = entry.caught_signals};
}

// The name in the status would be the name of a script, not of its interpreter.
std::string command_of_process(const ProcEntry& entry) {
  std::ifstream file("/proc/" + std::to_string(entry.pids[0]) + "/cmdline");
  std::string first_word;
  std::getline(file, first_word, '\0');
  return std::filesystem::path(first_word).filename();
}

// The permissions of the link show how the file was opened.
bool has_null_input(const ProcEntry& entry) {
  namespace fs = std::filesystem;
  const fs::path link = "/proc/" + std::to_string(entry.pids[0]) + "/fd/0";
  std::error_code ignored;
  const fs::perms access = fs::symlink_status(link, ignored).permissions();
  return (access & fs::perms::owner_write) == fs::perms::none &&
         fs::read_symlink(link, ignored) == "/dev/null";
}

}  // namespace

std::vector<ProcessInfo> own_lineage() {
  const std::optional<ProcEntry> self = read_proc_entry("self");
  if (!self) return {ProcessInfo{.pid = ::getpid(), .group = ::getpgrp()}};

  std::vector<ProcessInfo> lineage;
  std::optional<ProcEntry> entry = self;
  while (entry && entry->pids.size() == self->pids.size()) {
    lineage.push_back(as_seen_by(*self, *entry));
    lineage.back().command = command_of_process(*entry);
    entry = read_proc_entry(std::to_string(entry->parent));
  }
  return lineage;
}

std::optional<std::vector<ProcessInfo>> own_children() {
  std::vector<ProcessInfo> children;
  siginfo_t ignored{};
  if (::waitid(P_ALL, 0, &ignored, WEXITED | WNOHANG | WNOWAIT) != 0) return children;

  const std::optional<ProcEntry> self = read_proc_entry("self");
  if (!self) return std::nullopt;

  for (const ProcEntry& entry : read_proc_entries(*self)) {
    if (entry.parent == self->pids[0]) children.push_back(as_seen_by(*self, entry));
  }
  return children;
}

std::vector<ProcessInfo> group_members(pid_t child) {
  const std::optional<ProcEntry> self = read_proc_entry("self");
  if (!self) return {};

  const std::vector<ProcEntry> entries = read_proc_entries(*self);
  const auto leader = std::ranges::find_if(entries, [&](const ProcEntry& entry) {
    return entry.parent == self->pids[0] && as_seen_by(*self, entry).pid == child;
  });
  if (leader == entries.end()) return {};

  // Follows the parents, because /proc may also show other containers, whose IDs mean nothing here.
  std::vector<const ProcEntry*> found{&*leader};
  std::vector<ProcessInfo> members{as_seen_by(*self, *leader)};
  for (size_t i = 0; i < found.size(); i++) {
    members[i].command = command_of_process(*found[i]);
    members[i].reads_null = has_null_input(*found[i]);

    for (const ProcEntry& entry : entries) {
      if (entry.parent != found[i]->pids[0]) continue;

      ProcessInfo member = as_seen_by(*self, entry);
      if (member.group != child) continue;

      member.parent = members[i].pid;
      members.push_back(member);
      found.push_back(&entry);
    }
  }
  return members;
}

bool is_group_running(pid_t group) {
  if (::kill(-group, 0) != 0 && errno == ESRCH) return false;

  const std::optional<ProcEntry> self = read_proc_entry("self");
  if (!self) return false;

  return std::ranges::any_of(read_proc_entries(*self), [&](const ProcEntry& entry) {
    const bool has_exited = entry.state == 'Z' && entry.threads <= 1;
    return !has_exited && as_seen_by(*self, entry).group == group;
  });
}

}  // namespace dqlite::launcher
