"""dqlite_drop() on real nodes: in hosts and guests, with members that are away, and with wrong arguments."""

import os

from nodes import NODES
from processes import wait_until
from sharing import NOT_COMMITTED, TIMEOUT_S, SharingTest, open_paths
from tenants import run_in

DROPPED = 14 | 40 << 8


def tenant_uri(node, name="tenant.db"):
    return f"file:{node}/{name}?vfs=dqlite&timeout=60000"


def in_tenant(program, node, *statements, name="tenant.db"):
    """Runs statements on a connection of their own, and returns the values of the last."""
    return program.run(run_in, f"{node}/{name}", *statements)


def create(program, node, row, name="tenant.db"):
    in_tenant(program, node, "CREATE TABLE t(x)", f"INSERT INTO t VALUES('{row}')", name=name)


class DropAloneTest(SharingTest):
    def test_wrong_arguments_drop_nothing(self):
        host = self.found()
        for argument, message in (("NULL", "invalid argument"), ("''", "invalid argument"), ("7", "invalid argument"),
                                  ("'../n1/app.db'", "invalid argument"), ("'/app.db'", "invalid argument"),
                                  ("'App.db'", "no database of that name")):
            self.assertIn(message, host.fails(f"SELECT dqlite_drop({argument})")[1])
        host.sql("CREATE VIEW v AS SELECT dqlite_drop('app.db')")
        self.assertIn("unsafe use", host.fails("SELECT * FROM v")[1])
        self.assertEqual([], host.rows())
        self.assertEqual(1, host.status("feature_level"))

    def test_a_connection_may_drop_its_own_database_by_its_path(self):
        host = self.found()
        host.sql("BEGIN")
        host.insert(1)
        self.assertGreater(host.sql(f"SELECT dqlite_drop('{self.directory}/n1/app.db')")[0], 0)
        self.assertEqual(NOT_COMMITTED, host.fails("COMMIT")[0])
        code, message = host.fails("SELECT * FROM t")
        self.assertEqual(DROPPED, code)
        self.assertIn("app.db was dropped", message)
        host.kill()
        self.assertEqual(["dqlite-node"], os.listdir(self.directory / "n1"))
        self.assertEqual([], self.enter().sql("SELECT name FROM sqlite_schema"))

    def test_a_database_that_was_never_written_goes_without_a_new_format(self):
        host = self.found()
        in_tenant(host, "n1", "SELECT * FROM sqlite_schema")
        self.assertEqual([0], host.sql("SELECT dqlite_drop('tenant.db')"))
        self.assertFalse((self.directory / "n1/tenant.db").exists())
        self.assertEqual(1, host.status("feature_level"))

    def test_the_rows_have_left_the_disk_when_the_oldest_segment_begins_after_the_drop(self):
        host = self.found()
        create(host, "n1", "forget-me")

        def holders():
            return [path.name for path in (self.directory / "n1").rglob("*") if path.is_file() and b"forget-me" in path.read_bytes()]

        index, = host.sql("SELECT dqlite_drop('tenant.db')")
        self.assertEqual({"log"}, {name.split("-")[0] for name in holders()})
        while min(int(path.name.split("-")[-1]) for path in self.node_directory.glob("log-*")) <= index:
            host.insert("randomblob(500000)")
            host.sql("SELECT dqlite_checkpoint()")
        host.end()
        self.assertEqual([], holders())

    def test_short_lived_databases_leave_no_file_and_no_descriptor(self):
        host = self.found()

        def use(count):
            for i in range(count):
                create(host, "n1", "row", f"job-{i}.db")
                host.sql(f"SELECT dqlite_drop('job-{i}.db')")

        use(30)
        wait_until(lambda: not [link for link in self.open_files(host) if "job-" in link or ".dropped" in link], "closed files")
        self.assertEqual(["app.db", "dqlite-node"], sorted(name for name in os.listdir(self.directory / "n1") if "journal" not in name))
        self.assertEqual(1, len({name.split(".")[0] for name in os.listdir(self.node_directory) if name.startswith("db-")}))

    @staticmethod
    def open_files(program):
        return program.run(lambda: open_paths() + open("/proc/self/maps").readlines())


class DropInClusterTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.cluster.form()

    def wait_for_rows(self, name, rows):
        wait_until(lambda: self.cluster.node(name).attempt(run_in, f"{name}/tenant.db", "SELECT x FROM t") == (0, rows), f"{rows} on {name}", TIMEOUT_S)

    def test_a_guest_of_a_follower_drops_it_everywhere_and_uses_the_name_again(self):
        leader, (follower, _) = self.cluster.roles()
        create(self.cluster.node(leader), leader, "old")
        for name in NODES:
            self.wait_for_rows(name, ["old"])
        holders = [self.enter(tenant_uri(name)) for name in (leader, follower)]
        for holder in holders:
            self.assertEqual(["old"], holder.rows())
        guest = self.enter(f"file:{follower}/app.db?vfs=dqlite&timeout=60000")
        guest.sql("SELECT dqlite_drop('tenant.db')")
        self.assertFalse((self.directory / follower / "tenant.db").exists())
        create(guest, follower, "new")
        for name in NODES:
            self.wait_for_rows(name, ["new"])
        for holder in holders:
            for statement in ("SELECT x FROM t", "INSERT INTO t VALUES('late')"):
                code, message = holder.attempt(statement)
                self.assertEqual(DROPPED, code, message)
                self.assertIn("tenant.db was dropped", message)
        self.assertEqual(["ok"], guest.sql("SELECT DISTINCT result FROM dqlite_verify"))

    def test_a_member_that_was_away_removes_it(self):
        leader, (away, _) = self.cluster.roles()
        for name in ("tenant.db", "job.db"):
            create(self.cluster.node(leader), leader, "old", name)
        wait_until((self.directory / away / "job.db").exists, "the copy", TIMEOUT_S)
        self.cluster.node(away).kill()
        for name in ("tenant.db", "job.db"):
            self.cluster.node(leader).sql(f"SELECT dqlite_drop('{name}')")
        create(self.cluster.node(leader), leader, "new")
        self.cluster.start(away)
        self.wait_for_rows(away, ["new"])
        self.assertFalse((self.directory / away / "job.db").exists())

    def test_without_a_majority_nothing_is_dropped(self):
        leader, others = self.cluster.roles()
        for name in others:
            self.cluster.node(name).kill()
        hasty = self.enter(f"file:{leader}/app.db?vfs=dqlite&timeout=300ms&read=local")
        self.assertIn("cannot drop app.db", hasty.attempt("SELECT dqlite_drop('app.db')")[1])
        self.assertEqual([], hasty.rows())
