"""For the tests of libsqlite-quorum.a: builds outside the checkout, and the job that each program of examples/link has to do."""

import os
import shlex
import shutil
import subprocess

from build_settings import require_static
from cluster import EXTENSION, REPOSITORY, free_port, wait_until
from processes import ScratchTest
from retries import LAG, check_retry

TIMEOUT_S = 100


class LinkedTest(ScratchTest):
    """Commands run in a copy of examples/link. The library is installed in its folder `usr`."""

    def install(self):
        self.output("cmake", "--install", EXTENSION.parent, "--prefix", self.prefix)

    def setUp(self):
        require_static()
        super().setUp()
        self.prefix = self.directory / "usr"
        self.environment = dict(os.environ)
        self.install()
        description, = self.prefix.rglob("sqlite-quorum.pc")
        self.environment["PKG_CONFIG_PATH"] = str(description.parent)
        shutil.copytree(REPOSITORY / "examples" / "link", self.directory, dirs_exist_ok=True)

    def output(self, *command, code=0, stdin="", **variables):
        """Returns what the command prints: on standard error too, if it is to fail."""
        done = subprocess.run(command, cwd=self.directory, env={**self.environment, **variables}, input=stdin, capture_output=True, text=True)
        self.assertEqual(code, done.returncode, f"{command}\n{done.stdout}\n{done.stderr}")
        return done.stdout + (done.stderr if code else "")

    def flags(self, *modules):
        return shlex.split(self.output("pkg-config", "--cflags", "--libs", *modules))

    def check_is_static(self, program):
        self.assertIn("no dynamic section", self.output("readelf", "--dynamic", program))

    def start_notes(self, *command):
        process = subprocess.Popen(command, cwd=self.directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def add_note(self, process, text):
        """Retries after the errors of a failover."""
        def try_to_add():
            print(text, file=process.stdin, flush=True)
            answer = process.stdout.readline().strip()
            if not answer.isdigit():
                check_retry(answer, None, LAG)
            return answer.isdigit()
        wait_until(try_to_add, f"the note {text}", TIMEOUT_S)

    def ask(self, number, sql):
        """Returns the lines of the result. The shell is a guest of a node that the linked program hosts."""
        opening = f".open file:n{number}/notes.db?vfs=dqlite&timeout=60s"
        return self.output("sqlite3", ":memory:", f".load {EXTENSION}", opening, sql).splitlines()

    def check_survives_a_killed_leader(self, program, host="127.0.0.1", parameters=""):
        addresses = [f"{host}:{free_port()}" for _ in range(3)]
        nodes = {}
        for number, address in enumerate(addresses):
            (self.directory / f"n{number}").mkdir()
            uri = f"file:n{number}/notes.db?vfs=dqlite&timeout=60s&listen={address}&join={','.join(addresses)}{parameters}"
            nodes[number] = self.start_notes(program, uri)

        for number, node in nodes.items():
            self.add_note(node, f"before {number}")
        voters = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
        wait_until(lambda: all(self.ask(number, voters) == ["3"] for number in nodes), "three voters", TIMEOUT_S)

        leader, = wait_until(lambda: self.ask(0, "SELECT address FROM dqlite_cluster WHERE is_leader"), "a leader", TIMEOUT_S)
        killed = nodes.pop(addresses.index(leader))
        killed.kill()
        killed.wait()

        for number, node in nodes.items():
            self.add_note(node, f"after {number}")
        expected = {"before 0", "before 1", "before 2", *(f"after {number}" for number in nodes)}
        wait_until(lambda: all(set(self.ask(number, "SELECT text FROM note")) == expected for number in nodes), "all notes", TIMEOUT_S)

    def check_single_node(self, *program, **variables):
        """The program reports the cause of a failed open, exits normally, and finds its notes again."""
        self.assertIn("did you mean 'listen'", self.output(*program, "file:notes.db?vfs=dqlite&lisen=127.0.0.1:0", code=1, **variables))
        uri = "file:notes.db?vfs=dqlite&timeout=60s"
        self.assertEqual("1\n2\n", self.output(*program, uri, stdin="it's\ntwo\n", **variables))
        self.assertEqual("3\n", self.output(*program, uri, stdin="three\n", **variables))
