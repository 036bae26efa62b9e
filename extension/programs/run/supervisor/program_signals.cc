#include "extension/programs/run/supervisor/program_signals.h"

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <map>
#include <string>

#include "codec/base/io/acting_user.h"
#include "extension/programs/run/supervisor/process_table.h"

namespace dqlite::launcher {
namespace {

bool is_signal_refused(pid_t target, int signal) {
  return ::kill(target, signal) != 0 && errno != ESRCH;
}

Status signal_refusal(pid_t target, int signal) {
  return {Code::kRefused, formatted("cannot send signal {} to process {} of the program: the kernel refuses "
                                    "it; give dqlite-run CAP_KILL, or run it as the user of that process",
                                    signal, std::abs(target))};
}

}  // namespace

Status send_signal(pid_t target, int signal) {
  const bool is_refused = is_signal_refused(target, signal);
  // For a group, kill() succeeds as soon as one of its processes has got the signal.
  if (!is_refused && target > 0) return Status::ok();

  const std::vector<ProcessInfo> processes = processes_addressed_by(target);
  if (processes.empty())
    return is_refused && is_signal_refused(target, 0) ? signal_refusal(target, signal) : Status::ok();

  // An ID may be listed twice, because /proc may also show other containers.
  std::map<pid_t, bool> is_missed;
  for (const ProcessInfo& process : processes) {
    bool& lacks_signal =
        is_missed.emplace(process.pid, is_refused || is_signal_refused(process.pid, 0)).first->second;
    if (process.has_exited) lacks_signal = false;
    if (lacks_signal)
      base::send_signals_as(process.real_user,
                            [&] { lacks_signal = is_signal_refused(process.pid, signal); });
  }

  for (const auto& [pid, lacks_signal] : is_missed) {
    if (!lacks_signal) continue;
    if (target > 0) return signal_refusal(pid, signal);

    // A member of the group may have changed its user since it was listed.
    DQLITE_TRY(send_signal(pid, signal));
  }
  return Status::ok();
}

}  // namespace dqlite::launcher
