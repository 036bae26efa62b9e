// The value of `log=`, as the extension and dqlite-run read it. Any thread.
#pragma once

#include <filesystem>
#include <string>
#include <system_error>

#include "vfs/options/parameter_names.h"
#include "vfs/options/settings.h"

namespace dqlite::vfs {

// Returns what base::set_event_destination takes.
inline std::string log_destination_of(const std::string& typed) {
  const std::string word = lower_case(typed);
  if (word.empty() || means_off(word)) return "";
  if (word == "stderr" || means_on(word)) return "stderr";
  if (word == "syslog") return "syslog";
  if (word == "stdout") return "/dev/stdout";
  std::error_code ignored;
  return std::filesystem::absolute(with_home(typed), ignored).string();
}

}  // namespace dqlite::vfs
