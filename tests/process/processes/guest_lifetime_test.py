"""What guests keep of databases that they have closed, and what guests and followers see of a drop."""

import ctypes
import os
import pathlib
import random
import resource
import sqlite3
import threading

import child
from child import connect
from processes import IS_LONG, free_port, wait_until
from sharing import SharingTest, open_paths

DROPPED = 14 | 40 << 8
DATABASES = 10000 if IS_LONG else 100
DROPS = 300 if IS_LONG else 15

# Each child process has its own copy.
connections = {}
commits, faults, works = 0, [], True


def shared_mappings(program):
    return pathlib.Path(f"/proc/{program.pid}/maps").read_text().count("/memfd:dqlite")


def descriptors_of(program, *parts):
    """Counts the descriptors whose path contains one of `parts`."""
    return sum(any(part in path for part in parts) for path in open_paths(program.pid))


def uri_of(name, node="n1"):
    return f"file:{node}/{name}?vfs=dqlite&timeout=60000"


def use(name, *statements):
    own = connect(uri_of(name), timeout=60)
    rows = [own.execute(each).fetchall() for each in statements][-1]
    own.close()
    return rows


def allocated_bytes():
    """Returns `uordblks`, the eighth field of glibc's mallinfo2."""
    class Info(ctypes.Structure):
        _fields_ = [("values", ctypes.c_size_t * 10)]

    mallinfo = ctypes.CDLL(None).mallinfo2
    mallinfo.restype = Info
    return mallinfo().values[7]


def open_and_close(numbers):
    for number in numbers:
        connect(uri_of(f"{number}.db"), timeout=60).close()


def error_of(connection, statement):
    try:
        return connection.execute(statement).fetchall()
    except sqlite3.Error as error:
        return error.sqlite_errorcode


def in_child(connection, statement):
    reader, writer = os.pipe()
    if os.fork() == 0:
        os.write(writer, repr(error_of(connection, statement)).encode())
        os._exit(0)
    os.wait()
    return os.read(reader, 1000).decode()


def work(node, seed):
    """The first writer of a database chooses its tag, and all others copy it."""
    global commits
    choices = random.Random(seed)
    while works:
        own, tags, is_dropped = connect(uri_of("x.db", node), timeout=60), set(), False
        for _ in range(choices.randrange(1, 30)):
            try:
                writes = not tags or choices.random() < 0.5
                own.execute("BEGIN IMMEDIATE" if writes else "BEGIN")
                if writes:
                    own.execute("CREATE TABLE IF NOT EXISTS t(tag)")
                    own.execute("INSERT INTO t VALUES(coalesce((SELECT tag FROM t), random()))")
                seen = {tag for tag, in own.execute("SELECT tag FROM t")}
                own.execute("COMMIT")
                tags |= seen
                commits += writes
                if len(tags) != 1 or is_dropped:
                    faults.append((tags, is_dropped))
            except sqlite3.Error as error:
                is_dropped |= error.sqlite_errorcode == 14 | 40 << 8
                if error.sqlite_errorcode not in (14 | 40 << 8, 10 | 42 << 8):
                    faults.append((error.sqlite_errorcode, error_of(own, "SELECT dqlite_last_error()")))
                if own.in_transaction:
                    own.execute("ROLLBACK")
        own.close()


def guarded_work(*arguments):
    try:
        work(*arguments)
    except sqlite3.Error as error:
        faults.append((repr(error), error_of(connect(":memory:"), "SELECT dqlite_last_error()")))


def begin_work(node, seed):
    child.kept.worker = threading.Thread(target=guarded_work, args=(node, seed))
    child.kept.worker.start()


def end_work():
    global works
    works = False
    child.kept.worker.join()
    return faults


