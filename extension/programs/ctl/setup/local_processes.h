// What /proc says about the processes of this machine. Only root sees the files of all of them. Calls block.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "extension/programs/common/forward_route.h"
#include "extension/programs/common/users.h"

namespace dqlite::ctl {

using launcher::Credentials;
using launcher::credentials_of;
using launcher::group_name;
using launcher::user_name;

struct LocalProcess {
  std::string id;
  std::string name{};
  std::string control_groups{};
  Credentials credentials{};
  std::map<std::string, std::string> files{};  // the number of a descriptor for each open path
  std::vector<base::Address> listeners{};

  [[nodiscard]] bool belongs_to(const std::string& unit) const;
  [[nodiscard]] bool belongs_to_any(const std::vector<std::string>& units) const;
  // True if it belongs to the unit, and is no process of dqlite-run.
  [[nodiscard]] bool is_program_of(const std::string& unit) const;
  // Returns an empty text for a process outside all services.
  [[nodiscard]] std::string service() const;
  // Returns a text such as "process 812 (php)".
  [[nodiscard]] std::string description() const { return formatted("process {} ({})", id, name); }
  // Returns one of `paths` that the process has open, or an empty text.
  [[nodiscard]] std::string opened_file(const std::vector<std::string>& paths) const;
  [[nodiscard]] bool has_opened_for_writing(const std::string& path) const;
  [[nodiscard]] bool has_file_of_node(const std::string& directory) const;
  // True if the process has the library, or a file of the node in `directory`.
  [[nodiscard]] bool uses_node(const std::string& directory) const;
  // Returns 0 if the process has exited.
  [[nodiscard]] std::chrono::seconds age() const;
  // Returns why the library cannot be loaded into the process's SQLite, or an empty text.
  [[nodiscard]] std::string why_unreachable() const;
};

// Omits the calling process.
std::vector<LocalProcess> local_processes();
// Returns the TCP ports on which the program of a unit listens, except those that Linux has probably chosen.
std::vector<std::string> ports_of(const std::vector<LocalProcess>& processes, const std::string& unit);

// Calls `action` in a child process with these credentials, and returns its result. Needs root.
bool succeeds_as(const Credentials& credentials, const std::function<bool()>& action);
// True unless Linux denies the write access. Needs root.
bool may_write(const Credentials& credentials, const std::string& path);

}  // namespace dqlite::ctl
