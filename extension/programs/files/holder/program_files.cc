#include "extension/programs/files/holder/program_files.h"

#include <fcntl.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <cerrno>

#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"
#include "codec/base/text/lists.h"

namespace dqlite::launcher::files {
namespace {

std::vector<std::string> descendants_of(pid_t ancestor) {
  std::vector<std::string> processes{"/proc/" + std::to_string(ancestor)};
  for (size_t i = 0; i < processes.size(); i++) {
    const std::string tasks = processes[i] + "/task/";
    for (const std::string& task : base::names_in(tasks)) {
      const std::string children = base::read_text_file(tasks + task + "/children").value_or("");
      for (const std::string& child : base::parts_of(children, " \n")) processes.push_back("/proc/" + child);
    }
  }
  return processes;
}

// A line is such as "7f00-7f01 rw-s 00000000 08:01 1234   /srv/index". SQLite rebuilds its -shm file after a crash.
bool is_writable_mapping(const std::string& line) {
  const size_t flags = line.find(' ') + 1;
  return line.size() > flags + 4 && line[flags + 1] == 'w' && line[flags + 3] == 's' &&
         !line.ends_with("-shm") && !line.ends_with(" (deleted)");
}

// LMDB keeps its table of readers in this file, and rebuilds it.
bool is_lock_table(const Tree& tree, const std::string& key) {
  constexpr std::string_view kEnding = "-lock";
  return key.ends_with("/lock.mdb") ||
         (key.ends_with(kEnding) && tree.find(key.substr(0, key.size() - kEnding.size())));
}

// In a container, root usually lacks the capability to inspect the processes of other users, but may act as such a user.
std::optional<std::string> read_mappings(const std::string& process) {
  const std::string path = process + "/maps";
  std::optional<std::string> maps = base::read_text_file(path);
  FileInfo owner{};
  if (maps || errno != EACCES || ::geteuid() != 0 || ::stat(process.c_str(), &owner) != 0) return maps;

  // A change of the user clears the signal.
  int parent_death_signal = 0;
  ::prctl(PR_GET_PDEATHSIG, &parent_death_signal);
  ::setfsgid(owner.st_gid);
  ::setfsuid(owner.st_uid);
  maps = base::read_text_file(path);
  ::setfsuid(::geteuid());
  ::setfsgid(::getegid());
  ::prctl(PR_SET_PDEATHSIG, parent_death_signal);
  return maps;
}

// Returns the flags of open(), or O_RDWR if they are unknown.
int flags_of(const std::string& process, const std::string& descriptor) {
  const std::string text = base::read_text_file(process + "/fdinfo/" + descriptor).value_or("");
  return static_cast<int>(base::number_after(text, "flags:", 8).value_or(O_RDWR));
}

}  // namespace

bool is_only_appended(const FileInfo& file, pid_t ancestor) {
  bool has_writer = false;
  for (const std::string& process : descendants_of(ancestor)) {
    const std::string directory = process + "/fd/";
    for (const std::string& descriptor : base::names_in(directory)) {
      FileInfo open{};
      if (::stat((directory + descriptor).c_str(), &open) != 0 || open.st_ino != file.st_ino ||
          open.st_dev != file.st_dev)
        continue;

      const int flags = flags_of(process, descriptor);
      if ((flags & O_ACCMODE) == O_RDONLY) continue;
      if ((flags & O_APPEND) == 0) return false;
      has_writer = true;
    }
  }
  return has_writer;
}

std::set<std::string> mapped_files(const Tree& tree, pid_t ancestor) {
  std::set<std::string> mapped;
  for (const std::string& process : descendants_of(ancestor)) {
    for (const std::string& line : base::parts_of(read_mappings(process).value_or(""), "\n")) {
      if (is_writable_mapping(line) && line.find('/') != std::string::npos)
        mapped.insert(line.substr(line.find('/')));
    }
  }

  std::set<std::string> tracked;
  for (const std::string& path : mapped) {
    const std::optional<std::string> key = tree.key_of(path);
    if (key && tree.is_tracked_file(*key) && !is_lock_table(tree, *key)) tracked.insert(*key);
  }
  return tracked;
}

}  // namespace dqlite::launcher::files
