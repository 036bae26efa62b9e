"""Helpers for tests in which several processes use one node."""

import ast
import os
import signal

from processes import ScratchTest, wait_until

URI = "file:n1/app.db?vfs=dqlite&timeout=60000"
LEADERSHIP_LOST, NOT_COMMITTED, SNAPSHOT_LOST = 10 | 41 << 8, 10 | 42 << 8, 10 | 44 << 8
TIMEOUT_S = 100

# Evaluates each line of its input, and prints the value, or the code and the message of an error.
EVALUATOR = """
import resource
node, acknowledged, errors, writes = None, [], [], True
def enter(uri, busy_s=60):
    global node
    node = None
    node = connect(uri, timeout=busy_s)
def sql(text):
    return [row[0] for row in node.execute(text)]
def write_on(uri):
    own = connect(uri, timeout=60)
    while writes:
        row = f"{os.getpid()}-{len(acknowledged) + len(errors)}"
        try:
            own.execute("INSERT INTO t VALUES(?)", (row,))
            acknowledged.append(row)
            if not own.execute("SELECT 1 FROM t WHERE x = ?", (row,)).fetchall(): errors.append((0, row + " is not seen"))
        except sqlite3.Error as error:
            errors.append((error.sqlite_errorcode, own.execute("SELECT dqlite_last_error()").fetchone()[0]))
        time.sleep(0.002)
def begin_writing(uri):
    global writer
    writer = threading.Thread(target=write_on, args=(uri,))
    writer.start()
def end_writing():
    global writes
    writes = False
    writer.join()
    return acknowledged, errors
for line in sys.stdin:
    try: print(repr((0, eval(line))))
    except sqlite3.Error as error:
        print(repr((error.sqlite_errorcode, f"{error}: {(node or connect(':memory:')).execute('SELECT dqlite_last_error()').fetchone()[0]}")))
"""


class Program:
    """A process that runs EVALUATOR."""

    def __init__(self, process):
        self.process, self.pid = process, process.pid

    def tell(self, expression):
        self.process.stdin.write(expression + "\n")
        self.process.stdin.flush()

    def outcome(self):
        line = self.process.stdout.readline()
        assert line.startswith("("), f"{line}{self.process.stdout.read()} (exit status {self.process.wait()})"
        return ast.literal_eval(line)

    def answer(self):
        code, value = self.outcome()
        assert code == 0, (code, value)
        return value

    def do(self, expression):
        self.tell(expression)
        return self.answer()

    def fails(self, expression):
        """Returns the extended error code and the message."""
        self.tell(expression)
        code, value = self.outcome()
        assert code != 0, f"{expression} gave {value}"
        return code, value

    def sql(self, text):
        return self.do(f"sql({text!r})")

    def insert(self, value):
        self.sql(f"INSERT INTO t VALUES({value})")

    def rows(self):
        return self.sql("SELECT x FROM t")

    def status(self, name):
        return self.sql(f"SELECT value FROM dqlite_status WHERE name = '{name}'")[0]

    def end(self):
        self.process.stdin.close()
        assert (self.process.stdout.read(), self.process.wait(TIMEOUT_S)) == ("", 0)

    def end_unarchived(self):
        """Like `end`, for a host whose store fails."""
        self.process.stdin.close()
        said = self.process.stdout.read()
        assert self.process.wait(TIMEOUT_S) == 0 and "the archive may lack" in said, said
        return said

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.pid, os.WSTOPPED)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class SharingTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.node_directory = self.directory / "n1" / "dqlite-node"

    def idle(self, prefix=(), before=""):
        return Program(self.start(before + EVALUATOR, prefix=prefix))

    def enter(self, uri=URI, **how):
        program = self.idle(**how)
        program.do(f"enter({uri!r})")
        return program

    def found(self, uri=URI, **how):
        """Returns the host of a new node with the table t."""
        host = self.enter(uri, **how)
        host.sql("CREATE TABLE t(x)")
        return host

    def host_among(self, *programs):
        return wait_until(lambda: next((each for each in programs if each.status("process") == "host"), None), "a host")
