#include "extension/programs/run/single/lifecycle.h"

namespace dqlite::launcher {

Lifecycle::Action Lifecycle::handle(Event event) {
  using enum Phase;
  using enum Event;
  struct Row {
    Phase from;
    Event event;
    Phase to;
    Action action = Action::kNone;
  };
  static constexpr Row kRows[] = {
      {kStarting, kRequestSent, kWaiting, Action::kNotifyReady},
      {kStarting, kStop, kDraining, Action::kWithdraw},
      {kWaiting, kGranted, kPreparing, Action::kPrepare},
      {kWaiting, kStop, kLastRelease, Action::kWithdraw},

      // The program has changed no file yet, so an early end needs no flush.
      {kPreparing, kFilesCompared, kRunning, Action::kStartProgram},
      {kPreparing, kFilesStopped, kReleasing, Action::kEndRun},
      {kPreparing, kTerminate, kReleasing, Action::kEndRun},
      {kPreparing, kKill, kReleasing, Action::kEndRun},
      {kPreparing, kStop, kLastRelease, Action::kEndRun},

      // Only the end of the program leads out of a run, because a successor would otherwise run beside it.
      {kRunning, kTerminate, kRunning, Action::kTerminateProgram},
      {kRunning, kKill, kRunning, Action::kKillProgram},
      {kRunning, kFilesStopped, kRunning, Action::kAbandonRun},
      {kRunning, kFlushDue, kFlushing, Action::kFlush},
      {kRunning, kProgramEnded, kReleasing, Action::kEndRun},
      {kRunning, kStop, kLastRun},
      {kLastRun, kTerminate, kLastRun, Action::kTerminateProgram},
      {kLastRun, kKill, kLastRun, Action::kKillProgram},
      {kLastRun, kFilesStopped, kLastRun, Action::kAbandonRun},
      {kLastRun, kFlushDue, kLastFlush, Action::kFlush},
      {kLastRun, kProgramEnded, kLastRelease, Action::kEndRun},

      // A flush continues after kTerminate, because the lock is still held and the successor needs the changes.
      {kFlushing, kFilesFlushed, kReleasing, Action::kEndRun},
      {kFlushing, kFilesStopped, kReleasing, Action::kEndRun},
      {kFlushing, kKill, kReleasing, Action::kEndRun},
      {kFlushing, kStop, kLastFlush},
      {kLastFlush, kFilesFlushed, kLastRelease, Action::kEndRun},
      {kLastFlush, kFilesStopped, kLastRelease, Action::kEndRun},
      {kLastFlush, kKill, kLastRelease, Action::kEndRun},

      {kReleasing, kReleased, kWaiting, Action::kClaimAgain},
      {kReleasing, kStop, kLastRelease},
      {kLastRelease, kReleased, kDraining},

      // If the exit began during a release, that release lacks the list. It is repeated only once, so that the exit cannot hang.
      {kLastRelease, kConnectionsReturned, kListDue},
      {kListDue, kRequestSent, kListed},
      {kListDue, kReleased, kListed, Action::kReleaseAgain},
      {kListed, kReleased, kDraining},
  };

  for (const Row& row : kRows) {
    if (row.from != phase_ || row.event != event) continue;

    phase_ = row.to;
    return row.action;
  }
  return Action::kNone;
}

}  // namespace dqlite::launcher
