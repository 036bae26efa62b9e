// The four places in which a writer can run: a leader, a follower, and a guest of each. The read leases of both machines confirm
// writes until the test changes them. Used on the test's thread.
#pragma once

#include <array>

#include "tests/vfs/sharing/rounds.h"

namespace dqlite::vfs::test {

struct ConfirmingLeases : Rounds {
  struct Place {
    const char* name;
    Process& process;
    Machine& machine;
  };

  ConfirmingLeases() : Rounds(/*with_read_leases=*/true) { renew_leases(); }

  void renew_leases() {
    for (Machine* machine : {&host, &follower}) {
      codec::ReadLease& lease = machine->read_lease();
      lease.term = host.replicator().term();
      lease.valid_until = lease.confirms_until = boot_time() + 10 * kLongTime;
    }
  }

  void await_applied() {
    host.replicator().wait_idle();
    follower.replicator().wait_idle();
  }

  Guest far_guest{follower};
  const std::array<Place, 4> places{{{"leader", host, host},
                                     {"guest of the leader", guest, host},
                                     {"follower", follower, follower},
                                     {"guest of the follower", far_guest, follower}}};
};

}  // namespace dqlite::vfs::test
