"""The settings of systemd.service(5) and systemd.kill(5) that a launcher has to carry out under --single, and further units."""

from app_service import ALONE, DATABASE, PAIR, AppTest

# Notes each step in /run/events/list. It starts in the way that its argument names, and has a worker.
DAEMON = """#!/usr/bin/python3
import os, signal, socket, sys, time
def note(text):
    with open("/run/events/list", "a") as events:
        print(text, file=events)
def handle(number, frame):
    note(f"{role} {signal.Signals(number).name}")
    if number != signal.SIGHUP:
        os._exit(0)

role = "main"
for _ in range({"forking": 1, "twice": 2}.get(sys.argv[1], 0)):
    if os.fork():
        os._exit(0)
    os.setsid()
for number in (signal.SIGHUP, signal.SIGTERM, signal.SIGINT, signal.SIGUSR1):
    signal.signal(number, handle)
if os.fork() == 0:
    role = "worker"
else:
    with open("/run/events/pid", "w") as file:
        print(os.getpid(), file=file)
    if sys.argv[1] == "input":
        note(sys.stdin.read().strip())
    note("started")
    if sys.argv[1] == "notify":
        while not os.path.exists("/run/events/ready"):
            time.sleep(0.05)
        note("ready")
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"STATUS=x\\nREADY=1", os.environ["NOTIFY_SOCKET"].replace("@", "\\0"))
while True:
    signal.pause()
"""


def note(text):
    return f"sh -c 'echo {text} >>/run/events/list'"


