"""Members join, leave and hand leadership over while others write: nothing that was acknowledged is lost."""

import sqlite3
import threading
import time

import child
from child import connect
from processes import TIMER_PAUSE_S, WritersTest, create_tables, on_disk, wait_until

NAMES = ("n1", "n2", "n3")


class Members(WritersTest):
    """Workers that write, and a control connection on a node of its own, through which the members are changed."""

    roles = "voters=4"  # set on every node, since the leader's value counts

    def setUp(self):
        super().setUp()
        (self.directory / "control").mkdir()
        self.control = self.idle()
        self.control.run(create_tables, f"file:control/app.db?vfs=dqlite&timeout=20000&{self.roles}&listen={self.address('control')}")

    def ask(self, sql):
        code, result = self.control.attempt(child.query, sql)
        if code != 0:
            return f"refused {code} {result}"
        return " ".join(map(str, ("answer", *result[0])))

    def begin(self, name, parameters=""):
        super().begin(name, f"&join={self.address('control')}&{self.roles}{parameters}")

    def wait_voters(self, count):
        wait_until(lambda: self.ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == f"answer {count}",
                   f"{count} voters")

    def wait_member(self, name, role):
        wait_until(lambda: self.ask(f"SELECT role FROM dqlite_cluster WHERE address = '{self.address(name)}'")
                   == f"answer {role}", f"{name} as a {role}")

    def begin_all(self):
        for name in NAMES:
            self.begin(name)
        self.wait_voters(4)

    def transfer(self, name):
        """A transfer is given up if its target has not taken over within an election time-out."""
        self.assertEqual([self.address(name)], self.control.insist("SELECT dqlite_transfer(?)", self.address(name)))


@on_disk("the syncs limit the rate of the writers")
class MembersTest(Members):
    def test_leadership_goes_round_while_all_write(self):
        self.begin_all()
        for name in ("n1", "n2", "n3", "n1"):
            self.transfer(name)
            self.wait_for_progress()
        self.check()

    def test_a_dead_member_is_removed_and_replaced_at_its_address(self):
        self.begin_all()
        self.transfer("n1")
        self.wait_for_progress()
        self.workers["n2"].kill()
        self.assertEqual("answer 3", self.ask(f"SELECT dqlite_remove('{self.address('n2')}')"))
        (self.directory / "n2").rename(self.directory / "lost")
        self.wait_for_progress()
        self.begin("n2")
        self.wait_voters(4)
        self.transfer("n2")
        self.wait_for_progress()
        self.check()

    def test_the_leader_is_removed_while_it_writes(self):
        self.begin_all()
        self.transfer("n1")
        self.wait_for_progress()
        self.assertEqual("answer 3", self.ask(f"SELECT dqlite_remove('{self.address('n1')}')"))
        self.transfer("n2")
        self.wait_for_progress()
        self.workers.pop("n1").kill()
        self.check()

    def test_writes_during_a_transfer_end_with_documented_codes(self):
        self.begin_all()
        self.workers.pop("n1").kill()
        codes = set()

        def program(uri):
            node = connect(uri)
            print("up")
            while True:
                try:
                    node.execute("INSERT INTO t VALUES('x', 'y')")
                    print(0)
                except sqlite3.Error as error:
                    print(error.sqlite_errorcode)
                    time.sleep(0.001)

        writer = self.start(program, f"file:n1/app.db?vfs=dqlite&{self.roles}&listen={self.address('n1')}")
        self.assertEqual("up\n", writer.stdout.readline())

        def read():
            for line in writer.stdout:
                codes.add(int(line))
        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        for name in ("n1", "n2", "n1", "n3"):
            self.transfer(name)
            codes.discard(0)
            wait_until(lambda: 0 in codes, f"a row from n1 while {name} leads")
        writer.kill()
        reader.join()
        # NO_QUORUM, LEADERSHIP_LOST, NOT_COMMITTED
        self.assertEqual(set(), codes - {0, 10245, 10506, 10762})


class RolesTest(Members):
    PAUSE_S = TIMER_PAUSE_S
    roles = "grace=1000"

    def test_a_standby_replaces_a_dead_voter_that_comes_back_as_a_standby(self):
        for name in NAMES[:2]:
            self.begin(name)
        self.wait_voters(3)
        self.begin("n3", "&failure_domain=far&weight=7")
        self.wait_member("n3", "standby")
        self.assertEqual("answer far 7", self.ask(
            f"SELECT failure_domain, weight FROM dqlite_cluster WHERE address = '{self.address('n3')}'"))
        self.transfer("n1")
        self.wait_for_progress()
        self.workers["n2"].kill()
        self.wait_member("n3", "voter")
        self.wait_member("n2", "standby")
        self.wait_for_progress()
        self.begin("n2", "&weight=7")  # with a lower weight than n3, it would get its vote back
        self.wait_for_progress()
        self.check()
        self.wait_member("n2", "standby")
        self.wait_voters(3)
