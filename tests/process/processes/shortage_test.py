"""A process briefly runs out of file descriptors, threads or memory: its node waits, refuses or goes
on, and never stops."""

import json
import os
import socket

from processes import AS_NOBODY, ScratchTest, free_port, wait_until

# Runs every line of input as Python, and prints the value of `result`.
NODE = """
import json, resource
taken = []
def take_all():
    while True:
        try: taken.append(os.open("/dev/null", os.O_RDONLY))
        except OSError: return
def give_back():
    while taken: os.close(taken.pop())
def sql(text):
    try: return node.execute(text).fetchall()
    except sqlite3.Error as error: return f"{error} ({error.sqlite_errorcode})"
for line in sys.stdin:
    result = None
    exec(json.loads(line))
    print(json.dumps(result), flush=True)
"""


class ShortageTest(ScratchTest):
    def node(self, name, parameters="", prefix=("prlimit", "--nofile=128")):
        (self.directory / name).mkdir(exist_ok=True)
        os.chmod(self.directory / name, 0o777)
        process = self.start(NODE, prefix=prefix)
        process.uri = f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=20000{parameters}"
        return process

    def run_in(self, process, code):
        process.stdin.write(json.dumps(code) + "\n")
        process.stdin.flush()
        said = process.stdout.readline()
        try:
            return json.loads(said)
        except ValueError:
            process.stdin.close()
            self.fail(f"no result of {code}, but: {said}{process.stdout.read()}")

    def open(self, process):
        self.run_in(process, f"node = connect({process.uri!r})")

    def sql(self, process, text):
        return self.run_in(process, f"result = sql({text!r})")

    def status(self, process, name):
        return self.sql(process, f"SELECT value FROM dqlite_status WHERE name = '{name}'")[0][0]

    def test_a_node_keeps_running_when_its_process_has_no_descriptor_left(self):
        node = self.node("n1")
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))
        self.run_in(node, "take_all()")
        # The rows fill more than one log segment, and cause a checkpoint.
        said = self.run_in(node, "result = [sql('INSERT INTO t VALUES(randomblob(1000000))') for _ in range(20)]")
        self.assertLessEqual({str(each) for each in said}, {"[]", "database or disk is full (13)"})
        self.assertEqual(said.count([]), self.sql(node, "SELECT count(*) FROM t")[0][0])
        self.run_in(node, "give_back()")
        wait_until(lambda: self.sql(node, "INSERT INTO t VALUES('after')") == [], "the node to recover")
        self.assertEqual("leader", self.status(node, "state"))

    def test_a_listener_for_which_no_descriptor_is_left_does_not_hold_up_the_node(self):
        node = self.node("n1", f"&listen=127.0.0.1:{(port := free_port())}")
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))
        # Another thread takes each descriptor that the node frees, before the node itself can use it.
        self.run_in(node, """
is_taking = True
def take():
    while is_taking: take_all()
thief = threading.Thread(target=take)
thief.start()""")
        waiting = [socket.create_connection(("127.0.0.1", port)) for _ in range(20)]
        self.run_in(node, "is_taking = False; thief.join()")
        self.assertEqual([], self.sql(node, "INSERT INTO t VALUES(1)"))
        self.run_in(node, "give_back()")
        for each in waiting:
            each.close()

    def test_an_open_with_few_descriptors_left_says_so_and_works_later(self):
        node = self.node("n1", f"&listen=127.0.0.1:{free_port()}")
        self.run_in(node, "connect(':memory:')")  # loads the extension
        for left in (0, 3, 8):
            self.run_in(node, f"take_all(); [os.close(taken.pop()) for _ in range({left})]")
            said = self.run_in(node, f"""
try: sqlite3.connect({node.uri!r}, uri=True)
except sqlite3.Error as error: result = str(error)""")
            self.assertEqual("unable to open database file", said)
        self.run_in(node, "give_back()")
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))

    def attach(self, node, name):
        """Attaches another database of the node under this name."""
        return self.sql(node, f"ATTACH '{node.uri.replace('app.db', name + '.db')}' AS {name}")

    def test_members_without_descriptors_get_a_new_database_when_they_have_some(self):
        ports = [free_port() for _ in range(3)]
        nodes = [self.node(f"n{i + 1}", f"&listen=127.0.0.1:{port}" + (f"&join=127.0.0.1:{ports[0]}" if i else ""))
                 for i, port in enumerate(ports)]
        leader, *followers = nodes
        self.open(leader)
        self.assertEqual([], self.sql(leader, "CREATE TABLE t(x)"))
        for node in followers:
            self.open(node)
        wait_until(lambda: self.sql(leader, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [[3]], "voters")
        for node in followers:
            self.run_in(node, "take_all()")
        self.assertEqual([], self.attach(leader, "second"))
        self.assertEqual([], self.sql(leader, "CREATE TABLE second.t(x)"))
        self.assertEqual([], self.sql(leader, "INSERT INTO second.t VALUES(1)"))
        for node in followers:
            self.run_in(node, "give_back()")
            self.assertEqual([], self.attach(node, "second"))
            wait_until(lambda: self.sql(node, "SELECT count(*) FROM second.t") == [[1]], "what was written meanwhile")
            self.assertEqual("follower", self.status(node, "state"))
        # A leader without descriptors does not ask the others to create the database.
        self.run_in(leader, "take_all()")
        self.assertEqual([], self.attach(leader, "third"))
        self.assertEqual("database or disk is full (13)", self.sql(leader, "CREATE TABLE third.t(x)"))
        self.assertIn("too many open files", self.sql(leader, "SELECT dqlite_last_error()")[0][0])
        self.run_in(leader, "give_back()")
        self.assertEqual([], self.sql(leader, "CREATE TABLE third.t(x)"))

    def test_a_member_without_memory_for_a_moment_follows_again(self):
        port = free_port()
        leader = self.node("n1", f"&listen=127.0.0.1:{port}", prefix=())
        follower = self.node("n2", f"&listen=127.0.0.1:{free_port()}&join=127.0.0.1:{port}", prefix=())
        self.open(leader)
        self.assertEqual([], self.sql(leader, "CREATE TABLE t(x)"))
        self.open(follower)
        self.run_in(follower, """
size = int(open("/proc/self/statm").read().split()[0]) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (size + 100000, resource.RLIM_INFINITY))""")
        for _ in range(5):
            self.assertEqual([], self.sql(leader, "INSERT INTO t VALUES(randomblob(900000))"))
        self.run_in(follower, "resource.setrlimit(resource.RLIMIT_AS, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))")
        wait_until(lambda: self.sql(follower, "SELECT count(*) FROM t") == [[5]], "what was written meanwhile")
        self.assertEqual("follower", self.status(follower, "state"))

    def test_a_name_that_cannot_be_looked_up_for_want_of_a_thread(self):
        if os.geteuid() != 0:
            self.skipTest("the limit is one for all processes of a user: this needs another one")
        self.give_to_nobody()
        first, second = [self.node(name, f"&listen=localhost:{free_port()}", AS_NOBODY) for name in ("n1", "n2")]
        for node in (first, second):
            self.open(node)
        self.assertEqual([], self.sql(first, "CREATE TABLE t(x)"))
        address = first.uri.partition("listen=")[2]
        self.run_in(second, f"original, node = node, connect({second.uri.replace('timeout=20000', 'timeout=2000')!r})")
        self.run_in(second, "limit = resource.getrlimit(resource.RLIMIT_NPROC); resource.setrlimit(resource.RLIMIT_NPROC, (1, limit[1]))")
        self.assertIn("(", self.sql(second, "SELECT dqlite_join('localhost:1')"))
        self.run_in(second, "resource.setrlimit(resource.RLIMIT_NPROC, limit); node = original")
        self.assertEqual([[address]], self.sql(second, f"SELECT dqlite_join('{address}')"))
