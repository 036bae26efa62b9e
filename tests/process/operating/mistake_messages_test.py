"""Mistakes in names and options are reported with their cause."""

from launching import RUN, LaunchingTest
from processes import wait_until
from web import fetch


class MistakeTest(LaunchingTest):
    def create(self, name, *options):
        return self.execute(RUN, "--database", "n1/", *options, "--", "sqlite3", f"n1/{name}", "CREATE TABLE t(x)").stderr

    def test_off_is_not_a_host_name(self):
        for word in ("off", "None", "true"):
            self.assertIn(f"invalid --listen '{word}': expected an address", self.create("app.db", "--listen", word))
        self.assertIn("invalid --join 'off': expected an address", self.create("app.db", "--join", "off"))

    def test_long_name_is_refused_with_the_limit(self):
        self.assertIn("at most 247 bytes", self.create("n" * 248))
        self.assertEqual([], list(self.directory.glob("n1/n*")))
        self.assertEqual("", self.create("n" * 247))

    def test_archive_table_shows_a_missing_directory(self):
        store = self.directory / "store"
        store.mkdir()
        node = self.cluster.node("n1", f"archive={store}")
        node.sql("CREATE TABLE t(x)")
        store.rename(self.directory / "unmounted")
        node.insert(1)
        wait_until(lambda: "No such file or directory" in fetch(self.cluster.addresses["n1"], "/")[1].partition("<h2>Archive")[2], "the problem")
        node.kill()