class LifeCycleTest(AppTest):
    def set_up_daemon(self, mode, *settings, count=2, options=""):
        for machine in self.boot(count):
            self.install(machine)
            machine.write("/usr/local/bin/daemon", DAEMON)
            machine.run("chmod 755 /usr/local/bin/daemon; install -d -m 777 /run/events; install -m 666 /dev/null /run/events/list; systemctl stop app")
            self.install(machine, "ExecStart=", f"ExecStart=daemon {mode}", *settings, start=False)

        if count == 1:
            self.machines[0].run(f"{ALONE} --single --files off {options}")
        else:
            self.set_up_all(f"{PAIR} --single --files off {options}")
        return self.machines

    def expect(self, machine, *events):
        """Waits for as many events, compares them in any order, and forgets them. Returns them in their order."""
        machine.wait_for(f"test $(wc -l </run/events/list) -ge {len(events)}")
        found = machine.run("cat /run/events/list; truncate -s 0 /run/events/list").splitlines()
        self.assertCountEqual(events, found)
        return found

    def move(self, source, target):
        source.run(f"dqlite-ctl switchover {target.address}")
        source.wait_for("! pgrep -x daemon")

    def test_a_reload_reaches_only_the_program_and_a_crash_is_restarted_afterwards(self):
        reload = "ExecReload=sh -c 'test -n \"$DQLITE_RUN_FENCE\"; echo reload $? >>/run/events/list' ; /bin/kill -HUP $MAINPID"
        first, second = self.set_up_daemon("simple", "PIDFile=events/pid", reload, "Restart=on-abnormal")
        self.expect(first, "started")
        for machine in self.machines:
            machine.run("systemctl reload app")
            self.assertEqual("dqlite-run", machine.run(f"cat /proc/{machine.show('app', 'MainPID')}/comm"))
        self.expect(first, "reload 0", "main SIGHUP")
        self.expect(second)

        first.run("kill -KILL $(cat /run/events/pid)")
        self.expect(second, "started")
        first.wait_for("test $(systemctl show --value -p NRestarts app) = 1 && test ! -e /run/events/pid")

    def test_a_server_that_a_late_reload_starts_is_killed(self):
        reload = "trap : TERM; echo waiting >>/run/events/list; while pgrep -x daemon || [ $? != 1 ]; do sleep 0.1; done; daemon forking"
        first, second = self.set_up_daemon("simple", f"ExecReload=sh -c '{reload}'")
        first.run("systemctl reload --no-block app")
        self.expect(first, "started", "waiting")
        first.run(f"dqlite-ctl switchover {second.address}")
        first.wait_for("test $(systemctl show --value -p SubState app) = running")
        self.assertEqual("", first.run("pgrep -x daemon || true"))

    def test_a_daemon_is_followed_and_its_commands_run_at_each_move(self):
        is_main = "test $0 = $(cat /run/events/pid) -a $0 = $MAINPID"
        first, second = self.set_up_daemon("twice", "Type=forking", "PIDFile=/run/events/pid", "KillMode=process", "KillSignal=SIGUSR1",
                                           "ExecStartPost=-/bin/false", f"ExecStartPost=:{note('post $USER')}",
                                           f"ExecStop=sh -c '{is_main}; echo stop $? >>/run/events/list' $MAINPID", f"ExecStopPost={note('stopped')}")
        self.expect(first, "started", "post www-data")
        for source, target in ((first, second), (second, first)):
            self.move(source, target)
            self.assertEqual(["stop 0", "main SIGUSR1", "worker SIGTERM"], self.expect(source, "stop 0", "main SIGUSR1", "worker SIGTERM"))
            self.expect(target, "started", "post www-data")

        second.run("systemctl stop app")
        self.expect(second, "stopped")
        first.run("systemctl stop app")
        self.expect(first, "stop 0", "main SIGUSR1", "worker SIGTERM", "stopped")
        self.assertEqual(["success"] * 2, [machine.show("app", "Result") for machine in self.machines])

    def test_a_daemon_without_a_pid_file_is_guessed_and_its_exit_status_counts(self):
        machine, = self.set_up_daemon("forking", "Type=forking", "Restart=always", "RestartPreventExitStatus=SIGKILL", "SuccessExitStatus=SIGKILL",
                                      "RestartKillSignal=SIGINT", "ExecReload=+/bin/kill -HUP $MAINPID", count=1)
        self.expect(machine, "started")
        machine.run("systemctl reload app")
        self.expect(machine, "main SIGHUP")
        machine.run("systemctl restart app")
        self.expect(machine, "main SIGINT", "worker SIGINT", "started")

        machine.run("kill -KILL $(cat /run/events/pid)")
        machine.wait_for("test $(systemctl show --value -p ActiveState app) = inactive")
        self.assertIn("app.service is not running on this machine", machine.attempt("dqlite-ctl status").stdout)

    def test_later_commands_wait_for_readiness_and_their_failure_ends_the_run(self):
        machine, = self.set_up_daemon("notify", "Type=notify", f"ExecStartPost={note('post')} ; test ! -e /run/events/fail", f"ExecReload={note('reload')}",
                                      f"ExecStop=+{note('stop')}", count=1)
        self.expect(machine, "started")
        machine.run("systemctl reload app; touch /run/events/ready")
        self.assertEqual(["ready", "post"], self.expect(machine, "ready", "post"))

        machine.wait_for("systemctl reload app; grep reload /run/events/list")
        machine.run("touch /run/events/fail; systemctl restart app")
        machine.wait_for("systemctl is-failed app")
        self.expect(machine, "reload", "stop", "started", "ready", "post", *["main SIGTERM", "worker SIGTERM"] * 2)
        self.assertIn("test has failed", machine.journal())

    def test_each_run_gets_its_input_and_a_hanging_stop_is_limited(self):
        first, second = self.set_up_daemon("input", "StandardInput=data", "StandardInputText=text", "ExecStop=sleep infinity", "TimeoutStopSec=2")
        for source, target in ((first, second), (second, first)):
            self.expect(source, "text", "started")
            self.move(source, target)
            source.run("truncate -s 0 /run/events/list")
        self.expect(first, "text", "started")

    def add_further_units(self, machine):
        for name, settings in (("worker", f"ExecStart=app {DATABASE} worker"), ("job", f"ExecStart=app {DATABASE} once")):
            machine.write(f"/etc/systemd/system/{name}.service", f"[Service]\nUser=www-data\n{settings}\n[Install]\nWantedBy=multi-user.target\n")
        machine.write("/etc/systemd/system/job.timer", "[Timer]\nOnCalendar=yearly\n")
        machine.run("systemctl daemon-reload; systemctl start job.timer")

    def count(self, machine, word):
        return f"test $(dqlite-ctl sql \"SELECT count(*) FROM run WHERE is_replicated AND arguments LIKE '%{word}%'\" | tail -1)"

    def test_further_units_run_where_the_service_runs(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
            self.add_further_units(machine)
        first.run("systemctl start worker")
        self.wait_for_runs(first, 2)
        self.assertIn("name that unit after the service", self.refusal(first, f"dqlite-ctl setup {PAIR} --single --files off --yes", "app", "worker"))
        self.set_up_all(f"{PAIR} worker job.timer --single --files off")

        for runs, (active, waiting) in enumerate(((first, second), (second, first)), 1):
            active.run(f"dqlite-ctl switchover {active.address} || true")
            active.wait_for(f"{self.count(active, 'worker')} = {runs}")
            self.assertEqual("", waiting.run("pgrep -x app || true; systemctl is-active -q worker; systemctl start job"))
            active.run("systemctl start job")
            active.wait_for(f"{self.count(active, 'once')} = {runs}")

        for machine in self.machines:
            machine.run("dqlite-ctl setup --undo --yes")
            machine.wait_for("pgrep -f 'app.db worker'; systemctl is-active job.timer")
            self.assertEqual("", machine.run("find /etc -name '*dqlite*'"))

    def test_a_required_migration_runs_and_the_job_of_a_disabled_timer_does_not(self):
        machine, = self.boot(1)
        self.install(machine)
        self.install(machine, "[Unit]", "Requires=migrate.service", "After=migrate.service", start=False)
        machine.write("/etc/systemd/system/migrate.service", f"[Service]\nType=oneshot\nUser=www-data\nExecStart=app {DATABASE} once migration\n")
        machine.write("/etc/systemd/system/bill.service", f"[Service]\nType=forking\nUser=www-data\nExecStart=setsid -f app {DATABASE} once bill\n")
        machine.write("/etc/systemd/system/yearly.timer", "[Timer]\nOnCalendar=yearly\nUnit=bill.service\n")
        machine.run(f"systemctl daemon-reload; {ALONE} migrate bill --single --files off")
        machine.run(f"{self.count(machine, 'migration')} = 1; {self.count(machine, 'bill')} = 0; systemctl start bill")
        machine.wait_for(f"{self.count(machine, 'bill')} = 1 && ! systemctl is-active bill")
        self.assertNotIn("has changed", machine.run("dqlite-ctl status"))

    def test_a_job_and_a_worker_that_ignore_sigterm_do_not_outlast_a_move(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
            for name, kind in (("worker", "simple"), ("job", "oneshot")):
                machine.write(f"/etc/systemd/system/{name}.service", f"[Service]\nType={kind}\nExecStart=env --ignore-signal=TERM tail -f /dev/null\n")
        self.set_up_all(f"{PAIR} worker job --single --files off")
        first.run("systemctl start --no-block job")
        first.wait_for("test $(pgrep -cx tail) = 2")
        self.assertEqual("0", first.run(f"dqlite-ctl switchover {second.address} --timeout 30s >&2; pgrep -cx tail || true"))

    def test_a_start_that_hangs_is_reported(self):
        machine, = self.set_up_daemon("simple", "ExecStartPost=sh -c 'test ! -e /run/events/hang || sleep infinity'", "TimeoutStartSec=3", count=1)
        machine.wait_for("test $(($(date +%s) - $(stat -c %Y /var/lib/app/dqlite-node/run-default))) -gt 3")
        machine.run("touch /run/events/hang; systemctl restart app")
        machine.wait_for("dqlite-ctl status | grep 'has not finished its start within'")

    def test_a_unit_is_added_and_removed_without_a_restart_of_the_service(self):
        machine, = self.boot(1)
        self.install(machine)
        self.add_further_units(machine)
        tool = machine.said(ALONE).splitlines()[-1].replace("TOOL", f"app {DATABASE} once")
        machine.run(f"PATH=$PATH:/usr/local/bin; {tool}; {self.count(machine, 'once')} = 1")

        starts = "systemctl show -p InvocationID app dqlite-app"
        before = machine.run(starts)
        machine.run(f"systemd-run --unit plain sh -c 'exec sleep infinity 3<>{DATABASE}'")
        self.assertIn("dqlite-ctl setup app.service plain.service", machine.wait_for("dqlite-ctl status | grep 'without the node'"))

        self.assertIn("worker.service has /var/lib/app/app.db open through the node", machine.said(ALONE.replace("setup app", "setup worker")))
        machine.run(f"{self.count(machine, 'worker')} = 1; dqlite-ctl setup --undo worker --yes; ! systemctl is-active worker")
        self.assertNotIn("worker", machine.run("dqlite-ctl status; cat /etc/systemd/system/dqlite-app.service; ls /etc/systemd/system/*/"))
        self.assertEqual(before, machine.run(starts))
