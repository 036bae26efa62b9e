"""With on_delete=drop, a database that is deleted together with its node's files stays in the cluster."""

from processes import ScratchTest, on_disk, wait_until

DATABASES = "SELECT name FROM dqlite_databases"


@on_disk("tmpfs reuses no inode numbers")
class PartlyDeletedDirectoryTest(ScratchTest):
    def test_a_database_that_is_deleted_after_the_identity_is_not_dropped(self):
        """This is what a slow `rm -rf` leaves for a while."""
        node = self.cluster.node("n1", "on_delete=drop")
        node.sql("CREATE TABLE t(x)")
        for name in ("tenant", "first"):
            node.sql(f"ATTACH 'file:n1/{name}.db?vfs=dqlite' AS other")
            node.sql("CREATE TABLE other.u(x)")
            node.sql("DETACH other")
        node.sql("SELECT dqlite_drop('first.db')")  # raises the feature level, which needs the identity
        node.sql("SELECT dqlite_checkpoint()")

        tenant = self.directory / "n1" / "tenant.db"
        (self.directory / "n1" / "dqlite-node" / "identity").unlink()
        tenant.unlink()

        wait_until(lambda: tenant.exists() or "tenant.db" not in node.sql(DATABASES), "the file to be restored or dropped")
        self.assertEqual(["app.db", "tenant.db"], node.sql(DATABASES))
        wait_until(lambda: "tenant.db" in (node.status("warning") or ""), "the warning")
        self.assertIn("directory was deleted or moved", node.status("warning"))
