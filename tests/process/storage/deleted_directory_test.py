"""A node whose directory is deleted, moved or made again while its process runs."""

import os
import pathlib
import shutil
import tempfile

import child
from child import connect
from processes import free_port, on_disk, remove_while_running, wait_until
from sharing import URI, SharingTest

TABLES = "SELECT name FROM sqlite_schema"


def threads_of(program):
    try:
        names = [path.read_text() for path in pathlib.Path(f"/proc/{program.pid}/task").glob("*/comm")]
    except OSError:
        return ["one that has just ended"]
    return [name for name in names if name.startswith("dqlite-")]


@on_disk("tmpfs reuses no inode numbers")
class DeletedDirectoryTest(SharingTest):
    def make_again(self):
        remove_while_running(self.directory / "n1")
        (self.directory / "n1").mkdir()

    def test_an_open_starts_a_new_node_on_the_same_port(self):
        uri = f"{URI}&listen=127.0.0.1:{free_port()}"
        host = self.found(uri)
        host.run(child.close)
        self.make_again()
        host.enter(uri)
        self.assertEqual([], host.sql(TABLES))
        host.sql("CREATE TABLE second(x)")
        host.end()
        self.assertEqual(["second"], self.stock("n1/app.db", TABLES))

    def test_open_connections_and_guests_stay_with_the_old_node_and_cannot_write(self):
        host, guest = self.found(), self.enter()
        for program in (host, guest):
            program.run(lambda: setattr(child.kept, "old", child.db))
        self.make_again()
        for program in (host, guest):
            program.enter(URI)
            self.assertEqual([], program.sql(TABLES))
            program.fails(lambda: child.kept.old.execute("INSERT INTO t VALUES(1)"))
        guest.sql("CREATE TABLE second(x)")
        for program in (guest, host):
            program.run(lambda: child.kept.old.close())
            self.assertEqual(["second"], program.sql(TABLES))
            program.end()

    def test_hosts_and_guests_end_without_another_open(self):
        host, guest = self.found(), self.enter()
        for program in (host, guest):
            program.run(child.close)
        remove_while_running(self.directory / "n1")
        wait_until(lambda: not threads_of(host) and not threads_of(guest), "the threads to end")
        host.end()
        guest.end()

    def test_a_directory_for_each_test_accumulates_nothing(self):
        def program():
            def case():
                directory = tempfile.mkdtemp(dir=".")
                node = connect(f"file:{directory}/app.db?vfs=dqlite")
                node.execute("CREATE TABLE t(x)")
                node.close()
                while os.path.exists(directory):
                    shutil.rmtree(directory, ignore_errors=True)

            def counts():
                return len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))
            for _ in range(10):
                case()
            before = counts()
            for _ in range(10):
                case()
            print(*(now - then for now, then in zip(counts(), before)))

        said = self.program(program)
        descriptors, threads = map(int, said.split())
        self.assertLess(descriptors, 10)
        self.assertLess(threads, 10)

    def test_a_directory_that_is_moved_keeps_its_node(self):
        host = self.found()
        host.insert(1)
        host.run(child.close)
        os.rename(self.directory / "n1", self.directory / "moved")
        (self.directory / "n2").mkdir()
        host.run(lambda: connect("file:n2/app.db?vfs=dqlite").close())  # a start ends the nodes that are gone
        wait_until(lambda: threads_of(host).count("dqlite-ckpt\n") == 2, "the threads of both nodes")  # a thread names itself
        os.rename(self.directory / "moved", self.directory / "n1")
        host.enter(URI)
        self.assertEqual([1], host.rows())

    def test_a_node_that_serves_keeps_reporting_the_fault(self):
        host = self.enter(":memory:")
        host.sql("SELECT dqlite_start('n1', 'found')")
        self.make_again()
        self.assertIn("was deleted or moved", host.fails(child.enter, URI)[1])
        health = f"SELECT problem FROM dqlite_health('{self.directory}/n1')"
        host.enter(":memory:")
        wait_until(lambda: "was deleted" in str(host.sql(health)), "the fault")
