#include "extension/programs/common/process_status.h"

#include <cctype>
#include <iterator>
#include <sstream>

#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"

namespace dqlite::launcher {
namespace {

template <typename Id>
std::vector<Id> ids_after(const std::string& text, std::string_view label) {
  std::istringstream words{std::string(base::value_after(text, label))};
  return {std::istream_iterator<Id>(words), std::istream_iterator<Id>()};
}

}  // namespace

std::optional<ProcessStatus> read_process_status(const std::string& pid) {
  const std::string text = base::read_text_file("/proc/" + pid + "/status").value_or("");
  ProcessStatus status;
  status.pids = ids_after<pid_t>(text, "NSpid:");
  if (status.pids.empty()) status.pids = ids_after<pid_t>(text, "Pid:");  // a kernel without PID namespaces
  if (status.pids.empty()) return std::nullopt;

  status.name = base::value_after(text, "Name:");
  status.parent = static_cast<pid_t>(base::number_after(text, "PPid:").value_or(0));
  status.ignored_signals = base::number_after(text, "SigIgn:", 16).value_or(0);
  status.caught_signals = base::number_after(text, "SigCgt:", 16).value_or(0);

  const bool is_zombie = base::value_after(text, "State:").starts_with('Z');
  status.has_exited = is_zombie && base::number_after(text, "Threads:").value_or(0) <= 1;

  // Of the four IDs in a line, the first one is the real ID, and the last one decides on access to files.
  status.real_user = static_cast<uid_t>(base::number_after(text, "Uid:").value_or(0));
  for (const uid_t user : ids_after<uid_t>(text, "Uid:")) status.credentials.user = user;
  for (const gid_t group : ids_after<gid_t>(text, "Gid:")) status.credentials.group = group;
  status.credentials.groups = ids_after<gid_t>(text, "Groups:");
  return status;
}

std::vector<std::string> visible_pids() {
  std::vector<std::string> names = base::names_in("/proc");
  std::erase_if(names, [](const std::string& name) { return std::isdigit(name[0]) == 0; });
  return names;
}

}  // namespace dqlite::launcher
