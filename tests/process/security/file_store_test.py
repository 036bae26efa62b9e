"""Who may read and change the store of dqlite-run --files, which has the content of private files."""

import os
import shutil
import subprocess
import unittest

from clusters import TLS, ClusterTest
from processes import ScratchTest, wait_until
from protocol_client import DUMP, Client, Failure, text
from single import CTL

STORE = "dqlite-files"
MARK = f"application_id = {int.from_bytes(b'dqlf', 'big')}"
SERVER, DEPLOY, GROUP = 61001, 61002, 61000


def attach(node, machine, name=STORE):
    node.sql(f"ATTACH 'file:{machine}/{name}?vfs=dqlite&timeout=60s' AS store")


def create_store(node, machine, name=STORE):
    attach(node, machine, name)
    node.sql("CREATE TABLE store.chunk AS SELECT 'secret' AS content")
    node.sql(f"PRAGMA store.{MARK}")
    node.sql("DETACH store")


class StoreModeTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))

    def mode(self, name):
        path = self.directory / name
        wait_until(lambda: path.exists() and path.stat().st_size, f"{name} to have content")
        return path.stat().st_mode & 0o777

    def founder(self):
        node = self.cluster.node("n1")
        node.sql("CREATE TABLE t(x)")
        return node

    def ctl(self, *words):
        subprocess.run([CTL, *words, "--timeout", "60s"], cwd=self.directory, check=True)

    def test_a_store_is_private_on_every_member_in_backups_and_after_a_deletion(self):
        (self.directory / "n1").mkdir()
        self.stock("n1/app.db", "CREATE TABLE adopted(x)")  # so that each new member needs a snapshot
        node = self.founder()
        self.cluster.node("n2")
        create_store(node, "n1")
        create_store(node, "n1", f"{STORE}@jobs")
        node.sql("SELECT dqlite_checkpoint()")
        self.cluster.node("n3")
        node.sql("SELECT dqlite_backup_all('all')")
        for place in ("n1", "n2", "n3", "all"):
            self.assertEqual([0o600, 0o600], [self.mode(f"{place}/{name}") for name in (STORE, f"{STORE}@jobs")], place)
        self.assertEqual([0o644, 0o600], [self.mode("n1/app.db"), self.mode("all/app.db")])

        (self.directory / "n2" / STORE).unlink()
        self.assertEqual(0o600, self.mode(f"n2/{STORE}"))

    def test_an_existing_store_and_its_copies_are_restricted(self):
        node = self.founder()
        create_store(node, "n1")
        node.exit()
        names = [f"n1/{STORE}{suffix}" for suffix in ("", ".aside-1", ".aside-1-journal", ".changed-2")]
        (self.directory / names[0]).chmod(0o644)
        for name in names[1:]:
            shutil.copy(self.directory / names[0], self.directory / name)

        self.cluster.node("n1")
        self.assertEqual([0o600] * len(names), list(map(self.mode, names)))

    def test_an_imported_or_restored_store_is_private(self):
        node = self.founder()
        self.stock("public", f"CREATE TABLE chunk(content); PRAGMA {MARK}")
        shutil.copy(self.directory / "public", self.directory / "n1" / STORE)
        attach(node, "n1")
        self.ctl("restore", "public", "--yes", "--database", f"n1/{STORE}@jobs")
        self.ctl("backup", "copy", "--database", f"n1/{STORE}")
        self.assertEqual([0o600] * 3, list(map(self.mode, (f"n1/{STORE}", f"n1/{STORE}@jobs", "copy"))))

    def test_a_store_that_cannot_be_restricted_is_a_warning_and_its_backup_is_private(self):
        node = self.founder()
        create_store(node, "n1")
        os.link(self.directory / "n1" / STORE, self.directory / "second-name")
        (self.directory / "second-name").chmod(0o644)
        wait_until(lambda: f"{STORE} is readable" in (node.status("warning") or ""), "the warning")
        node.sql("SELECT dqlite_backup_all('all')")
        self.assertEqual(0o600, self.mode(f"all/{STORE}"))

    @unittest.skipUnless(os.geteuid() == 0, "only root can be several users")
    def test_a_group_that_shares_a_node_shares_its_store(self):
        def as_user(user):
            return ["setpriv", "--reuid", str(user), "--regid", str(user), "--groups", str(GROUP)]

        self.extension = shutil.copy(self.extension, self.directory / "dqlite.so")
        self.directory.chmod(0o755)
        shared = self.directory / "n2"
        shared.mkdir()
        os.chown(shared, SERVER, GROUP)
        shared.chmod(0o2775)
        self.cluster.node("n1", "tls=off")  # otherwise it would refuse the other user's node
        leader = self.founder()
        self.cluster.node("n2", prefix=as_user(SERVER))
        create_store(leader, "n1")
        self.assertEqual(0o660, self.mode(f"n2/{STORE}"))

        guest = self.cluster.guest("n2", as_user(DEPLOY))
        attach(guest, "n2")
        guest.sql("INSERT INTO chunk VALUES('of the group')")
        for of_database, of_store in ((0o644, 0o600), (0o664, 0o660)):
            (shared / "app.db").chmod(of_database)
            wait_until(lambda: self.mode(f"n2/{STORE}") == of_store, "the store to follow the database")


