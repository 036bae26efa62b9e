"""A file name can neither control a terminal nor forge a line of output."""

import os
import re
import subprocess
import urllib.request

from controlling import CTL
from launching import RUN, LaunchingTest
from nodes import TIMEOUT_S
from processes import PYTHON, free_port

NAME = os.fsdecode(b"a\x1bc\nforged\r\xff\xc2\x9bz")
SHOWN = "a\ufffdc\\nforged\\r\ufffd\ufffd\ufffdz"


class UnprintableNamesTest(LaunchingTest):
    def assert_text(self, output):
        self.assertNotRegex(output, "[\x00-\x09\x0b-\x1f\x7f-\x9f]|\nforged")

    def check(self, *command):
        done = self.execute(*command)  # fails for invalid UTF-8
        self.assert_text(done.stdout + done.stderr)
        self.assertIn(SHOWN, done.stdout + done.stderr, command)

    def start_node(self, *options):
        node = self.enterContext(subprocess.Popen([RUN, "--timeout", "60s", *options], cwd=self.directory, stderr=subprocess.PIPE, text=True))
        self.addCleanup(node.kill)
        for line in node.stderr:
            self.assert_text("\n" + line)
            if "is running" in line:
                return
        self.fail("the node has not started")

    def test_launcher(self):
        self.stock(f"n1/{NAME}.db", "CREATE TABLE t(x)")
        self.check(RUN, "--database", f"{NAME}/app.db", "true")
        self.check(RUN, "--database", "n1/app.db", "--", NAME)
        self.check(RUN, "--check", "--database", f"n1/{NAME}.db")
        (self.directory / NAME).symlink_to("/bin/true")
        self.check(RUN, "--check", "--", f"./{NAME}")

    def test_preloaded_library(self):
        program = "import sqlite3, sys; sqlite3.connect(sys.argv[1], uri=True)"
        self.check(RUN, "--database", "n1/app.db", "--", PYTHON, "-c", program, f"file:{NAME}/app.db?vfs=dqlite")

    def test_ctl_and_event_log(self):
        database = f"n1/{NAME}.db"
        self.stock(database, "CREATE TABLE t(x)")
        self.start_node("--database", database, "--import", "--log", self.directory / "events.log")
        for words in (["databases"], ["verify"], ["backup", NAME], ["backup", NAME], [NAME], ["drop", f"{NAME}.db", "--yes"]):
            self.check(CTL, *words, "--database", database, "--timeout", "60s")
        self.assert_text((self.directory / "events.log").read_text())

    def test_advised_command_has_the_exact_name(self):
        directory = self.directory / (NAME + "'\\n")
        directory.mkdir()
        advice = re.search("such as (.*)", self.execute(CTL, "key", directory).stderr)
        self.output("bash", "-c", f"touch {advice[1]}")
        self.assertEqual(["cluster.key"], os.listdir(directory))

    def test_each_database_has_its_own_series(self):
        labels = {"a\udcff": "/a%FF", "a\udcfe": "/a%FE", "a\x1b": "/a%1B", "a\ufffd": "a\ufffd", "a%FF": "a%FF", "%FF\t": "/%25FF%09"}
        for name in labels:
            self.stock(f"n1/{name}.db", "CREATE TABLE t(x)")
        address = f"127.0.0.1:{free_port()}"
        self.start_node("--database", "n1/", "--import", "--http", address)

        for path in ("/", "/status", "/metrics"):
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{path}", timeout=TIMEOUT_S) as response:
                text = response.read().decode()
            self.assert_text(text)
        self.assertCountEqual(labels.values(), re.findall(r'dqlite_database_bytes{database="(.*)\.db"}', text))
