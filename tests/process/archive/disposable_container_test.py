"""A container whose disk goes with it, run with the commands of the manual, on a store that takes 150 ms for each request."""

import contextlib
import json
import os
import re
import select
import shlex
import signal
import socket
import socketserver
import sqlite3
import subprocess
import threading
import time

import child
from calls import python_command
from controlling import CTL
from launching import RUN
from manual import section
from nodes import Node
from processes import IS_LONG, ScratchTest, wait_until
from s3_servers import ID, PROGRAMS, SECRET, MockServer, RealServer
from sharing import TIMEOUT_S

DELAY_S = 0.15


def application():
    """An unmodified program, which does not load the extension."""
    child.db = sqlite3.connect("app.db", isolation_level=None, timeout=60)
    child.serve()


def command_of_manual(program):
    """Returns the arguments of the command of that program for a bucket."""
    return shlex.split(re.search(rf"^{program} .*s3://.*", section("archive.md", "One container with a bucket"), re.MULTILINE)[0])[1:]


def directory_of(process):
    with contextlib.suppress(OSError):
        return os.readlink(f"/proc/{process}/cwd")


class Delay(socketserver.BaseRequestHandler):
    """Passes bytes on, and holds back the first ones of each answer."""

    def handle(self):
        with socket.create_connection(self.server.target) as store:
            is_asked = False
            while data := (ready := select.select([store, self.request], [], [])[0][0]).recv(65536):
                if ready is store and is_asked:
                    time.sleep(DELAY_S)
                is_asked = ready is not store
                (store if is_asked else self.request).sendall(data)


class DisposableContainerTest(ScratchTest):
    LONGEST_S = 1500

    def setUp(self):
        super().setUp()
        (self.directory / "store").mkdir()
        server = RealServer("minio", self.directory / "store") if (PROGRAMS / "minio").exists() else MockServer()
        self.addCleanup(server.end)
        if isinstance(server, RealServer):
            server.wait_until_ready()
        relay = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Delay)
        relay.daemon_threads, relay.handle_error, relay.target = True, lambda *_: None, ("127.0.0.1", int(server.url.rpartition(":")[2]))
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        self.addCleanup(relay.server_close)
        self.addCleanup(relay.shutdown)
        self.environment = {**os.environ, "AWS_ACCESS_KEY_ID": ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_CA_BUNDLE": str(server.ca or ""),
                            "AWS_ENDPOINT_URL_S3": f"{server.url.rpartition(':')[0]}:{relay.server_address[1]}", "DQLITE_TIMEOUT": "60s"}
        self.count = 0

    def container(self):
        self.count += 1
        disk = self.directory / f"disk-{self.count}"
        disk.mkdir()
        process = subprocess.Popen([RUN, *command_of_manual("dqlite-run")[:-1], *python_command(application)], cwd=disk, env=self.environment,
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        container = Node(process)
        self.addCleanup(self.end, container)
        return container

    def end(self, container):
        container.process.stdin.close()
        container.process.stdout.close()
        return container.process.wait(TIMEOUT_S)

    def kill(self, container):
        """Kills all processes on the container's disk. They are stopped first, so that none reacts to the end of another."""
        disk = os.readlink(f"/proc/{container.pid}/cwd")
        processes = [int(name) for name in os.listdir("/proc") if name.isdigit() and directory_of(name) == disk]
        self.assertEqual(3, len(processes))
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for process in processes:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, number)
        wait_until(lambda: disk not in map(directory_of, processes), "the end of the container")

    def ctl(self, *arguments):
        done = subprocess.run([CTL, *arguments, "--json"], cwd=self.directory, env=self.environment, capture_output=True, text=True)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        return json.loads(done.stdout)

    def test_every_start_has_what_was_archived_and_an_accident_can_be_undone(self):
        rows, archive = [], command_of_manual("dqlite-ctl")[1:]
        old = self.container()
        old.sql("CREATE TABLE note(id INTEGER PRIMARY KEY, text)")
        self.assertEqual(0, self.end(old))
        for number, end in enumerate(("exit", "terminate", "kill", "overlap") * (25 if IS_LONG else 1)):
            container = self.container()
            self.assertEqual(rows, container.sql("SELECT text FROM note WHERE text != 'may be lost'"))
            rows.append(f"{end} {number}")
            container.sql(f"INSERT INTO note(text) VALUES('{rows[-1]}')")
            if end in ("kill", "overlap"):
                container.sql("SELECT dqlite_archive_now()")
            if end == "terminate":
                container.process.terminate()
            elif end == "kill":
                container.sql("INSERT INTO note(text) VALUES('may be lost')")
                self.kill(container)
            elif end == "overlap":
                successor = self.container()
                rows.append(f"successor {number}")
                successor.sql(f"INSERT INTO note(text) VALUES('{rows[-1]}')")
                container.sql("SELECT dqlite_checkpoint()")
                container.sql("SELECT dqlite_archive_now()")
                self.assertEqual(0, self.end(successor))
            self.end(container)

        container = self.container()
        container.sql("DELETE FROM note")
        container.sql("INSERT INTO note(text) VALUES('has the id of a deleted row')")
        self.end(container)
        self.assertEqual(1, len(self.ctl("archive", *archive)))
        container = self.container()
        accident, = self.ctl("history", "--since", "1h", "--most", "deleted", *archive)
        self.ctl("restore", "--at", accident["before"], "--to", "before.db", *archive)
        container.sql(f"ATTACH 'file:{self.directory}/before.db?vfs=unix' AS old")
        container.sql("INSERT OR IGNORE INTO note SELECT * FROM old.note")
        self.assertEqual([1], container.sql("SELECT * FROM old.note EXCEPT SELECT * FROM main.note"))
        self.assertEqual(rows[1:], container.sql("SELECT text FROM note WHERE id > 1 AND text != 'may be lost'"))
