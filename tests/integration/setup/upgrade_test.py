"""An upgrade from the previous release follows the page on upgrades word for word, while a client writes to every machine."""

import contextlib
import http.client
import itertools
import re
import shutil
import threading
import typing

from cluster import wait_until
from machines import JOIN, PREVIOUS_RELEASE, TIMEOUT_S, WORK, Machine, call
from manual import Command, console_commands
from static_program import WAL, Client, SqlError, dynamic_server, static_server
from transcripts import USER, TranscriptTest

EARLIER_VERSION = "0.37.0"
DATABASE, UPLOADS = "/var/lib/app/app.db", "/var/lib/app/uploads"
PAUSE_S = 0.02
# The table `start` gets a row at each start of the program.
UNIT = f"""[Service]
User=www-data
ExecStart=server {DATABASE} "{WAL}; CREATE TABLE IF NOT EXISTS note(text); CREATE TABLE IF NOT EXISTS start(x); INSERT INTO start VALUES(1)" 8000
Restart=always
[Install]
WantedBy=multi-user.target
"""


class Write(typing.NamedTuple):
    note: str
    machine: Machine
    error: str  # empty if the write was answered with a success
    upgrading: set[Machine | None]  # the machines that were being upgraded when the write began and when it ended


class Writers:
    """During a `with` block, one thread for each machine sends it one write after another. No write is retried."""

    def __init__(self, machines, send):
        self.writes = []
        self.upgrading = None
        self._send, self._numbers, self._is_over = send, itertools.count(), threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(machine,), daemon=True) for machine in machines]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    def _run(self, machine):
        while not self._is_over.wait(PAUSE_S):
            note, upgrading, error = f"note{next(self._numbers)}", self.upgrading, ""
            try:
                self._send(machine.address, note)
            except (OSError, http.client.HTTPException, SqlError) as failure:
                error = repr(failure)
            self.writes.append(Write(note, machine, error, {upgrading, self.upgrading}))

    def wait_for_answers(self, machines):
        """Waits until each machine has answered a write that began after this call, as its second one has."""
        begin = len(self.writes)
        for machine in machines:
            wait_until(lambda: sum(write.machine is machine and not write.error for write in self.writes[begin:]) >= 2,
                       f"an answer of {machine.name}", TIMEOUT_S)

    def answered(self):
        return {write.note for write in self.writes if not write.error}

    def failures_of_visitors(self):
        """The load balancer sends no visitor to the machine that is being upgraded."""
        return [write for write in self.writes if write.error and write.machine not in write.upgrading]


class UpgradeTest(TranscriptTest):
    def boot_earlier_release(self):
        for machine in self.boot(3):
            machine.install_release(PREVIOUS_RELEASE)
            machine.run(f"useradd --create-home {USER}")
            shutil.copy(*WORK.glob("package/*.deb"), machine.root / "home" / USER)
        call("ip", "address", "add", "10.0.0.100/24", "dev", "switch")

    def type(self, machine, text):
        return self.enter(machine, Command("", text, []))

    def find_in_status(self, pattern):
        """Returns the machine whose address the pattern finds."""
        address = re.search(pattern, self.machines[0].wait_for("dqlite-ctl status"), re.M)[1]
        return next(machine for machine in self.machines if machine.address == address)

    def upgrade(self, last, send):
        """Returns the writers."""
        self.assertEqual([EARLIER_VERSION] * 3, self.versions())
        *commands, request, status = console_commands("upgrade.md", "Upgrade dqlite")

        with Writers(self.machines, send) as writers:
            writers.wait_for_answers(self.machines)
            for machine in sorted(self.machines, key=lambda machine: machine is last):
                writers.upgrading = machine
                for command in commands:
                    self.enter(machine, command)
                    if command is not commands[-1]:
                        writers.wait_for_answers(other for other in self.machines if other is not machine)
                self.wait_for_service(machine, request)
                writers.upgrading = None
                writers.wait_for_answers(self.machines)

        self.enter(self.machines[0], status)
        self.assertNotIn(EARLIER_VERSION, self.versions())
        for machine in self.machines:
            self.assertNotRegex(machine.wait_for("dqlite-ctl status"), "warning|stale")
        print(f"\n{len(writers.writes)} writes; those of visitors that failed: {[write.error for write in writers.failures_of_visitors()]}")
        return writers

    def wait_for_service(self, machine, request):
        self.enter(machine, request)

    def versions(self):
        return re.findall(r" voter .* (\S+)$", self.machines[0].run("dqlite-ctl status"), re.M)

    def query(self, machine, sql):
        return self.type(machine, f"sudo dqlite-ctl run -- sqlite3 {DATABASE} '{sql}'").splitlines()

    def check_notes(self, machine, writers):
        notes = self.query(machine, "SELECT text FROM note")
        self.assertEqual(len(set(notes)), len(notes), "a write is stored twice")
        self.assertEqual(set(), writers.answered() - set(notes), "an answered write is lost")


