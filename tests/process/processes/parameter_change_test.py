"""A deployment starts a process with other parameters, and stops the old process afterwards."""

import socket

from processes import free_port, wait_until
from sharing import TIMEOUT_S, URI, SharingTest

WEIGHT = "SELECT weight FROM dqlite_cluster"
CONNECTION_TIMEOUT = "SELECT value FROM dqlite_status WHERE name = 'timeout_ms'"


class ParameterChange(SharingTest):
    def first_host(self, parameters=""):
        host = self.enter(f"{URI}&listen=127.0.0.1:{free_port()}{parameters}")
        host.sql("CREATE TABLE t(x)")
        return host

    def replace(self, old, *guests):
        """Returns the new host."""
        old.end()
        host = self.host_among(*guests)
        host.insist("INSERT INTO t VALUES(1)")
        return host

    def warnings(self, process):
        return process.status("warning") or ""

    def test_a_takeover_applies_the_values_that_were_warnings_and_the_node_stores_them(self):
        store = self.directory / "store"
        store.mkdir()
        old = self.first_host("&weight=1&grace=1min")
        new = self.enter(f"{URI}&archive={store}&weight=2&grace=60000&voters=5&clients=7&failure_domain=east&url=http://ann:secret@db1")
        for change in f"archive={store}", "weight=2", "voters=5", "clients=7", "failure_domain=east", "url=http://db1":
            self.assertIn(f"{change} has no effect", self.warnings(old))
        self.assertNotIn("grace", self.warnings(old))

        self.replace(old, new)
        self.assertNotIn("configuration error", self.warnings(new))
        self.assertEqual([(2, "east")], new.query("SELECT weight, failure_domain FROM dqlite_cluster"))
        new.sql("SELECT dqlite_archive_now()")
        self.assertTrue(any(path.is_file() for path in store.rglob("*")))
        new.end()

        later = self.enter().enter(f"{URI}&archive={store}&weight=2&voters=5&failure_domain=east&url=http://ann:secret@db1")
        self.assertNotIn("configuration error", self.warnings(later))

    def test_a_process_that_agreed_does_not_undo_a_deployment(self):
        old = self.first_host("&weight=1")
        worker = self.enter(URI + "&weight=1")
        new = self.enter(URI + "&weight=2")
        worker.stop()
        self.replace(old, new)
        worker.resume()

        self.replace(new, worker)
        self.assertEqual([2], worker.sql(WEIGHT))
        self.assertEqual("", self.warnings(worker))

    def test_a_takeover_leaves_the_dangerous_changes_as_warnings(self):
        (self.directory / "store").mkdir()
        old = self.first_host("&archive=store")
        changes = "archive=off", "voters=1", "on_delete=drop", "plaintext=1", "role=standby", "advertise=localhost"
        shell = self.enter("&".join((URI, "weight=2", "restore=latest", *changes)))

        self.replace(old, shell)
        for change in changes:
            self.assertRegex(self.warnings(shell), f"{change} has no effect[^;]*; stop all programs")
        self.assertEqual([(2, 0)], shell.query("SELECT weight, is_replica FROM dqlite_cluster"))
        shell.sql("SELECT dqlite_archive_now()")

    def test_a_later_open_only_warns(self):
        host = self.first_host()
        guest = self.enter()
        host.enter(URI + "&weight=2")
        guest.enter(URI + "&weight=3")
        self.assertIn("weight=2 has no effect, because the node is already running with weight=0", self.warnings(host))
        self.assertIn("weight=3 has no effect", self.warnings(host))

        self.replace(host, guest)
        self.assertEqual([0], guest.sql(WEIGHT))
        self.assertIn("weight=3 has no effect", self.warnings(guest))

    def test_a_warning_ends_with_the_last_guest_that_has_caused_it(self):
        host = self.first_host()
        first = self.enter(URI + "&weight=2&vaters=5")
        second = self.enter(URI + "&weight=2")
        self.assertIn("did you mean 'voters'?", self.warnings(host))

        first.end()
        wait_until(lambda: "voters" not in self.warnings(host), "the end of the first guest's warning", TIMEOUT_S)
        self.assertIn("weight=2 has no effect", self.warnings(host))
        second.kill()
        wait_until(lambda: "weight" not in self.warnings(host), "the end of the common warning", TIMEOUT_S)

        self.enter(URI + "&weight=2")
        self.assertIn("weight=2 has no effect", self.warnings(host))

    def test_a_guest_repeats_its_warnings_to_each_new_host(self):
        old = self.first_host()
        self.enter(URI + "&may_host=0&weight=2&vaters=5")
        other = self.enter()

        self.replace(old, other)
        wait_until(lambda: "weight=2 has no effect" in self.warnings(other), "the repeated warning", TIMEOUT_S)
        self.assertIn("did you mean 'voters'?", self.warnings(other))

    def test_a_takeover_that_fails_with_new_values_starts_with_the_stored_ones(self):
        (self.directory / "broken.conf").write_text("no settings\n")
        host = self.first_host()
        with socket.create_server(("127.0.0.1", 0)) as taken:
            for change in f"http=127.0.0.1:{taken.getsockname()[1]}", f"archive={self.directory}/broken.conf":
                host = self.replace(host, self.enter(f"{URI}&{change}&weight=2"))
                self.assertIn(f"cannot apply {change}, weight=2: ", self.warnings(host))
                self.assertEqual([0], host.sql(WEIGHT))

    def test_the_timeout_of_a_connection_reaches_no_other_connection(self):
        plain = "file:n1/app.db?vfs=dqlite"
        host = self.found()
        for process in host, self.idle():
            self.assertEqual([5000], process.enter(plain).sql(CONNECTION_TIMEOUT))
