"""sqlite-quorum/async. The cases are in tests/process/support/async_client, for node:test."""

import os
import shutil
import subprocess

from npm_package import add_npm_package
from processes import SUPPORT, ScratchTest, wait_until

PORTABLE = ("statements", "transactions", "pool", "retry", "kysely")


class AsyncClientTest(ScratchTest):
    def setUp(self):
        super().setUp()
        add_npm_package(self.directory, self.extension)
        shutil.copytree(SUPPORT / "async_client", self.directory, dirs_exist_ok=True)

    def check(self, name, *options, **variables):
        done = subprocess.run(["node", *options, "--test-reporter=tap", "--test-timeout=120000", f"{name}.test.mjs"], cwd=self.directory,
                              env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        self.assertRegex(done.stdout, r"# pass [1-9]")

    def check_plain(self, system, *names):
        """The system is imitated by its name, and the library is absent."""
        shutil.rmtree(self.directory / "node_modules/sqlite-quorum/packaging/node/built")
        (self.directory / "imitate.cjs").write_text(f"Object.defineProperty(process, 'platform', {{ value: '{system}' }});")
        for name in names:
            shutil.rmtree(self.directory / "data", ignore_errors=True)
            (self.directory / "plain.db").unlink(missing_ok=True)
            self.check(name, "--require", "./imitate.cjs")

    def test_statements(self):
        self.check("statements")

    def test_transactions(self):
        self.check("transactions")

    def test_pool(self):
        self.check("pool")

    def test_retry(self):
        self.check("retry")

    def test_kysely(self):
        self.check("kysely")

    def test_a_database_for_each_test(self):
        self.check("load")

    def test_a_plain_file_on_macos(self):
        self.check_plain("darwin", *PORTABLE)

    def test_a_plain_file_on_windows(self):
        self.check_plain("win32", "statements")

    def test_without_a_majority(self):
        self.cluster.form()
        _, (survivor, _) = self.cluster.roles()
        for name, node in self.cluster.nodes.items():
            if name != survivor:
                node.kill()
        wait_until(lambda: self.cluster.nodes[survivor].status("leader") is None, "the loss of the leader")
        self.check("outage", MEMBER=f"file:{survivor}/app.db?vfs=dqlite&timeout=200ms")
