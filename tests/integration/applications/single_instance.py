"""Three machines that run an application under --single, and the handovers that its scheduled jobs must survive."""

import collections
import contextlib
import json
import os
import pathlib
import signal

from failover import VARIABLES, Machine, SingleLockTest

NODE = "dqlite-run --database /var/lib/app/"  # a process of its own, as after setup
# The applications run this script for each job, with the job's scheduled time as its argument.
JOB = """
cd /srv/shared
echo "$1" >>started
while [ -e hold ]; do
  echo "$1" >held
  sleep 0.1
done
echo "$1" >>finished
"""


class SingleInstanceTest(SingleLockTest):
    """A subclass also defines DATABASE, and launch(machine), which returns the process of the launcher."""

    LONGEST_S = 1800
    TIMEOUT_S = 300

    def setUp(self):
        super().setUp()
        self.outside = Machine(self.directory, 4)  # runs the workers and the load balancer, and never fails
        self.addCleanup(self.outside.kill)
        self.launchers = {}
        self.held_jobs = []
        self.shared = self.directory / "shared"
        self.shared.mkdir()
        (self.shared / "job").write_text(self.outside.localize(JOB))

    def logged_machines(self):
        return [*self.machines, self.outside]

    def start(self, machine):
        machine.start(NODE, VARIABLES)
        self.wait_for(lambda: machine.node_status("/health") != 0, f"the node on {machine.host}")
        self.launchers[machine] = self.launch(machine)

    def jobs(self, state):
        """Returns the scheduled times that the jobs have written to the file `state`."""
        path = self.shared / state
        return [float(line) for line in path.read_text().split()] if path.exists() else []

    def query(self, sql):
        """Returns the rows of a query on the first running machine, as lists."""
        machine = self.running_machines()[0]
        rows = json.loads(machine.run(f'dqlite-ctl sql --json --database /var/lib/app/{self.DATABASE} "{sql}"') or "[]")
        return [list(row.values()) for row in rows]

    def wait_for_jobs(self, count):
        wanted = len(self.jobs("finished")) + count
        self.wait_for(lambda: len(self.jobs("finished")) >= wanted, f"{count} more jobs")

    @contextlib.contextmanager
    def running_job(self):
        """Keeps the next job from finishing until the end of the block. Yields its scheduled time."""
        (self.shared / "held").unlink(missing_ok=True)
        (self.shared / "hold").touch()
        try:
            job, = self.wait_for(lambda: self.jobs("held"), "a running job")
            self.held_jobs.append(job)
            yield job
        finally:
            (self.shared / "hold").unlink()

    def switch_over(self, target):
        target.run(f"dqlite-ctl switchover {target.host}:9001 --database /var/lib/app/ --timeout {self.TIMEOUT_S}s")

    def restart_launcher(self, machine):
        """Sends SIGTERM to the launcher alone, as its systemd unit does, and starts it again."""
        container = self.launchers[machine]
        launcher = pathlib.Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text()
        os.kill(int(launcher), signal.SIGTERM)
        container.wait(self.TIMEOUT_S)
        self.launchers[machine] = self.launch(machine)

    def restart_in_order(self, active):
        for machine in self.machines:
            if machine is not active:
                self.restart_launcher(machine)
                self.assertIs(active, self.active_machine())
        self.restart_launcher(active)

    def check_jobs(self, repeated):
        """Checks that each job has finished once, and that only the jobs in `repeated` have started twice. Returns the finished jobs."""
        finished = self.jobs("finished")
        starts = collections.Counter(self.jobs("started"))
        print(f"{len(finished)} jobs finished; {sum(starts[job] for job in finished)} starts", flush=True)
        self.assertEqual(sorted(set(finished)), sorted(finished))
        self.assertLessEqual(set(self.held_jobs), set(finished))
        self.assertEqual(dict.fromkeys(repeated, 2), {job: count for job, count in starts.items() if count > 1})
        return sorted(finished)
