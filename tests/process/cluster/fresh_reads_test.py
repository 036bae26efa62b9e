"""By default a read sees every COMMIT that has returned on any machine, or fails."""

import itertools
import os
import resource
import sqlite3
import threading
import time

import child
from application_database import CHANGE, READERS, create_application, open_reader, read_as, read_once
from networks import Switch, new_network
from nodes import NODES, TIMEOUT_S
from processes import ScratchTest, wait_until

NO_QUORUM, READ_UNCONFIRMED = 5 | 40 << 8, 10 | 45 << 8


def attach_other(uri):
    child.sql("ATTACH ? AS other", uri.replace("app.db", "other.db"))


def messages_of_reads(count):
    before = child.status("messages_sent")
    for _ in range(count):
        child.sql("SELECT count(*) FROM t")
    return child.status("messages_sent") - before


def in_forked_child(sql):
    """Returns the rows of a query on the inherited connection, or its error code."""
    reader, writer = os.pipe()
    if (pid := os.fork()) == 0:
        try:
            os.write(writer, repr(child.sql(sql)).encode())
        except sqlite3.Error as error:
            os.write(writer, repr(error.sqlite_errorcode).encode())
        os._exit(0)
    os.close(writer)
    os.waitpid(pid, 0)
    with open(reader) as answer:
        return answer.read()


def begin_reading(uri, reconnects=True):
    """Reads t in a thread, and may open a connection for each tenth read. The symbolic link `acknowledged` holds the newest value whose
    COMMIT has returned."""
    def read():
        connection = child.connect(uri, timeout=60)
        readers = itertools.cycle(READERS)
        for count in itertools.count():
            if child.kept.ends.wait(0.001):
                return

            oldest = int(os.readlink("acknowledged"))
            try:
                if reconnects and count % 10 == 0:
                    [found] = read_once(uri, next(readers), "SELECT max(x) FROM t")
                else:
                    [(found,)] = connection.execute("SELECT max(x) FROM t").fetchall()
                if found < oldest:
                    child.kept.faults.append(f"{found} after {oldest}")
            except sqlite3.Error as error:
                child.kept.faults.append(f"{error}: {child.last_error(connection)}")

    child.kept.faults, child.kept.ends = [], threading.Event()
    child.kept.reader = threading.Thread(target=read)
    child.kept.reader.start()


def open_readers(uri):
    child.kept.readers = {reader: open_reader(uri, reader, busy_s=0) for reader in READERS}


def read_on_open_connection(reader, query):
    return read_as(child.kept.readers[reader], reader, query)


def end_reading():
    child.kept.ends.set()
    child.kept.reader.join()
    return child.kept.faults


