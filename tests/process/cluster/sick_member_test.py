"""One sick machine harms only its own clients, and `dqlite-ctl status` names it. See support/sick_member/README.md."""

import os

from processes import IS_LONG, ScratchTest
from sick_member.case import ROUND, Case, fault_of, name_of

# A slow disk on a follower and on the leader, a follower with a flapping link, and no fault.
SHORT_SEEDS = (0, 1, 14, 16)


def selected_seeds():
    if seed := os.environ.get("DQLITE_SICK_SEED"):
        return [int(seed)]
    if count := os.environ.get("DQLITE_SICK_SEEDS"):
        return range(int(count))
    if IS_LONG:
        return range(5 * ROUND)
    return range(ROUND) if os.environ.get("DQLITE_RELEASE") else SHORT_SEEDS


class SickMemberTest(ScratchTest):
    """Has one test for each seed, so that they run in parallel and are skipped separately."""

    LONGEST_S = 400

    def run_seed(self, seed):
        if reason := fault_of(seed).missing():
            self.skipTest(reason)
        Case(self, seed).run()


for each in selected_seeds():
    setattr(SickMemberTest, f"test_seed_{each}_{name_of(each)}", lambda test, seed=each: test.run_seed(seed))
