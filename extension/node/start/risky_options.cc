#include "extension/node/start/risky_options.h"

#include "vfs/options/environment.h"

namespace dqlite::extension {

std::string short_timeout_warning(const std::string& directory, const vfs::OpenParameters& parameters) {
  constexpr int kMinPlausibleMs = 1000;
  const int timeout_ms = parameters.timeout_ms.value_or(0);
  const std::string number = std::to_string(timeout_ms);
  if (timeout_ms == 0 || timeout_ms >= kMinPlausibleMs || vfs::environment_of(directory)["timeout"] != number)
    return "";

  return "DQLITE_TIMEOUT=" + number + " means " + number +
         " milliseconds, and the node remembers it; write " + number + "s for seconds, or " + number +
         "ms to confirm";
}

}  // namespace dqlite::extension