class HealthyClusterTest(ScratchTest):
    def test_each_kind_of_write_is_seen_at_once_by_hosts_and_guests_of_all_machines(self):
        self.cluster.form_application()
        programs = [program for name in NODES for program in (self.cluster.node(name), self.cluster.guest(name))]
        for program, name in zip(programs, sorted(NODES * 2)):
            program.run(attach_other, self.cluster.uri(name))

        def check(sql, expected):
            for reader in programs:
                reader.send(sql)
            self.assertEqual([expected] * len(programs), [reader.answer() for reader in programs], sql)

        for number, writer in enumerate(programs):
            writer.insist(f"CREATE TABLE IF NOT EXISTS other.t{number} AS SELECT {number} AS x")
            check(f"SELECT x FROM t{number}", [number])
            writer.insist(f"ALTER TABLE t ADD c{number} DEFAULT {number}", also="duplicate column")
            writer.insist(f"INSERT OR IGNORE INTO t(rowid) VALUES({number})")
            check(f"SELECT c{number} FROM t WHERE rowid = {number}", [number])
            writer.insist(f"PRAGMA user_version = {number + 1}")
            check("PRAGMA user_version", [number + 1])
            writer.insist("ANALYZE")
            writer.insist("DELETE FROM t")
            check("SELECT count(*) FROM t", [0])

        version = "SELECT version FROM app_audit"
        for writer, reader in zip(programs, READERS):
            writer.insist(CHANGE)
            expected = writer.sql(version)
            for program, name in zip(programs, sorted(NODES * 2)):
                self.assertEqual(expected, program.run(read_once, self.cluster.uri(name), reader, version), reader)

        for program in programs:
            wait_until(lambda: program.run(messages_of_reads, 1000) < 100, "reads without messages")

        programs[0].insist("INSERT INTO t(x) VALUES('forked')")
        for program in programs[2:4]:
            self.assertEqual("['forked']", program.run(in_forked_child, "SELECT DISTINCT x FROM t"))

        programs[3].insist("SELECT dqlite_drop('other.db')")
        for program in programs:
            self.assertIn("dropped", program.fails("SELECT x FROM t0")[1])

    def test_no_read_fails_or_is_stale_while_readers_pause_and_hosts_change(self):
        self.cluster.form_application()
        leader, (paused, changing) = self.cluster.roles()
        values = itertools.count()

        def write():
            for value in itertools.islice(values, 10):
                self.cluster.node(leader).insist("INSERT INTO t VALUES(?)", value)
                (self.directory / "next").symlink_to(str(value))
                (self.directory / "next").replace(self.directory / "acknowledged")

        write()
        host, guest = self.cluster.node(changing), self.cluster.guest(changing)
        for reader, name in ((self.cluster.node(paused), paused), (host, changing), (guest, changing)):
            reader.run(begin_reading, self.cluster.uri(name), reader is not host)  # the limit below would fail its opens

        # A host resigns if it cannot create the shared memory for a further guest.
        host.run(resource.setrlimit, resource.RLIMIT_FSIZE, (100000, resource.RLIM_INFINITY))
        late = self.idle()
        wait_until(lambda: late.attempt(child.enter, self.cluster.uri(changing))[0] == 0, "the open of a further guest")
        wait_until(lambda: host.status("process") == "guest", "the resignation")
        host.run(resource.setrlimit, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        write()

        self.cluster.node(paused).stop()
        write()
        self.cluster.node(paused).resume()
        write()

        # The guests of a killed host have its lease until the next host has raised the generation, which takes only milliseconds.
        programs = [host, guest, late, *(self.cluster.guest(changing) for _ in range(4))]
        for program in programs[2:]:
            program.run(begin_reading, self.cluster.uri(changing))
        while len(programs) > 2:
            write()
            host = wait_until(lambda: next((each for each in programs if each.status("process") == "host"), None), "a host")
            self.assertEqual([], host.run(end_reading))
            programs.remove(host)
            host.kill()
            write()

        readers = [self.cluster.node(paused), *programs]
        self.assertEqual([[]] * len(readers), [reader.run(end_reading) for reader in readers])


class NoMajorityTest(ScratchTest):
    def form_in_networks(self):
        hub = new_network(self)
        self.switch, self.networks = Switch(hub), {}
        for number, name in enumerate(NODES, 1):
            self.networks[name] = new_network(self, beside=hub)
            self.switch.plug_in(number, self.networks[name])
            self.cluster.addresses[name] = f"10.0.0.{number}:9001"

        for name in NODES:
            self.cluster.node(name, "tls=off", self.networks[name].enter).insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.cluster.wait_for_voters(len(NODES))
        self.cluster.node("n1").insist(create_application)

    def impatient(self, name, parameters="", prefix=()):
        """Returns a guest whose statements give up soon."""
        guest = self.idle(prefix)
        uri = self.cluster.uri(name, parameters, timeout="500ms")
        wait_until(lambda: guest.attempt(child.enter, uri, 0)[0] == 0, "the open")
        return guest

    def check_unconfirmed(self, program, sql="SELECT x FROM t"):
        code, message = program.fails(sql)
        self.assertEqual(READ_UNCONFIRMED, code, message)
        self.assertIn("read=local", message)

    def check_cut_off(self, name, other):
        host = self.cluster.node(name)
        guest, local = (self.impatient(name, f"tls=off&read={mode}", self.networks[name].enter) for mode in ("fresh", "local"))
        uri = self.cluster.uri(name, "tls=off", timeout="500ms")
        host.enter(uri, 0)
        host.insist("INSERT INTO t VALUES('session')")
        for program in (host, guest):
            self.assertIn("session", program.insist("SELECT x FROM t"))
            program.insist("ATTACH ':memory:' AS plain")
            program.insist("CREATE TABLE plain.copy(x)")
            program.insist(open_readers, uri)

        self.switch.set_port(NODES.index(name) + 1, "nomaster")
        self.cluster.node(other).insist("DELETE FROM t")
        self.cluster.node(other).insist("CREATE TABLE IF NOT EXISTS later(x)")
        for program in (host, guest):
            self.assertNotEqual(0, program.attempt("BEGIN IMMEDIATE")[0])
            self.check_unconfirmed(program)
            self.check_unconfirmed(program, "SELECT x FROM later")
            self.check_unconfirmed(program, "SELECT x FROM dqlite_status, t")
            self.assertEqual(READ_UNCONFIRMED, int(program.run(in_forked_child, "SELECT x FROM t")))
            for table in ("dqlite_status", "dqlite_cluster"):
                self.assertTrue(program.query(f"SELECT * FROM {table}"))

            wait_until(lambda: host.status("state") == "leaderless", "the loss of the leader")
            for reader, (_, statements) in READERS.items():
                refusal = NO_QUORUM if "BEGIN IMMEDIATE" in statements else READ_UNCONFIRMED
                self.assertEqual(refusal, program.fails(read_on_open_connection, reader, "SELECT x FROM t")[0], reader)
                self.assertEqual(refusal, program.fails(read_once, uri, reader, "SELECT x FROM t", 0)[0], reader)

            # These statements write elsewhere, so no COMMIT of the cluster would notice that they have read stale rows.
            for copy in ("VACUUM INTO 'copy.db'", "INSERT INTO plain.copy SELECT x FROM t"):
                self.assertEqual(NO_QUORUM, program.fails(copy)[0], copy)

            waiting = (self.cluster.uri(name, "tls=off", "1h"), 5, "SELECT * FROM dqlite_status", "SELECT x FROM t")
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, program.run(child.interrupted, *waiting))
        self.assertTrue(guest.query("SELECT * FROM dqlite_health"))
        self.assertIn("session", local.rows())
        for reader in READERS:
            self.assertIn("session", local.run(read_once, uri + "&read=local", reader, "SELECT x FROM t"))

        self.switch.set_port(NODES.index(name) + 1, "master switch")
        for program in (host, guest):
            self.assertEqual([], program.insist("SELECT x FROM t UNION SELECT x FROM later"))
            for reader in READERS:
                self.assertEqual([], program.insist(read_once, uri, reader, "SELECT x FROM t"))

    def test_a_leader_that_is_cut_off_shows_its_status_and_no_data(self):
        self.form_in_networks()
        leader, others = self.cluster.roles()
        self.check_cut_off(leader, others[0])

    def test_a_follower_that_is_cut_off_shows_its_status_and_no_data(self):
        self.form_in_networks()
        leader, others = self.cluster.roles()
        self.check_cut_off(others[0], leader)

    def test_a_removed_member_and_the_guest_of_a_suspended_host_show_no_data(self):
        self.cluster.form_application()
        leader, (name, _) = self.cluster.roles()
        host, guest = self.cluster.node(name), self.impatient(name)
        guest.insist("SELECT x FROM t")

        host.stop()
        self.cluster.node(leader).insist("INSERT INTO t VALUES(1)")
        self.check_unconfirmed(guest)
        host.resume()
        self.assertTrue(guest.insist("SELECT x FROM t"))

        self.cluster.node(leader).insist("SELECT dqlite_remove(?)", self.cluster.addresses[name])
        self.cluster.node(leader).insist("DELETE FROM t")
        self.check_unconfirmed(guest)
        self.assertTrue(guest.query("SELECT * FROM dqlite_status"))

    def test_standbys_read_locally_unless_they_ask_for_fresh_reads(self):
        voter = self.cluster.node("n1", "voters=1")
        voter.run(create_application)
        voter.sql("CREATE TABLE t AS SELECT 1 AS x")
        standbys = {"n2": "voters=1", "n3": "voters=1&role=standby"}
        fresh = []
        for name, parameters in standbys.items():
            standby = self.cluster.node(name, parameters)
            wait_until(lambda: standby.attempt("SELECT x FROM t") == (0, [1]), "the row", TIMEOUT_S)
            fresh.append(self.impatient(name, "read=fresh"))

        for value in range(2, 6):
            voter.sql("UPDATE t SET x = ?", value)
            self.assertEqual([[value]] * 2, [program.insist("SELECT x FROM t") for program in fresh])

        voter.kill()
        for name, program in zip(standbys, fresh):
            wait_until(lambda: program.attempt("SELECT x FROM t")[0] == READ_UNCONFIRMED, "the end of the lease")
            self.assertEqual([5], self.cluster.node(name).rows())

    def test_a_lease_ends_in_time_for_guests_with_other_clocks_or_a_moved_directory(self):
        def later_by(days):
            return ["unshare", "--user", "--map-current-user", "--time", f"--boottime={days * 86400}"]

        clock = self.idle(later_by(1))
        try:
            has_moved = clock.run(time.clock_gettime, time.CLOCK_BOOTTIME) > time.clock_gettime(time.CLOCK_BOOTTIME)
        except (AssertionError, BrokenPipeError):
            has_moved = False
        if not has_moved:
            self.skipTest("no time namespace can be made here")

        for name in NODES:
            self.cluster.node(name, prefix=later_by(1)).insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.cluster.wait_for_voters(len(NODES))
        self.cluster.node("n1").insist(create_application)
        guests = [self.impatient("n2", prefix=later_by(days)) for days in (0, 2)]
        for guest in guests:
            wait_until(lambda: guest.insist(messages_of_reads, 1000) < 100, "reads without messages")

        (self.directory / "n2").rename(self.directory / "moved")
        self.cluster.node("n1").insist("INSERT INTO t VALUES(1)")
        for guest in guests:
            code, rows = guest.attempt("SELECT DISTINCT x FROM t")
            self.assertTrue(code != 0 or rows == [1], rows)

        self.cluster.node("n2").stop()
        self.cluster.node("n1").insist("DELETE FROM t")
        for guest in guests:
            guest.send("SELECT x FROM t")
        self.assertEqual([READ_UNCONFIRMED] * 2, [guest.outcome()[0] for guest in guests])