class StoreAndKeysTest(ClusterTest):
    PARAMETERS = TLS

    def setUp(self):
        super().setUp()
        self.node = self.open("n1")
        self.node.sql("CREATE TABLE t(x)")
        self.writer, self.reader = self.client_key("web"), self.client_key("report", "read")

    def client(self, key):
        client = Client(self.addresses["n1"], key=key)
        self.addCleanup(client.close)
        return client

    def check_refused(self, function, *arguments):
        self.assertRaisesRegex(Failure, "use the cluster key|not authorized", function, *arguments)

    def ctl(self, key, database, *words):
        return subprocess.run([CTL, *words, "--node", self.addresses["n1"] + database, "--tls", key, "--timeout", "60s"],
                              cwd=self.directory, capture_output=True, text=True)

    def test_only_the_cluster_key_reaches_a_store(self):
        create_store(self.node, "n1")
        (self.directory / "n1/alias").symlink_to(STORE)
        path = self.directory / "n1" / STORE
        for key in (self.writer, self.reader):
            client = self.client(key)
            self.check_refused(client.open, STORE)
            self.check_refused(client.open, "alias")
            self.check_refused(client.ask, DUMP, text(STORE))
            client.open("app.db")
            for sql in (f"ATTACH '{path}' AS store", f"SELECT dqlite_drop('{STORE}')", f"SELECT dqlite_drop('{path}')", "SELECT dqlite_backup_all('all')",
                        f"SELECT * FROM dqlite_query('{self.addresses['n1']}/{STORE}', 'SELECT 1')"):
                self.assertRaisesRegex(Failure, "use the cluster key|not authorized|prohibited", client.query, sql)
            self.assertIn("use the cluster key", self.ctl(key, "", "files").stderr)

        self.assertEqual(0, self.ctl(self.reader, "", "backup", "app-copy").returncode)
        self.assertIn("secret", self.ctl("n1.key", f"/{STORE}", "sql", "SELECT * FROM chunk").stdout)
        self.assertEqual(0, self.ctl("n1.key", f"/{STORE}", "backup", "store-copy").returncode)
        self.assertEqual(0, self.ctl("n1.key", "/app.db", "sql", f"SELECT dqlite_drop('{STORE}')").returncode)

    def test_a_client_key_cannot_take_the_name_of_a_future_store(self):
        self.check_refused(self.client(self.writer).open, f"{STORE}@jobs")
        attach(self.node, "n1")
        self.node.sql("PRAGMA store.auto_vacuum = INCREMENTAL")
        self.check_refused(self.client(self.writer).open, STORE)

    def test_clients_use_an_applications_database_of_that_name_until_it_becomes_a_store(self):
        attach(self.node, "n1")
        self.node.sql("CREATE TABLE store.own(x)")
        client = self.client(self.writer).open(STORE)
        for sql in ("BEGIN", "INSERT INTO own VALUES(1)", "COMMIT"):
            client.execute(sql)
        self.assertEqual([[1]], self.client(self.reader).open(STORE).query("SELECT x FROM own"))
        self.client(self.reader).ask(DUMP, text(STORE))

        self.node.sql(f"PRAGMA store.{MARK}")
        self.check_refused(client.query, "SELECT x FROM own")
