"""`dqlite-ctl status` against what a client experiences, under random faults. support/reality/README.md describes the checks."""

import collections
import concurrent.futures
import os

import pytest

from processes import ScratchTest
from reality.cases import Case, Outcome
from reality.machines import install_programs, make_switch
from reality.plans import draw

# A partition between the waiters, two unfit waiters, no fault, a crash everywhere, a first start that fails, and one unfit waiter.
SHORT_SEEDS = (9, 33, 36, 37, 40, 41)
FIRST_SEED = int(os.environ.get("DQLITE_REALITY_FIRST_SEED", 0))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("DQLITE_REALITY_SEEDS", 0))) or SHORT_SEEDS
CONCURRENT_CASES = 6
# Of six seeds, at least one must end in each of these ways.
REQUIRED = (Outcome.ALARM, Outcome.FAILOVER, Outcome.NO_ALARM, Outcome.AGREEMENT)


class RealityTest(ScratchTest):
    LONGEST_S = 400 * (1 + len(SEEDS) // CONCURRENT_CASES)

    @pytest.mark.release
    def test_status_agrees_with_what_a_client_experiences(self):
        if os.geteuid() != 0:
            self.skipTest("only root can make machines with several users")
        make_switch(self)  # skips the test if there are no namespaces
        install_programs(self.directory)

        cases = {seed: Case(draw(seed), self.directory, self.directory / f"seed-{seed}") for seed in SEEDS}
        pool = concurrent.futures.ThreadPoolExecutor(CONCURRENT_CASES)
        self.addCleanup(pool.shutdown, cancel_futures=True)
        for case in cases.values():
            self.addCleanup(case.is_cancelled.set)

        failures = []
        counts = collections.Counter()
        for seed, result in zip(cases, pool.map(Case.run, cases.values())):
            print(f"seed {seed}: {cases[seed].plan}: {'FAILED' if result.failure else ', '.join(each.name for each in result.outcomes)}", flush=True)
            counts.update(set(result.outcomes))
            if result.failure:
                failures.append(f"DQLITE_REALITY_FIRST_SEED={seed} DQLITE_REALITY_SEEDS=1: {result.failure}")

        if failures:
            self.fail(f"{len(failures)} of {len(SEEDS)} seeds have failed\n\n" + "\n\n".join(failures))
        for outcome in REQUIRED:
            self.assertGreaterEqual(counts[outcome], len(SEEDS) // 6, f"too few cases in which {outcome.value}")
