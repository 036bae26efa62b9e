"""A program that reads at its start and at its end survives a staggered start and a full stop of all machines."""

import signal
import subprocess
import sys

from application_database import READERS, read_once
from launching import RUN
from nodes import NODES
from processes import C_SOURCES, ScratchTest, compiled_once, wait_until
from sharing import acknowledged_count, begin_writing
from single import open_plainly

READ_UNCONFIRMED = 10 | 45 << 8
WAITS = "wait until this node has reached a majority"


def exit_at_sigterm():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))


class StartAndStopTest(ScratchTest):
    def stopped_cluster(self):
        self.cluster.form_application()
        self.cluster.node("n1").insist("INSERT OR IGNORE INTO t(rowid, x) VALUES(1, 'kept')")
        for node in self.cluster.nodes.values():
            node.kill()

    def begin_read(self, program, uri):
        """Returns when the read has said why it waits."""
        program.enter(uri).send("SELECT x FROM t")
        self.assertRegex(program.process.stdout.readline(), f"{WAITS}.*read=local")
        return program

    def test_the_first_read_waits_for_the_other_machines_or_a_signal(self):
        self.stopped_cluster()
        host = self.begin_read(self.idle(), self.cluster.uri("n1", timeout="300ms"))
        guest = self.begin_read(self.idle(before=exit_at_sigterm), "file:n1/app.db?vfs=dqlite")  # it would keep a timeout of its own
        self.assertTrue(self.idle().enter(self.cluster.uri("n1", timeout="300ms")).query("SELECT * FROM dqlite_status"))

        guest.process.terminate()
        self.assertEqual(7, guest.process.wait())

        self.cluster.start("n2")
        self.assertEqual(["kept"], self.cluster.node("n2").rows())
        self.assertEqual(["kept"], host.answer())

    def test_the_first_request_after_a_restart_succeeds_on_each_kind_of_connection_while_others_write(self):
        self.cluster.form_application()
        writing, (name, _) = self.cluster.roles()
        writer = self.cluster.node(writing)
        writer.run(begin_writing, self.cluster.uri(writing), 0.01)

        program = self.cluster.node(name)
        for reader in READERS:
            program.kill()
            missed = writer.run(acknowledged_count) + 20
            wait_until(lambda: writer.run(acknowledged_count) >= missed, "commits without the member")

            program = self.idle()
            [count] = program.run(read_once, self.cluster.uri(name), reader, "SELECT count(*) FROM t")
            self.assertGreaterEqual(count, missed, reader)

    def test_programs_under_the_launcher_start_one_by_one_and_read_while_all_stop(self):
        self.stopped_cluster()
        programs = []
        for name in NODES:
            programs.append(self.idle([RUN, "--database", f"{name}/app.db", "--timeout", "2s", "--"]))
            programs[-1].run(open_plainly, f"{name}/app.db")
            programs[-1].send("SELECT x FROM t")
            if name == NODES[0]:
                self.assertIn(WAITS, programs[0].process.stdout.readline())
        for program in programs:
            while WAITS in (line := program.process.stdout.readline()):
                pass
            self.assertEqual("(0, ['kept'])\n", line)

        for program in programs:
            program.send("SELECT x FROM t")
            program.process.stdin.close()
        for program in programs:
            self.assertIn(program.outcome()[0], (0, READ_UNCONFIRMED))
            self.assertEqual(0, program.process.wait())

    def test_reads_fail_after_dqlite_stop_and_the_exit_handler_whatever_their_timeout(self):
        def read_at_exit(name):
            command = [compiled_once(C_SOURCES / "read_at_exit.c", "-lsqlite3"), self.extension, self.cluster.uri(name, timeout="1h")]
            self.assertEqual(f"0\n{READ_UNCONFIRMED}\n", subprocess.check_output(command, cwd=self.directory, text=True))

        self.cluster.form_application()
        read_at_exit("n2")
        self.cluster.node("n2").kill()
        read_at_exit("n2")
        self.cluster.start("n2")

        host, guest = self.cluster.node("n3"), self.cluster.guest("n3")
        for program in (guest, host):
            program.enter(self.cluster.uri("n3", timeout="1h")).insist("SELECT x FROM t")
            program.sql("SELECT dqlite_stop()")
            code, message = program.fails("SELECT x FROM t")
            self.assertEqual(READ_UNCONFIRMED, code, message)
