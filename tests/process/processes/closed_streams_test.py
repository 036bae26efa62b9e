"""A program whose standard streams are closed, as some daemons and cron jobs have them."""

import subprocess

from launching import RUN
from processes import ScratchTest


class ClosedStreamsTest(ScratchTest):
    def test_program_commits_and_exits_normally(self):
        shell = RUN, "--database", "app.db", "--listen", self.cluster.addresses["n1"], "--timeout", "60s", "--", "sqlite3", "app.db"
        for closed in "<&-", ">&-", "2>&-", "<&- >&- 2>&-":
            command = "sh", "-c", f'exec "$@" {closed}', "sh", *shell, "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)"
            self.assertEqual(0, subprocess.run(command, cwd=self.directory).returncode, closed)

        self.assertEqual("4\n", subprocess.check_output([*shell, "SELECT count(*) FROM t"], cwd=self.directory, text=True))
