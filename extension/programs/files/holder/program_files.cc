#include "extension/programs/files/holder/program_files.h"

#include <unistd.h>

#include <cerrno>
#include <functional>

#include "codec/base/io/acting_user.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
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

// Without CAP_SYS_PTRACE, which Docker does not grant by default, only a process's own user may inspect it. `inspect` returns false,
// with errno, after a failure.
bool inspect_process(const std::string& process, const std::function<bool()>& inspect) {
  if (inspect()) return true;

  FileInfo owner{};
  if (errno != EACCES || ::stat(process.c_str(), &owner) != 0) return false;

  bool is_inspected = false;
  base::access_files_as(owner.st_uid, owner.st_gid, [&] { is_inspected = inspect(); });
  return is_inspected;
}

}  // namespace

MappedFiles mapped_files(const Tree& tree, pid_t ancestor) {
  MappedFiles found;
  std::set<std::string> paths;
  for (const std::string& process : descendants_of(ancestor)) {
    std::optional<std::string> maps;
    const auto read_maps = [&] {
      maps = base::read_text_file(process + "/maps");
      return maps || errno == ESRCH;  // a zombie has no mappings
    };
    if (!inspect_process(process, read_maps))
      found.hidden_processes.insert(std::stoi(process.substr(process.rfind('/') + 1)));

    for (const std::string& line : base::parts_of(maps.value_or(""), "\n")) {
      if (is_writable_mapping(line) && line.contains('/')) paths.insert(line.substr(line.find('/')));
    }
  }

  for (const std::string& path : paths) {
    const std::optional<std::string> key = tree.key_of(path);
    const bool matters = key && (tree.is_tracked_file(*key) || tree.is_mounted_file(*key));
    if (matters && !is_lock_table(tree, *key)) found.keys.insert(*key);
  }
  return found;
}

}  // namespace dqlite::launcher::files
