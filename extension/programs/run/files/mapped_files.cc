#include "extension/programs/run/files/mapped_files.h"

#include <fstream>

#include "codec/base/posix_io.h"

namespace dqlite::launcher::files {
namespace {

std::vector<std::string> descendants_of(pid_t ancestor) {
  std::vector<std::string> processes{"/proc/" + std::to_string(ancestor)};
  for (size_t i = 0; i < processes.size(); i++) {
    int ignored = 0;
    const std::string tasks = processes[i] + "/task/";
    for (const std::string& task : base::names_in(tasks, ignored)) {
      std::ifstream children(tasks + task + "/children");
      for (std::string child; children >> child;) processes.push_back("/proc/" + child);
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

}  // namespace

std::set<std::string> mapped_files(const Tree& tree, pid_t ancestor) {
  std::set<std::string> mapped;
  for (const std::string& process : descendants_of(ancestor)) {
    std::ifstream maps(process + "/maps");
    for (std::string line; std::getline(maps, line);) {
      if (is_writable_mapping(line) && line.find('/') != std::string::npos)
        mapped.insert(line.substr(line.find('/')));
    }
  }

  std::set<std::string> tracked;
  for (const std::string& path : mapped) {
    const std::optional<std::string> key = tree.key_of(path);
    if (key && tree.is_tracked(*key)) tracked.insert(*key);
  }
  return tracked;
}

}  // namespace dqlite::launcher::files
