"""Encrypted nodes in programs that use an OpenSSL of their own, and end while the cluster commits [K35, K36]."""

import os
import subprocess
import time

from cluster import EXTENSION, REPOSITORY, free_port
from clusters import TLS, ClusterTest
from encrypted import fingerprint
from launching import RUN
from processes import C_SOURCES, IS_LONG, PYTHON
from sharing import begin_writing

PROGRAMS = REPOSITORY / "tests" / "integration" / "languages" / "unchanged"
NODE = REPOSITORY / "build" / "javascript" / "node"
LONGEST_END_S = 2.5
WRITE = "INSERT INTO t VALUES('from outside') RETURNING (SELECT value FROM dqlite_status WHERE name = 'key')"

JAVASCRIPT = f"""
const {{ DatabaseSync }} = require('node:sqlite');
new DatabaseSync(':memory:', {{ allowExtension: true }}).loadExtension('{EXTENSION}');
require('node:tls').createSecureContext();
require('node:crypto').generateKeyPairSync('ed25519');
"""


class OwnTlsTest(ClusterTest):
    PARAMETERS = TLS
    LONGEST_S = 900 if IS_LONG else 300

    def node_js(self):
        if not (NODE / "complete").exists():
            self.skipTest("install_javascript has not installed Node.js")
        return NODE / "bin" / "node", "--disable-warning=ExperimentalWarning", "-e"

    def run_to_its_end(self, command, **variables):
        """Returns the only line that the program prints before it ends."""
        program = subprocess.Popen(command, cwd=self.directory, env={**os.environ, **variables}, text=True,
                                   stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        for step in (program.stdout.close, program.wait, program.kill):
            self.addCleanup(step)
        line, began = program.stdout.readline(), time.monotonic()
        self.assertEqual(("", 0), (program.stdout.read(), program.wait()), line)
        if IS_LONG:
            self.assertLess(time.monotonic() - began, LONGEST_END_S)
        return line.strip()

    def check(self, *command):
        leader = self.found(self.uri("n1"))
        leader.run(begin_writing, self.uri("n1"))
        ends = 40 if IS_LONG else 2
        for _ in range(ends):
            said = self.run_to_its_end([*command, "n2/app.db", WRITE], DQLITE_DATABASE="n2/app.db", DQLITE_TLS="n2.key", DQLITE_TIMEOUT="60s",
                                       DQLITE_LISTEN=self.addresses["n2"], DQLITE_JOIN=self.addresses["n1"])
            self.assertEqual(fingerprint(self.key), said)
        self.assertEqual([ends], leader.sql("SELECT count(*) FROM t WHERE x = 'from outside'"))

    def test_python(self):
        self.check(RUN, PYTHON, "-u", "-c", "import sqlite3, ssl, sys; ssl.create_default_context(); ssl.RAND_bytes(1)\n"
                   "print(sqlite3.connect(sys.argv[1], 60, isolation_level=None).execute(sys.argv[2]).fetchall()[0][0])")

    def test_php(self):
        (self.directory / "tls.php").write_text("<?php openssl_encrypt('', 'aes-128-gcm', 'key', 0, openssl_random_pseudo_bytes(12), $tag);")
        self.check(RUN, "php", "-d", "auto_prepend_file=tls.php", PROGRAMS / "query.php", "pdo")

    def test_ruby(self):
        self.check(RUN, "ruby", "-ropenssl", "-e", f"OpenSSL::SSL::SSLContext.new.setup; load '{PROGRAMS / 'query.rb'}'")

    def test_perl(self):
        self.check(RUN, "perl", "-MNet::SSLeay", "-e", f"Net::SSLeay::CTX_new() or die; do '{PROGRAMS / 'query.pl'}'; die $@ if $@")

    def test_go(self):
        """Go's TLS is written in Go, and shares nothing."""
        self.check(RUN, REPOSITORY / "build" / "query_in_go")

    def test_node_js(self):
        self.check(*self.node_js(), JAVASCRIPT + "const database = new DatabaseSync(process.argv[1], { timeout: 60000 });"
                   "console.log(Object.values(database.prepare(process.argv[2]).all()[0])[0])")

    def test_k36_node_js_keeps_running_and_exits_while_name_lookups_hang(self):
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.directory / "names.so", C_SOURCES / "names.c", "-ldl"], check=True)
        os.mkfifo(self.directory / "silent")  # as `hosts`, a lookup waits for a writer, and none comes
        (self.directory / "hosts").write_text("".join(f"db{number}.test 127.0.0.1\n" for number in range(5)))
        members = ",".join(f"db{number}.test:{free_port()}" for number in range(5))
        program = JAVASCRIPT + f"""
new DatabaseSync('file:n1/app.db?vfs=dqlite&tls=n1.key&timeout=500ms&listen=127.0.0.1:{free_port()}&join={members}');
const fs = require('node:fs');
const nameOf = task => {{ try {{ return fs.readFileSync(`/proc/self/task/${{task}}/comm`, 'utf8'); }} catch {{ return ''; }} }};
fs.renameSync('silent', 'hosts');
// More lookups hang than libuv's pool has threads.
while (fs.readdirSync('/proc/self/task').filter(task => nameOf(task) === 'dqlite-resolve\\n').length < 5)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
const own = Array.from({{ length: 8 }}, () => [require('node:dns').promises.lookup('localhost'), fs.promises.readFile('n1.key')]);
Promise.all(own.flat()).then(answers => console.log(answers.length));
"""
        self.assertEqual("16", self.run_to_its_end([*self.node_js(), program], LD_PRELOAD=str(self.directory / "names.so"), HOSTS="hosts"))
