#include "extension/programs/ctl/commands/service_wait.h"

#include <algorithm>
#include <thread>

#include "codec/base/text/lists.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr std::chrono::milliseconds kServiceWaitInterval{200};

// Succeeds if the services serve now.
Result<std::string> check_serving(Target& target, const std::string& name) {
  DQLITE_TRY_VALUE(const std::vector<LockReport> all, target.locks());
  if (all.empty())
    return Status(Code::kNotFound,
                  "the cluster knows no service; start its unit, or its dqlite-run --single");

  std::vector<LockReport> awaited = all;
  std::erase_if(awaited, [&name](const LockReport& each) {
    return name.empty() ? each.is_unchecked() : each.name != name;
  });
  if (awaited.empty() && name.empty()) return Status(Code::kNotFound, all.front().description());
  if (awaited.empty())
    return Status(Code::kNotFound,
                  "the cluster knows no service '" + name +
                      "'; start it, or name one of these locks: " + base::join(all, ", ", &LockReport::name));

  const auto obstacle = std::ranges::find_if_not(awaited, &LockReport::serves);
  if (obstacle != awaited.end()) return Status(Code::kRefused, obstacle->description());
  return base::join(awaited, ", and ", &LockReport::description);
}

}  // namespace

Result<std::string> wait_for_services(Target& target, const std::string& name, Deadline deadline) {
  const Progress progress("waiting for the service", target.interrupter());
  for (;; std::this_thread::sleep_for(kServiceWaitInterval)) {
    Result<std::string> serving = check_serving(target, name);
    if (stop_signal() != 0) return Status(Code::kRefused, "interrupted");
    if (serving.is_ok()) return serving;
    if (Clock::now() >= deadline)
      return Status(Code::kTimeout, "timed out waiting for the service: " + serving.status().message());
  }
}

}  // namespace dqlite::ctl
