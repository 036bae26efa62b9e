"""A forked child is a guest of its parent's host, also with the connections that it has inherited."""

from processes import ScratchTest, free_port

# `node` is open, and has the table t.
PARENT = """
import signal, traceback
URI = sys.argv[1]
def value(sql, connection=None): return (connection or node).execute(sql).fetchall()[0][0]
def status(name): return value(f"SELECT value FROM dqlite_status WHERE name = '{name}'")
def add(x, connection=None): (connection or node).execute("INSERT INTO t VALUES(?)", (x,))
def rows(): return value("SELECT group_concat(x) FROM t")
def fork(function):
    child = os.fork()
    if child != 0: return child
    signal.alarm(200)
    try: function()
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)
def join(child): assert os.waitpid(child, 0)[1] == 0
def outlive(parent):
    while os.getppid() == parent: time.sleep(0.01)
node = connect(URI, timeout=60)
node.execute("CREATE TABLE IF NOT EXISTS t(x)")
"""
IS_THE_PARENTS = "10 this transaction was started before fork() and belongs to the parent process; run ROLLBACK and begin a new transaction"


class ChildOfHostTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.uri = f"file:n1/app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:{free_port()}"

    def parent(self, text, code=0):
        """Returns the lines that a program and its children print."""
        return self.program(PARENT + text, self.uri, timeout=250, code=code).splitlines()

    def test_G18_a_child_that_closes_a_cursor_of_dqlite_query_leaves_it_to_the_parent(self):
        self.assertEqual(["2000"], self.parent("""
many = "WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 2000) SELECT zeroblob(10000) FROM n"
cursor = connect(":memory:").execute("SELECT * FROM dqlite_query(?, ?)", (value("SELECT dqlite_leader()") + "/app.db", many))
join(fork(cursor.close))
print(len(cursor.fetchall()))
"""))

    def test_a_child_and_its_child_use_inherited_connections_and_their_own(self):
        self.assertEqual(["guest", "1,2,3,4,5,6"], self.parent("""
add(1)
def child():
    os.chdir("n1")
    add(2)
    os.chdir("..")
    add(3, connect(URI, timeout=60))
    join(fork(lambda: add(4)))
    add(5)
    print(status("process"))
join(fork(child))
add(6)
print(rows())
"""))

    def test_any_call_may_be_the_first_in_the_child(self):
        self.assertEqual(["1", "guest", "1", "0", "1,2"], self.parent("""
unused = connect(URI, timeout=60)
plain = connect(":memory:")
plain.execute("ATTACH ? AS replicated", (URI,))
join(fork(lambda: add(1, unused)))
join(fork(lambda: print(rows())))
join(fork(lambda: print(status("process"))))
join(fork(lambda: print(value("SELECT dqlite_leader() IS NOT NULL", plain))))
join(fork(lambda: print(value("PRAGMA wal_checkpoint"))))
join(fork(lambda: node.executescript("ATTACH 'plain.db' AS plain; CREATE TABLE plain.p(x)")))
node.execute("BEGIN")
join(fork(lambda: (add(2), node.execute("COMMIT"))))
print(rows())
"""))
        self.assertFalse((self.directory / "dqlite-node").exists())

    def test_an_open_transaction_stays_the_parents_and_the_child_continues_after_rollback(self):
        for begin, refused in (("BEGIN; SELECT * FROM t", "INSERT INTO t VALUES(0)"),
                               ("BEGIN IMMEDIATE", "COMMIT"),
                               ("BEGIN; INSERT INTO u VALUES(1)", "COMMIT"),
                               ("PRAGMA wal_checkpoint; BEGIN; INSERT INTO u VALUES(1)", "COMMIT"),
                               ("PRAGMA cache_size = 5; BEGIN; INSERT INTO u VALUES(zeroblob(200000))", "SELECT hex(x) FROM u")):
            with self.subTest(begin):
                self.assertEqual([IS_THE_PARENTS, "0", f"child {begin.count('INSERT')} ok"], self.parent(f"""
node.executescript("CREATE TABLE IF NOT EXISTS u(x); DELETE FROM u; DELETE FROM t; {begin}")
has_read, tell = os.pipe()
def child():
    print(refusal(node, "{refused}")[0] & 0xff, value("SELECT dqlite_last_error()"))
    print(value("SELECT count(*) FROM u"))
    os.close(tell)
    add("child")
pid = fork(child)
os.close(tell)
os.read(has_read, 1)
node.execute("COMMIT")
join(pid)
print(rows(), value("SELECT count(*) FROM u"), value("PRAGMA integrity_check"))
"""))

    def test_an_open_cursor_has_to_be_closed_in_the_child(self):
        said = self.parent("""
for x in range(3): add(x)
cursor = node.execute("SELECT x FROM t")
def child():
    refusal(node, "INSERT INTO t VALUES(9)")
    print(value("SELECT dqlite_last_error()"))
    cursor.close()
    add(3)
join(fork(child))
print(len(cursor.fetchall()), rows())
""")
        self.assertIn("close its cursor", said[0])
        self.assertEqual(["3 0,1,2,3"], said[1:])

    def test_a_daemon_keeps_using_the_connection_of_its_parent(self):
        for leave in ("sys.exit(0)", "os._exit(0)"):
            with self.subTest(leave):
                self.assertEqual(["1,2,3"], self.parent(f"""
node.execute("DELETE FROM t")
add(1)
parent = os.getpid()
def daemon():
    outlive(parent)
    os.chdir("/")
    add(2)
    join(fork(lambda: add(3)))
    print(rows())
fork(daemon)
{leave}
"""))

    def test_a_child_takes_over_from_a_killed_host_and_forks_again(self):
        self.assertEqual(["1,2,3"], self.parent("""
parent = os.getpid()
def child():
    add(1)
    for pid in [parent, *{int(status("host_process"))} - {parent}]: os.kill(pid, signal.SIGKILL)
    while open("n1/dqlite-node/lock").read().split()[:1] != [str(os.getpid())]: time.sleep(0.01)
    add(2)
    join(fork(lambda: add(3)))
    print(rows())
join(fork(child))
""", code=-9))

    def test_G17_a_child_keeps_nothing_of_a_killed_parent_alive(self):
        self.assertEqual(["[]", "child"], self.parent("""
import glob
node.executescript("BEGIN; INSERT INTO t VALUES('parent')")
parent = os.getpid()
def child():
    held = [os.path.realpath(name) for name in glob.glob("/proc/self/fd/*")] + open("/proc/self/maps").readlines()
    print([name for name in held if "socket:" in name or "memfd:dqlite" in name or name.endswith(("/app.db", "/lock"))])
    outlive(parent)
    own = connect(URI, timeout=60)
    add("child", own)
    print(value("SELECT group_concat(x) FROM t", own))
fork(child)
os.kill(parent, signal.SIGKILL)
""", code=-9))

    def test_G18_a_child_that_closes_a_connection_leaves_the_parent_its_snapshot(self):
        self.assertEqual(["20"], self.parent("""
other = connect(URI, timeout=60)
other.executescript("BEGIN;" + "INSERT INTO t VALUES(zeroblob(3000));" * 20 + "COMMIT")
node.executescript("BEGIN; SELECT * FROM sqlite_schema")
def child():
    node.close()
    for _ in range(3): other.executescript("UPDATE t SET x = randomblob(3000); PRAGMA wal_checkpoint")
join(fork(child))
print(value("SELECT count(*) FROM t WHERE x = zeroblob(3000)"))
"""))

    def test_G19_children_work_whatever_other_threads_did_at_the_fork(self):
        self.assertEqual(["40 ok"], self.parent("""
is_over = threading.Event()
def work(sql):
    while not is_over.is_set():
        own = sqlite3.connect(URI, uri=True, isolation_level=None, timeout=60)
        try: own.execute(sql).fetchall()
        except sqlite3.Error: pass
        own.close()
threads = [threading.Thread(target=work, args=(sql,), daemon=True) for sql in (
    "INSERT INTO t VALUES('thread')", "SELECT count(*) FROM t", "SELECT * FROM dqlite_status", "SELECT dqlite_remove('nobody')")]
for thread in threads: thread.start()
def child():
    refusal(node, "SELECT dqlite_remove('nobody')")
    add("child")
    assert value("SELECT count(*) FROM t", sqlite3.connect(URI, uri=True)) > 0
for _ in range(10):
    for pid in [fork(child) for _ in range(4)]: join(pid)
is_over.set()
for thread in threads: thread.join()
print(value("SELECT count(*) FROM t WHERE x = 'child'"), value("PRAGMA integrity_check"))
"""))

    def test_G20_temporary_tables_in_memory_are_copied_for_the_child(self):
        self.assertEqual(["1,2,1"], self.parent("""
node.executescript("PRAGMA temp_store = MEMORY; CREATE TEMP TABLE own AS SELECT 1")
join(fork(lambda: node.executescript("INSERT INTO own VALUES(2); INSERT INTO t SELECT * FROM own")))
node.execute("INSERT INTO t SELECT * FROM own")
print(rows())
"""))

    def test_the_workers_of_multiprocessing_write_to_two_databases(self):
        self.assertEqual(["780 780"], self.parent("""
import multiprocessing
node.executescript("ATTACH 'file:n1/second.db?vfs=dqlite&timeout=60s' AS second; CREATE TABLE second.u(x)")
def work(x): node.executescript(f"BEGIN IMMEDIATE; INSERT INTO t VALUES({x}); INSERT INTO u VALUES({x}); COMMIT")
with multiprocessing.get_context("fork").Pool(4, maxtasksperchild=3) as pool: pool.map(work, range(40), 1)
print(value("SELECT sum(x) FROM t"), value("SELECT sum(x) FROM u"))
"""))


class ChildOfGuestTest(ChildOfHostTest):
    def setUp(self):
        super().setUp()
        host = self.start(PARENT + "print('up'); sys.stdin.read()", self.uri)
        self.assertEqual("up\n", host.stdout.readline())
