"""What `setup --follow-node` asks of systemd, for each state of the units. tests/integration/setup has the effects under a real one."""

import shutil

from cluster import REPOSITORY
from launching import LaunchingTest
from single import CTL

NODE, NOTE = "dqlite-app.service", "dqlite-app.stopped.service"
UNITS = REPOSITORY / "tests/released/setup-aa9492e6/plain"
OWN_MOUNTS = ["unshare", "--user", "--map-root-user", "--mount"]
RUNNING = {"ActiveState": "active", "SubState": "running"}
# Stands in for systemctl and systemd-run. Answers from `state`, and appends each other command to `calls`.
SYSTEMD = r"""#!/bin/sh
for last; do :; done
case $1 in
  show) cat "state/$last" 2>/dev/null || true ;;
  list-unit-files) ;;
  list-jobs) cat state/jobs; [ ! -e state/later-jobs ] || { [ ! -e state/asked ] || cat state/later-jobs; touch state/asked; } ;;
  *) echo "$*" >>calls ;;
esac
"""


class FollowNodeTest(LaunchingTest):
    def path(self, name):
        return self.directory / name

    def calls(self, jobs, later_jobs=None, **states):
        """`later_jobs` are missing from the first list of jobs. Returns the commands that change something."""
        if self.execute(*OWN_MOUNTS, "true").returncode != 0:
            self.skipTest("mount namespaces are not available")

        for directory in ("state", "bin"):
            shutil.rmtree(self.path(directory), ignore_errors=True)
            self.path(directory).mkdir()
        for name in ("systemctl", "systemd-run"):
            self.path(f"bin/{name}").write_text(SYSTEMD)
            self.path(f"bin/{name}").chmod(0o755)

        for name, listed in (("jobs", jobs), ("later-jobs", later_jobs or {})):
            self.path(f"state/{name}").write_text("".join(f"7 {unit} {kind} waiting\n" for unit, kind in listed.items()))
        for name, unit in (("node", NODE), ("note", NOTE), ("app", "app.service"), ("worker", "worker.service")):
            state = states.get(name, {"ActiveState": "inactive"} if name == "note" else RUNNING)
            properties = {"Id": unit, "LoadState": "loaded", "FragmentPath": UNITS / unit, **state}
            self.path(f"state/{unit}").write_text("".join(f"{key}={value}\n" for key, value in properties.items()))

        self.path("calls").write_text("")
        script = 'mount -t tmpfs none /etc; mkdir -p /etc/systemd/system; cp "$0" /etc/systemd/system; PATH=$PWD/bin:$PATH exec "$@"'
        done = self.execute(*OWN_MOUNTS, "sh", "-ec", script, UNITS / NODE, CTL, "setup", "--follow-node", "app")
        self.assertEqual(0, done.returncode, done.stderr)
        return self.path("calls").read_text().splitlines()

    def test_a_restart_or_a_crash_of_the_node_leaves_the_units_alone(self):
        self.assertEqual([], self.calls({NODE: "restart"}))
        self.assertEqual([], self.calls({NODE: "stop"}, node={"SubState": "auto-restart"}))

    def test_a_stop_of_the_node_stops_the_units_and_notes_that(self):
        stop_worker, note_worker, stop_app, note_app = self.calls({NODE: "stop"})
        self.assertEqual(["stop --no-block -- worker.service", "stop --no-block -- app.service"], [stop_worker, stop_app])
        self.assertIn("--unit=dqlite-worker.stopped.service", note_worker)
        self.assertIn(f"--unit={NOTE} --description=app.service --property=PartOf=app.service", note_app)

    def test_a_unit_that_is_stopped_on_request_is_not_noted_even_if_its_job_comes_later(self):
        self.assertEqual([], self.calls({NODE: "stop"}, {"app.service": "stop"}, worker={"ActiveState": "inactive"}))

    def test_a_start_of_the_node_starts_only_the_noted_units(self):
        stopped = {"ActiveState": "inactive"}
        self.assertEqual(["start --no-block -- app.socket app.service", f"stop -- {NOTE}"],
                         self.calls({}, app=stopped, worker=stopped, note={"ActiveState": "active", "Description": "app.socket app.service"}))

    def test_a_service_without_a_setup_is_refused(self):
        done = self.execute(CTL, "setup", "--follow-node", "no-such")
        self.assertEqual(1, done.returncode)
        self.assertIn("needs a service that is set up", done.stderr)