class EveryMachineTest(UpgradeTest):
    @staticmethod
    def post(address, note):
        with contextlib.closing(http.client.HTTPConnection(address, 8000, timeout=TIMEOUT_S)) as connection:
            connection.request("POST", "/", note)
            answer = connection.getresponse()
            if answer.status != 201:
                raise http.client.HTTPException(answer.status, answer.read())

    def test_no_request_of_a_visitor_fails(self):
        self.boot_earlier_release()
        self.follow("tutorial.md", "1. Install the service")
        self.set_up_all(f"notes.service --database {DATABASE} --join {JOIN}")
        for machine in self.machines:  # like many real services, this one listens only some seconds after its start
            machine.run("sed -i '1a import time; time.sleep(3)' /usr/bin/gunicorn")

        writers = self.upgrade(self.find_in_status(r"([\d.]+):9001 +voter +leader"), self.post)
        self.assertEqual([], writers.failures_of_visitors())
        for machine in self.machines:
            self.check_notes(machine, writers)


class OneInstanceTest(UpgradeTest):
    def set_up_server(self, server, options):
        self.boot_earlier_release()
        for machine in self.machines:
            shutil.copy(server, machine.root / "usr/local/bin/server")
            machine.write("/etc/systemd/system/notes.service", UNIT)
            machine.run("install -d -o www-data -g www-data /var/lib/app; systemctl enable notes")
        self.machines[0].run(f"install -d -o www-data -g www-data {UPLOADS}; systemctl start notes")
        self.machines[0].wait_for("exec 3<>/dev/tcp/127.0.0.1/8000")
        self.set_up_all(f"notes.service --database {DATABASE} --join {JOIN} --single --forward 8080:8000 {options}")
        self.wait_for_failover()

    def wait_for_service(self, machine, request):
        """This server does not speak HTTP."""
        machine.wait_for("exec 3<>/dev/tcp/127.0.0.1/8080")

    def wait_for_failover(self):
        for machine in self.machines:
            machine.wait_for("dqlite-ctl status | grep 'failover: yes'")

    def active_machine(self):
        return self.find_in_status(r"^default +([\d.]+):9001")

    @staticmethod
    def ask(address, sql):
        with Client(address, 8080, TIMEOUT_S) as client:
            return client.ask(sql)

    def insert(self, address, note):
        self.ask(address, f"INSERT INTO note VALUES('{note}')")

    def insert_and_upload(self, address, note):
        """The file follows the COMMIT, so only the response waits for it."""
        self.ask(address, f"INSERT INTO note VALUES('{note}'); SELECT append_file('{UPLOADS}/{note}', '{note}')")

    def upgrade_with_one_move(self, send):
        """Each writer has at most one request under way when the program moves."""
        last = self.active_machine()
        starts, = self.ask(last.address, "SELECT count(*) FROM start")
        writers = self.upgrade(last, send)
        self.wait_for_failover()

        failures = writers.failures_of_visitors()
        self.assertEqual([], [write for write in failures if last not in write.upgrading])
        self.assertEqual(len({write.machine for write in failures}), len(failures), failures)
        active = self.active_machine()
        self.assertIsNot(last, active)
        self.assertEqual([str(int(starts) + 1)], self.query(active, "SELECT count(*) FROM start"))
        self.assertEqual(["ok"], self.query(active, "PRAGMA integrity_check"))
        self.check_notes(active, writers)
        return writers

    def upgrade_with_uploads(self, server):
        self.set_up_server(server, "--files /var/lib/app")
        writers = self.upgrade_with_one_move(self.insert_and_upload)
        uploads = self.active_machine().run(f"cd {UPLOADS}; grep -r .").splitlines()
        self.assertEqual(set(), {f"{note}:{note}" for note in writers.answered()} - set(uploads), "an answered upload is lost")

    def test_with_uploads(self):
        self.upgrade_with_uploads(dynamic_server())

    def test_a_static_program(self):
        self.upgrade_with_uploads(static_server())

    def test_without_files(self):
        self.set_up_server(dynamic_server(), "--files off")
        self.upgrade_with_one_move(self.insert)
