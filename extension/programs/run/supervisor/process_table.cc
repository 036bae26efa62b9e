#include "extension/programs/run/supervisor/process_table.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <filesystem>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "extension/programs/common/process_status.h"

namespace dqlite::launcher {
namespace {

// Returns the processes whose namespace is at least as deep as the namespace of `self`.
std::vector<ProcessStatus> read_proc_entries(const ProcessStatus& self) {
  std::vector<ProcessStatus> entries;
  for (const std::string& pid : visible_pids()) {
    const std::optional<ProcessStatus> entry = read_process_status(pid);
    if (entry && entry->pids.size() >= self.pids.size()) entries.push_back(*entry);
  }
  return entries;
}

ProcessInfo as_seen_by(const ProcessStatus& self, const ProcessStatus& entry) {
  const pid_t pid = entry.pids[self.pids.size() - 1];
  return {.pid = pid,
          .group = ::getpgid(pid),
          .ignored_signals = entry.ignored_signals,
          .caught_signals = entry.caught_signals,
          .real_user = entry.real_user,
          .has_exited = entry.has_exited};
}

// The name in the status would be the name of a script, not of its interpreter.
std::string command_of_process(const ProcessStatus& entry) {
  const std::string words =
      base::read_text_file("/proc/" + std::to_string(entry.pids[0]) + "/cmdline").value_or("");
  const std::string first_word = words.substr(0, words.find('\0'));
  return std::filesystem::path(first_word).filename();
}

// The permissions of the link show how the file was opened.
bool has_null_input(const ProcessStatus& entry) {
  namespace fs = std::filesystem;
  const fs::path link = "/proc/" + std::to_string(entry.pids[0]) + "/fd/0";
  std::error_code error;
  bool is_null = false;
  const auto examine = [&] {
    const fs::perms access = fs::symlink_status(link, error).permissions();
    is_null =
        fs::read_symlink(link, error) == "/dev/null" && (access & fs::perms::owner_write) == fs::perms::none;
  };

  examine();
  if (error == std::errc::permission_denied)
    base::access_files_as(entry.credentials.user, entry.credentials.group, examine);
  return is_null;
}

// With the mount option hidepid, /proc has no entries for the processes of other users, but still names them as children.
void add_hidden_children(const ProcessStatus& self, std::vector<ProcessInfo>& children) {
  if (self.pids.size() != 1) return;  // the list has the IDs of an outer namespace

  const std::string path = "/proc/self/task/" + std::to_string(self.pids[0]) + "/children";
  for (const std::string& word : base::parts_of(base::read_text_file(path).value_or(""), " \n")) {
    const pid_t pid = std::stoi(word);
    if (!std::ranges::contains(children, pid, &ProcessInfo::pid))
      children.push_back({.pid = pid, .group = ::getpgid(pid)});
  }
}

}  // namespace

std::vector<ProcessInfo> own_lineage() {
  const std::optional<ProcessStatus> self = read_process_status("self");
  if (!self) return {ProcessInfo{.pid = ::getpid(), .group = ::getpgrp()}};

  std::vector<ProcessInfo> lineage;
  std::optional<ProcessStatus> entry = self;
  while (entry && entry->pids.size() == self->pids.size()) {
    lineage.push_back(as_seen_by(*self, *entry));
    lineage.back().command = command_of_process(*entry);
    entry = read_process_status(std::to_string(entry->parent));
  }
  return lineage;
}

std::optional<std::vector<ProcessInfo>> own_children() {
  std::vector<ProcessInfo> children;
  siginfo_t ignored{};
  if (::waitid(P_ALL, 0, &ignored, WEXITED | WNOHANG | WNOWAIT) != 0) return children;

  const std::optional<ProcessStatus> self = read_process_status("self");
  if (!self) return std::nullopt;

  for (const ProcessStatus& entry : read_proc_entries(*self)) {
    if (entry.parent == self->pids[0]) children.push_back(as_seen_by(*self, entry));
  }
  add_hidden_children(*self, children);
  return children;
}

std::vector<ProcessInfo> group_members(pid_t child) {
  const std::optional<ProcessStatus> self = read_process_status("self");
  if (!self) return {};

  const std::vector<ProcessStatus> entries = read_proc_entries(*self);
  const auto leader = std::ranges::find_if(entries, [&](const ProcessStatus& entry) {
    return entry.parent == self->pids[0] && as_seen_by(*self, entry).pid == child;
  });
  if (leader == entries.end()) return {};

  // Follows the parents, because /proc may also show other containers, whose IDs mean nothing here.
  std::vector<const ProcessStatus*> found{&*leader};
  std::vector<ProcessInfo> members{as_seen_by(*self, *leader)};
  for (size_t i = 0; i < found.size(); i++) {
    members[i].command = command_of_process(*found[i]);
    members[i].reads_null = has_null_input(*found[i]);

    for (const ProcessStatus& entry : entries) {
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

std::vector<ProcessInfo> processes_addressed_by(pid_t target) {
  const std::optional<ProcessStatus> self = read_process_status("self");
  if (!self) return {};

  std::vector<ProcessInfo> processes;
  for (const ProcessStatus& entry : read_proc_entries(*self)) {
    const ProcessInfo process = as_seen_by(*self, entry);
    if (target > 0 ? process.pid == target : process.group == -target) processes.push_back(process);
  }
  return processes;
}

bool is_group_running(pid_t group) {
  if (::kill(-group, 0) != 0 && errno == ESRCH) return false;

  return !std::ranges::all_of(processes_addressed_by(-group), &ProcessInfo::has_exited);
}

}  // namespace dqlite::launcher
