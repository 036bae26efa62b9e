// Copies the directory of a running node as a snapshot of its disk would: all files as of one moment.
#pragma once

#include <filesystem>
#include <map>
#include <string>

namespace dqlite {

inline std::map<std::string, std::filesystem::file_time_type> change_times(const std::string& directory) {
  std::map<std::string, std::filesystem::file_time_type> times;
  for (const auto& item : std::filesystem::recursive_directory_iterator(directory)) {
    times[item.path()] = item.last_write_time();
  }
  return times;
}

// Replaces `to`. Begins again if the node has changed or renamed a file meanwhile.
inline void copy_directory(const std::string& from, const std::string& to) {
  while (true) {
    std::filesystem::remove_all(to);
    std::filesystem::create_directory(to, from);
    try {
      const auto before = change_times(from);
      std::filesystem::copy(from, to, std::filesystem::copy_options::recursive);
      if (change_times(from) == before) return;
    } catch (const std::filesystem::filesystem_error& error) {
      if (error.code() != std::errc::no_such_file_or_directory) throw;
    }
  }
}

}  // namespace dqlite
