// The phase of a launcher under `--single`, from its start to its exit. The Claimant decides when the program may run. This table
// orders the steps around that: the comparison of the files, the program, the last flush, the release of the lock, and the exit.
//
// Pure: SingleProgram passes the events on the supervisor's only thread, and carries out the actions. An event without a row is
// ignored, so the caller may report a lasting condition in each turn of its loop.
#pragma once

#include <cstdint>

namespace dqlite::launcher {

class Lifecycle {
 public:
  enum class Phase : uint8_t {
    kStarting,  // no request was sent yet, so an exit has nothing to release
    kWaiting,
    kPreparing,  // the lock is held, and the files are being compared
    kRunning,    // lasts until all processes of the program have ended
    kFlushing,   // the lock is kept until the last changes are stored or imported
    kReleasing,  // the launcher waits again afterwards

    // From here on, the launcher must exit.
    kLastRun,
    kLastFlush,
    kLastRelease,
    kListDue,  // as kLastRelease, but a release must still list the connections that the forwarder has returned
    kListed,    // a release has that list
    kDraining,  // the lock is released, and the launcher exits when its other processes have finished
  };
  enum class Event : uint8_t {
    kRequestSent,
    kGranted,
    kTerminate,      // the Claimant ends the run, but the lock is still held
    kKill,           // the Claimant ends the run at once
    kFilesCompared,  // without --files, follows the grant at once
    kFilesFlushed,
    kFilesStopped,  // the process that keeps the files does not run
    kFlushDue,      // no process of the program is left, and its last changes can be stored
    kProgramEnded,  // no process of the program is left, and nothing can be stored
    kStop,          // a signal, a failure, or an exit of the program that the Claimant has not caused
    kConnectionsReturned,
    kReleased,  // the release was confirmed, or has timed out
  };
  enum class Action : uint8_t {
    kNone,
    kNotifyReady,
    kPrepare,
    kStartProgram,
    kTerminateProgram,
    kKillProgram,
    kAbandonRun,  // kills the program, because its changes can no longer be stored
    kFlush,
    kEndRun,    // gives up the changes that are not stored, and releases the lock
    kWithdraw,  // releases a claim that has had no run
    kClaimAgain,
    kReleaseAgain,
  };

  [[nodiscard]] Action handle(Event event);

  [[nodiscard]] Phase phase() const { return phase_; }
  [[nodiscard]] bool must_exit() const { return phase_ >= Phase::kLastRun; }

 private:
  Phase phase_ = Phase::kStarting;
};

}  // namespace dqlite::launcher
