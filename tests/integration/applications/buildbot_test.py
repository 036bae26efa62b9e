"""Buildbot under --single: a periodic scheduler requests builds, and a worker connects through HAProxy."""

import concurrent.futures
import itertools

from failover import DEBIAN, VARIABLES
from recipes import SETUP, launcher, program_of, recipe
from single_instance import SingleInstanceTest

SET_NAME, SCRIPT, UNIT, HAPROXY = recipe("Buildbot")
INSTALL = f"buildbot create-master --db sqlite:// /etc/app/master\n{SET_NAME}"  # that --db creates no local database
SETTINGS = """
c["db"] = {"db_url": "sqlite:////var/lib/app/buildbot.db"}
c["protocols"] = {"pb": {"port": 9989}}
c["buildbotNetUsageData"] = None
"""
PREFIX = DEBIAN.with_name("buildbot") / "usr"  # filled by run
SEARCH_PATHS = f"export PATH={PREFIX}/bin:{PREFIX}/sbin:$PATH PYTHONPATH={PREFIX}/lib/python3/dist-packages\n"
NEWER_SEARCH_PATHS = f"export PATH={DEBIAN.with_name('buildbot-newer')}/command:$PATH\n"
PERIOD_S = 4
CONFIGURATION = f"""
from buildbot.plugins import schedulers, steps, util, worker

scheduled_time = util.renderer(lambda _: str(scheduler.lastActuated))
scheduler = schedulers.Periodic(name="timer", builderNames=["job"], periodicBuildTimer={PERIOD_S}, properties={{"time": scheduled_time}})
step = steps.ShellCommand(command=["sh", "/srv/shared/job", util.Property("time")])
c = BuildmasterConfig = {{
    "workers": [worker.Worker("worker", "secret")],
    "schedulers": [scheduler],
    "builders": [util.BuilderConfig(name="job", workernames=["worker"], factory=util.BuildFactory([step]), collapseRequests=False)],
}}
"""
SUCCESS, RETRY = 0, 5
BUILDS = """
SELECT property_value, builds.results FROM buildset_properties
JOIN buildrequests USING (buildsetid) LEFT JOIN builds ON buildrequestid = buildrequests.id
WHERE property_name = 'time' ORDER BY builds.id
"""


class Buildbot(SingleInstanceTest):
    DATABASE = "buildbot.db"
    search_paths = SEARCH_PATHS  # for the next launcher

    def launch(self, machine):
        command = launcher(SETUP["Buildbot"], program_of(UNIT), f"--stop-timeout {self.TIMEOUT_S}s")  # the longest build
        return machine.start(command, VARIABLES + self.search_paths)

    def is_serving(self, machine):
        return machine.is_listening(9989)

    def install(self):
        for machine in self.machines:
            machine.run(SEARCH_PATHS + INSTALL)
            machine.write_file("run-master", SCRIPT)
            machine.write_file("master/master.cfg", CONFIGURATION + SETTINGS.replace("9989", f'"tcp:9989:interface={machine.host}"'))
        self.outside.write_file("haproxy.cfg", HAPROXY.replace("bind :", f"bind {self.outside.host}:"))
        self.outside.run(f"{SEARCH_PATHS}buildbot-worker create-worker --maxdelay 2 worker {self.outside.host}:9989 worker secret")

    def results(self):
        """Returns the results of the builds in the database, by their scheduled time."""
        results = {}
        for value, result in self.query(BUILDS):
            results.setdefault(float(value.split('"')[1]), []).append(result)
        return results

    def stop_during_a_build(self, stop):
        """Calls `stop()`, and lets the running build finish only when the active master waits for it."""
        active = self.active_machine()
        log = active.directory / "master" / "twistd.log"
        offset = len(log.read_text())
        with concurrent.futures.ThreadPoolExecutor(1) as pool, self.running_job():
            stopping = pool.submit(stop)
            self.wait_for(lambda: stopping.done() or "build(s) to finish" in log.read_text()[offset:], "the master to wait for its build")
            self.assertEqual(200, active.node_status("/active"))
        stopping.result()
        self.assertIsNot(active, self.active_machine())
        self.wait_for_jobs(2)

    def test_each_scheduled_build_succeeds_once(self):
        self.install()
        self.start_all()
        self.outside.start("haproxy -f haproxy.cfg", SEARCH_PATHS)
        self.outside.start("buildbot-worker start --nodaemon worker", SEARCH_PATHS)
        self.wait_for_jobs(2)

        first = self.active_machine()
        with self.running_job() as interrupted:
            first.kill()
            self.wait_for(lambda: self.jobs("started").count(interrupted) == 2, "the interrupted build to start again")
        self.wait_for_jobs(2)
        self.start(first)

        self.stop_during_a_build(lambda: self.switch_over(first))
        self.assertIs(first, self.active_machine())

        old_schema = self.query("SELECT version_num FROM alembic_version")
        self.search_paths = NEWER_SEARCH_PATHS
        self.stop_during_a_build(lambda: self.restart_in_order(first))
        self.assertNotEqual(old_schema, self.query("SELECT version_num FROM alembic_version"))

        # The jobs that were scheduled so far include some of the last master.
        last = max(self.results())
        self.wait_for(lambda: any(results[-1] == SUCCESS for job, results in self.results().items() if job > last), "the queued builds")
        finished = [job for job in self.check_jobs(repeated=[interrupted]) if job <= last]
        expected = {job: [RETRY, SUCCESS] if job == interrupted else [SUCCESS] for job in finished}
        self.assertEqual(expected, {job: results for job, results in self.results().items() if job <= last})

        # Buildbot computes each time from the previous one. A second scheduler, or a lost record of that time, would shorten an interval.
        for earlier, later in itertools.pairwise(finished):
            self.assertGreaterEqual(round(later - earlier, 3), PERIOD_S)
        self.check_copies(first, self.DATABASE)