class GuestLifetime(SharingTest):
    LONGEST_S = 1800 if IS_LONG else 300  # the syncs of 10,000 databases

    def test_a_guest_uses_more_databases_than_it_has_descriptors(self):
        host, guest = self.found(), self.enter()
        guest.run(resource.setrlimit, resource.RLIMIT_NOFILE, (64, 64))
        host.run(resource.setrlimit, resource.RLIMIT_NOFILE, (256, 256))
        for number in range(DATABASES):
            self.assertEqual([(number,)], guest.run(use, f"{number}.db", f"CREATE TABLE t AS SELECT {number}", "SELECT * FROM t"))
        # The host spends an eighth of its descriptors on recent databases, each of which takes three mappings.
        self.assertLess(max(shared_mappings(guest), shared_mappings(host)), 50 + 3 * 256 // 8)
        wait_until(lambda: max(shared_mappings(guest), shared_mappings(host)) < 50, "the recent databases to expire")
        guest.kill()
        wait_until(lambda: (shared_mappings(host), descriptors_of(host, "memfd")) == (1, 1), "the host to keep only its read lease")

    def test_a_guest_keeps_little_more_than_the_name_of_a_closed_database(self):
        host, guest = self.found(), self.enter()
        # Under this limit, the guest keeps only the last eight databases mapped.
        guest.run(resource.setrlimit, resource.RLIMIT_AS, (4 << 30, 4 << 30))
        guest.run(open_and_close, range(20))
        before = guest.run(allocated_bytes)
        guest.run(open_and_close, range(20, 320))
        wait_until(lambda: guest.run(allocated_bytes) - before < 300 * 300, "less than 300 bytes for each name")
        host.insert(1)

    def test_an_old_connection_is_refused_in_a_forked_child_and_after_a_take_over(self):
        host, guest = self.found(), self.enter()
        create = use, "x.db", "CREATE TABLE t AS SELECT 1", "SELECT * FROM t"
        host.run(*create)
        for name in ("first", "second"):
            guest.run(lambda: connections.update({name: connect(uri_of("x.db"))}))
            self.assertEqual([(1,)], guest.run(lambda: error_of(connections[name], "SELECT * FROM t")))
        host.sql("SELECT dqlite_drop('x.db')")
        self.assertEqual([(1,)], guest.run(*create))
        self.assertEqual(str(DROPPED), guest.run(lambda: in_child(connections["first"], "SELECT * FROM t")))
        self.assertEqual(DROPPED, guest.run(lambda: error_of(connections["first"], "SELECT * FROM t")))
        host.kill()
        self.host_among(guest)
        for name in ("first", "second"):
            self.assertEqual(DROPPED, guest.run(lambda: error_of(connections[name], "INSERT INTO t VALUES(2)")))
        self.assertEqual([(1,)], guest.run(use, "x.db", "SELECT * FROM t"))

    def test_a_take_over_does_not_bring_a_dropped_file_back(self):
        host, guest = self.found(), self.enter()
        guest.run(use, "x.db", "CREATE TABLE t(x)")
        guest.sql("SELECT dqlite_drop('x.db')")
        host.kill()
        self.host_among(guest).insert(1)
        self.assertFalse((self.directory / "n1" / "x.db").exists())

    def test_a_connection_sees_one_database_while_its_name_is_dropped_and_used_again(self):
        seed = int(os.environ.get("DQLITE_SEED", 1))
        choices = random.Random(seed)
        (self.directory / "n2").mkdir()
        first, second = (f"file:{node}/app.db?vfs=dqlite&timeout=60000" for node in ("n1", "n2"))
        address = f"127.0.0.1:{free_port()}"
        programs = [self.found(f"{first}&listen={address}"), self.enter(first),
                    self.enter(f"{second}&listen=127.0.0.1:{free_port()}&join={address}"), self.enter(second)]
        for program in programs:
            program.insert(1)

        def kept():
            return [(shared_mappings(each), descriptors_of(each, "memfd", "x.db", "(deleted)")) for each in programs]
        before = kept()
        for number, program in enumerate(programs):
            program.run(begin_work, f"n{1 + number // 2}", seed + number)
        for _ in range(DROPS):
            writer = choices.choice(programs)
            earlier = writer.run(lambda: commits)
            wait_until(lambda: writer.run(lambda: faults or commits > earlier + 1), "commits to the new database")
            self.assertEqual([], writer.run(lambda: faults))
            choices.choice(programs).sql("SELECT dqlite_drop('x.db')")
        self.assertEqual([[]] * 4, [program.run(end_work) for program in programs])
        for program in programs:  # also removes a database that was opened there and never written
            program.run(lambda: error_of(child.db, "SELECT dqlite_drop('x.db')"))
        wait_until(lambda: kept() == before, "descriptors and mappings to be freed")
