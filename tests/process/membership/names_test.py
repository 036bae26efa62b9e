"""Nodes with host names: several addresses, the first of which are dead, and a name server that does not answer."""

import contextlib
import os
import socket
import subprocess

from processes import C_SOURCES, EXTENSION, ScratchTest, free_port, wait_until
from sqlite_shell import Shell


class NamesTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.library = self.directory / "names.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.library, C_SOURCES / "names.c", "-ldl"], check=True)

    def node(self, name, hosts, parameters):
        """Starts a shell with this node. It resolves names to the addresses in `hosts`."""
        file = self.directory / f"{name}.hosts"
        file.write_text(hosts)
        (self.directory / name).mkdir()
        shell = Shell(name, self.directory, environment={"LD_PRELOAD": str(self.library), "HOSTS": str(file)})
        self.addCleanup(shell.kill)
        self.assertEqual([], shell.run(f".load '{EXTENSION.with_suffix('')}'"))
        self.assertEqual([], shell.run(f".open 'file:{name}/app.db?vfs=dqlite&timeout=20000&{parameters}'"))
        return shell

    def silence(self, host, port):
        """Accepts connections at this address and never answers, like a machine that is gone."""
        listener = socket.socket()
        self.addCleanup(listener.close)
        listener.bind((host, port))
        listener.listen(0)
        for _ in range(3):
            waiting = socket.socket()
            waiting.setblocking(False)
            waiting.connect_ex((host, port))
            self.addCleanup(waiting.close)

    def test_a_name_with_an_address_of_each_kind_is_one_machine_whose_refusal_is_final(self):
        one, two = free_port(), free_port()
        first = self.node("n1", "", f"listen=127.0.0.1:{one}")
        self.assertEqual([], first.run("CREATE TABLE t(x);"))
        self.node("n2", "", f"listen=127.0.0.1:{two}&join=127.0.0.1:{one}").kill()
        third = self.node("n3", "one.test 127.0.0.1 ::1\n", f"listen=127.0.0.1:{two}")
        self.assertIn("dqlite_remove", " ".join(third.run(f"SELECT dqlite_join('one.test:{one}');")))
        self.assertEqual(["new"], third.run("SELECT value FROM dqlite_status WHERE name = 'state';"))

    def test_an_open_does_not_wait_for_a_name_server_beyond_its_time(self):
        node = self.node("n1", "", "")
        hosts = self.directory / "n1.hosts"
        hosts.unlink()
        os.mkfifo(hosts)  # a lookup waits for a writer, and none comes
        (self.directory / "n2").mkdir()
        self.assertEqual([], node.run(f".open 'file:n2/app.db?vfs=dqlite&timeout=200ms&listen=127.0.0.1:{free_port()}&join=one.test'"))

    def test_join_peers_and_clients_try_each_address(self):
        one, two = free_port(), free_port()
        self.silence("127.0.0.3", one)
        self.silence("127.0.0.3", two)
        # Nobody listens at 127.0.0.2. 192.0.2.1 is no address of this machine, so n1 listens at the next one.
        first = self.node("n1", "one.test 192.0.2.1 127.0.0.1\ntwo.test 127.0.0.3 127.0.0.2 127.0.0.1\n", f"listen=one.test:{one}&tls=off")
        self.assertEqual([], first.run("CREATE TABLE t(x);"))
        second = self.node("n2", "one.test 127.0.0.3 127.0.0.2 127.0.0.1\ntwo.test 127.0.0.1\n",
                           f"listen=two.test:{two}&join=one.test:{one}")
        self.assertEqual(["1", "1"], second.run("SELECT dqlite_exec('INSERT INTO t VALUES(1)'); SELECT x FROM t;"))
        self.assertEqual([f"two.test:{two}"], first.run(f"SELECT dqlite_role('two.test:{two}', 'voter') IS NULL; "
                                                        f"SELECT dqlite_transfer('two.test:{two}');")[1:])
        self.assertEqual(["1", "2"], first.run("SELECT dqlite_exec('INSERT INTO t VALUES(2)'); SELECT max(x) FROM t;"))
        wait_until(lambda: second.run("SELECT sum(x) FROM t;") == ["3"], "both rows")

    def hang_lookups(self, name):
        """Returns when a lookup of the node hangs: names.c reads from a pipe, to which nothing is written."""
        hosts = self.directory / f"{name}.hosts"
        os.mkfifo(self.directory / "pipe")
        os.rename(self.directory / "pipe", hosts)

        def writer():
            with contextlib.suppress(OSError):  # while nobody reads
                return os.open(hosts, os.O_WRONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, wait_until(writer, "a lookup", 100))

    def test_a_member_commits_and_exits_while_a_name_server_does_not_answer(self):
        one, hosts = f"127.0.0.1:{free_port()}", "two.test 127.0.0.1\n"
        first = self.node("n1", hosts, f"listen={one}")
        self.assertEqual([], first.run("CREATE TABLE t(x);"))
        second = self.node("n2", hosts, f"listen=two.test:{free_port()}&join={one}")
        wait_until(lambda: second.run("SELECT count(*) FROM t;") == ["0"], "the table", 100)
        second.kill()
        self.hang_lookups("n1")
        self.assertEqual(["7"], first.run("INSERT INTO t VALUES(7); SELECT x FROM t;"))
        self.assertEqual([], first.quit(timeout=30))
