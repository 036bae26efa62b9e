"""While one database is unavailable, the others are archived and reach new members."""

from archiving import DAY, ArchiveTest


class MissingDatabaseTest(ArchiveTest):
    def lose_tenant(self, archive):
        """Returns the only member after a start without the file of tenant.db, and the last state of that database."""
        self.stock("n1/app.db", "CREATE TABLE t(x)")  # so that a new member needs a snapshot
        self.stock("n1/tenant.db", "CREATE TABLE t(x)")
        node = self.alone(archive, f"&listen={self.addresses['n1']}")
        node.attach("tenant.db", "tenant")
        state = self.write(node, table="tenant.t")
        self.end("n1")
        (self.directory / "n1/tenant.db").rename(self.directory / "tenant.db")
        return self.open("n1"), state

    def put_back(self, node):
        (self.directory / "tenant.db").rename(self.directory / "n1/tenant.db")
        node.attach("tenant.db", "tenant")

    def test_a_new_member_gets_the_others_and_later_the_missing_one(self):
        first, _ = self.lose_tenant(None)
        second = self.open("n2", None, f"&listen={self.addresses['n2']}&join={self.addresses['n1']}")
        second.insist("INSERT INTO t VALUES(1)")
        for node in (first, second):
            self.wait(lambda: "no reachable member has a copy" in (node.status("warning") or ""), "the warning")
            self.assertIn("tenant.db", node.status("warning"))
            self.wait(lambda: node.query("SELECT is_ready FROM dqlite_health WHERE is_self") == [(1,)], "a ready node")
        self.put_back(first)
        self.wait(lambda: "tenant.db" not in (second.status("warning") or ""), "the copy")
        second.attach("tenant.db", "tenant")
        self.assertEqual([(1,)], second.query("SELECT count(*) FROM tenant.t"))

    def test_a_base_names_it_and_is_written_again_when_it_is_back(self):
        node, tenant = self.lose_tenant(None)
        state = self.write(node)
        node.archive_now()
        self.check_restore(state, "latest")
        self.assertIn("tenant.db is missing from the archive", self.refusal("latest", "tenant.db"))
        self.put_back(node)
        self.wait(lambda: self.try_restore("latest", "tenant.db")[0] == tenant.content, "a complete base")

    def test_a_start_from_such_an_archive_does_not_show_it_as_empty(self):
        node, _ = self.lose_tenant(None)
        self.write(node)
        node.archive_now()
        self.end("n1")
        restored = self.open("n2", parameters="&restore=latest")
        self.assertEqual([(1,)], restored.query("SELECT count(*) FROM t"))
        self.assertIn("tenant.db is unavailable", restored.status("warning"))
        restored.insist("SELECT dqlite_drop('tenant.db')")
        self.wait(lambda: "is unavailable" not in (restored.status("warning") or ""), "the end of the warning")

    def test_the_last_base_that_has_it_does_not_expire(self):
        self.configure(keep="1d")
        node, tenant = self.lose_tenant(True)
        for _ in range(4):
            self.write(node)
            node.archive_now()
            self.advance(2 * DAY)
            self.settle()
        self.wait(lambda: "tenant.db is missing from the newest base" in node.warning(), "the report of the drill")
        self.check_restore(tenant, "latest")
