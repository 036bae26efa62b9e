#include "extension/programs/ctl/setup/node_unit.h"

#include <thread>

#include "codec/base/clock.h"
#include "extension/programs/ctl/setup/service_data.h"
#include "extension/programs/ctl/setup/systemd.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {

Result<Target> start_node_unit(const Setup& setup) {
  constexpr std::chrono::minutes kStartTimeout{2};
  constexpr std::chrono::milliseconds kPollInterval{200};
  const std::string unit = setup.node_unit();
  DQLITE_TRY_VALUE(Target target,
                   Target::open({.directory = ServiceData(setup.options).node_directory()}, {}, false));
  DQLITE_TRY(systemctl({"start", "--no-block"}, {unit}));

  const Progress progress("starting " + unit);
  const Deadline deadline = Clock::now() + kStartTimeout;
  for (;;) {
    const Status answered = target.health().status();
    if (answered.is_ok()) return target;

    const std::string state = unit_properties(unit)["SubState"];
    if (state == "failed" || state.starts_with("auto-restart"))
      return Status(Code::kRefused, unit + " has failed:" + journal_lines(unit));
    if (stop_signal() != 0) return Status(Code::kRefused, "interrupted while " + unit + " was starting");
    if (Clock::now() >= deadline) return answered.in("timed out waiting for " + unit);
    std::this_thread::sleep_for(kPollInterval);
  }
}

}  // namespace dqlite::ctl
