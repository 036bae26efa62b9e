"""Helpers for the tests of the archive: nodes whose wall clock and store a test controls, and backups to compare with."""

import collections
import ctypes
import datetime
import functools
import itertools
import json
import mmap
import os
import shutil
import time

import child
from nodes import Node
from processes import C_SOURCES, EXTENSION, compiled_once, free_port, wait_until
from sharing import TIMEOUT_S, SharingTest

NODES = ("n1", "n2", "n3")
MINUTE, HOUR, DAY = 60, 3600, 86400
LIST, READ, CREATE, RENAME, AFTER_RENAME, REMOVE = 1, 2, 4, 8, 16, 32
ANY_CALL = LIST | READ | CREATE | RENAME | REMOVE
HANG = 0

# A backup. `index` is that of its last transaction, and `time` is a moment at which it was the newest state.
State = collections.namedtuple("State", "position index time database content")
State.__repr__ = lambda state: f"{state.database} at {state.position}"


def compiled(source):
    """Returns the path of a library that lasts as long as this process."""
    return compiled_once(source, "-shared", "-fPIC")


def time_text(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]


def last_index(path):
    return int(path.name.split("-")[0], 16)


class Faults(ctypes.Structure):
    """The clock and the store as one machine sees them. See archive_faults.c."""

    _fields_ = [("shift_ms", ctypes.c_int64),
                *((name, ctypes.c_int32) for name in ("calls", "error", "spared", "hits", "requests", "pauses", "fixed_numbers")),
                ("pattern", ctypes.c_char * 256)]

    @classmethod
    def create(cls, path):
        with open(path, "w+b") as file:
            file.truncate(ctypes.sizeof(cls))
            return cls.from_buffer(mmap.mmap(file.fileno(), 0))

    @staticmethod
    def prefix(path, *sources):
        """Returns the command prefix for a process on the machine that was created at `path`. It also preloads `sources`."""
        return ["env", f"ARCHIVE_FAULTS={path}", "LD_PRELOAD=" + " ".join(map(compiled, (C_SOURCES / "archive_faults.c", *sources)))]

    def fail(self, calls, error, pattern="*", spared=0):
        """Makes these calls fail with `error`, or hang, for the paths in a store that match the pattern."""
        self.error, self.pattern, self.spared, self.hits = error, pattern.encode(), spared, 0
        self.calls = calls

    def heal(self):
        self.calls = 0


def end_unarchived(host):
    """Ends a host whose store fails, and returns its warning."""
    output = host.exit()
    assert "the archive may lack" in output, output
    return output


class ArchivingNode(Node):
    def attach(self, name, schema):
        self.query(f"ATTACH ? AS {schema}", f"file:{self.status('directory')}/{name}?vfs=dqlite&timeout=60000")

    def archive_now(self):
        return self.query("SELECT dqlite_archive_now()")[0][0]

    def warning(self):
        """Returns the warnings if one of them is about the archive."""
        text = self.status("warning") or ""
        return text if "archive" in text else ""

    def report(self):
        return dict(self.query("SELECT name, value FROM dqlite_status WHERE value IS NOT NULL AND (name LIKE 'archive%' "
                               "OR name IN ('state', 'term', 'warning', 'fault', 'log_start', 'applied_index'))"))


class ArchiveTest(SharingTest):
    """`self.nodes` has the hosts that run. Their archive is the file `self.settings`, which names the directory
    `self.store`. `self.states` has the backups that `keep` has taken."""

    PRELOADED = ()  # more sources of libraries for each process

    def setUp(self):
        super().setUp()
        self.store, self.settings = self.directory / "store", self.directory / "archive.conf"
        self.store.mkdir()
        self.nodes, self.states, self.machines = {}, [], {}
        self.configure()
        self.addresses = collections.defaultdict(lambda: f"127.0.0.1:{free_port()}")
        self.shift_s = 0
        self.numbers = itertools.count()

    def configure(self, **settings):
        settings = {"store": self.store, "every": "20ms", **settings}
        new = self.settings.with_suffix(".new")
        new.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        new.rename(self.settings)
        self.settle()

    # Processes

    def faults(self, machine):
        if machine not in self.machines:
            self.machines[machine] = Faults.create(self.directory / f"{machine}.faults")
            self.machines[machine].shift_ms = self.shift_s * 1000
        return self.machines[machine]

    def process(self, machine, prefix=(), extension=EXTENSION):
        """Starts a process that has opened nothing yet."""
        self.faults(machine)
        self.extension = extension
        return ArchivingNode(self.start(child.serve, prefix=[*prefix, *Faults.prefix(self.directory / f"{machine}.faults", *self.PRELOADED)]))

    def uri(self, name, archive=True, parameters=""):
        """`archive` is a value of that parameter, True for the file of settings, or None."""
        archive = "" if archive is None else f"&archive={self.settings if archive is True else archive}"
        return f"file:{name}/app.db?vfs=dqlite&timeout=60000{archive}{parameters}"

    def open(self, name, archive=True, parameters="", **how):
        """Starts a process that opens a node: its host, or a guest if it has a host."""
        (self.directory / name).mkdir(exist_ok=True)
        node = self.process(name, **how)
        node.enter(self.uri(name, archive, parameters))
        self.nodes.setdefault(name, node)
        return node

    def alone(self, archive=True, parameters="", **how):
        """Returns the node n1 with the table t, after its first base and drill."""
        node = self.open("n1", archive, parameters, **how)
        node.insist("CREATE TABLE IF NOT EXISTS t(x)")
        if archive:
            node.archive_now()
            self.settle()
        return node

    def form(self, archives=None, extensions=None):
        """Starts three voters, of which n1 leads. The arguments have exceptions by the name of the node."""
        for name in NODES:
            join = "" if name == "n1" else f"&join={self.addresses['n1']}"
            node = self.open(name, (archives or {}).get(name, True), f"&listen={self.addresses[name]}{join}",
                             extension=(extensions or {}).get(name, EXTENSION))
            node.insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.wait(lambda: all(node.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3] for node in self.nodes.values()),
                  "three voters")

    def kill(self, *names):
        for name in names:
            self.nodes.pop(name).kill()

    def end(self, *names):
        for name in names:
            self.nodes.pop(name).end()

    def leader(self):
        return self.wait(lambda: next((name for name, node in self.nodes.items() if node.status("state") == "leader"), None), "a leader")

    def transfer(self, name):
        self.nodes[name].insist("SELECT dqlite_transfer(?)", self.addresses[name])

    # Time

    def now(self):
        return time.time() + self.shift_s

    def advance(self, seconds):
        """Moves the wall clock of all machines."""
        self.shift_s += seconds
        for machine in self.machines.values():
            machine.shift_ms += seconds * 1000

    def wait(self, condition, what):
        try:
            return wait_until(condition, what, TIMEOUT_S)
        except TimeoutError as error:
            reports = "".join(f"\n  {name}: {node.report()}" for name, node in self.nodes.items())
            raise TimeoutError(f"{error}{reports}\n  " + "\n  ".join(map(str, self.objects()))) from None

    def wait_with_clock(self, condition, what, step_s=MINUTE, most_s=10 * MINUTE):
        """Waits like `wait`, and moves the clock whenever all archive threads have nothing to do."""
        end_s = self.shift_s + most_s
        written = self.states[-1].index if self.states else 0
        self.wait(lambda: all(node.status("is_caught_up") and node.status("applied_index") >= written for node in self.nodes.values()), "all to catch up")
        self.settle()

        def is_met():
            if met := condition():
                return met
            if self.shift_s < end_s:
                self.advance(step_s)
                self.settle()
        return self.wait(is_met, what)

    def settle(self):
        """Waits until each node's archive thread has done what is due."""
        threads = [self.faults(name) for name, node in self.nodes.items() if "archive_lag_ms" in node.report()]
        before = [thread.pauses for thread in threads]
        self.wait(lambda: all(thread.pauses >= pauses + 2 for thread, pauses in zip(threads, before)), "the archive threads to pause")

    # The store

    def objects(self, folder="*", store=None):
        """Returns the paths in this folder of all clusters, sorted by index."""
        return sorted(path for path in (store or self.store).glob(f"*/{folder}/*") if not path.name.strip("0123456789abcdef-"))

    def wait_archived(self, state, *names):
        """Waits until these nodes, or the leader, know by themselves that the state is in the store."""
        for name in names or [self.leader()]:
            self.wait(lambda: (self.nodes[name].status("archive_index") or 0) >= state.index, f"{name} to archive {state.position}")

    # Writing and restoring

    def write(self, node=None, size=300, table="t"):
        """Commits a row, and returns the state after it."""
        node = node or self.nodes[self.leader()]
        node.insist(f"INSERT INTO {table} VALUES(randomblob(?))", size)
        return self.keep(node, table.partition(".")[0] if "." in table else "main")

    def keep(self, node, schema="main"):
        path = self.directory / f"backup-{next(self.numbers)}.db"
        (index,), = node.query("SELECT dqlite_backup(?, ?)", str(path), schema)
        (position, file), = node.query("SELECT dqlite_position(), file FROM pragma_database_list WHERE name = ?", schema)
        # A time mark stands for a hundredth of a second, so an earlier time would mean the state before.
        moment = (time.time() // 0.01 + 1.1) * 0.01
        while time.time() < moment + 0.001:
            time.sleep(0.001)
        state = State(f"{position.rpartition('-')[0]}-{index:x}", index, time_text(moment + self.shift_s), os.path.basename(file), path.read_bytes())
        path.unlink()
        self.states.append(state)
        return state

    @functools.cached_property
    def visitor(self):
        """A process on a machine that has only the archive."""
        visitor = self.process("visitor")
        visitor.enter(":memory:")
        return visitor

    def try_restore(self, at, database="app.db", archive=None):
        """Returns the content of the restored file and None, or None and the error."""
        folder = self.directory / f"restored-{next(self.numbers)}"
        folder.mkdir()
        code, said = self.visitor.attempt("SELECT dqlite_restore(?, ?, ?, ?)", str(folder / "a.db"), at, str(archive or self.settings), database)
        self.assertEqual([] if code else ["a.db"], os.listdir(folder), said)
        content = None if code else (folder / "a.db").read_bytes()
        shutil.rmtree(folder)
        if not code:
            self.assertEqual({"position", "time", "checksum"}, set(json.loads(said[0])))
        return content, said if code else None

    def check_restore(self, state, at=None, archive=None):
        content, error = self.try_restore(at or state.position, state.database, archive)
        self.assertIsNone(error, f"restore of {at or state.position}")
        self.assertTrue(content == state.content, f"the restore of {at or state.position} differs from the backup of {state.position}")

    def check_restores(self, states=None, archive=None):
        for state in self.states if states is None else states:
            self.check_restore(state, archive=archive)

    def refusal(self, at, database="app.db", archive=None):
        _, error = self.try_restore(at, database, archive)
        self.assertIsNotNone(error, f"the restore of {at} was not refused")
        return error

    def check_right_or_refused(self, states=None, by="position"):
        """Returns the errors by the states that are refused."""
        errors = {}
        for state in self.states if states is None else states:
            content, error = self.try_restore(getattr(state, by), state.database)
            if error:
                errors[state] = error
            else:
                self.assertTrue(content == state.content, f"the restore of {getattr(state, by)} differs from the backup")
        return errors

    def spans(self, columns="position", archive=None):
        return self.visitor.query(f"SELECT {columns} FROM dqlite_archive(?)", str(archive or self.settings))

    def check_whole(self, archive=None):
        """Checks that the archive has no gap, and has all states."""
        self.assertEqual(1, len(self.spans(archive=archive)), self.spans("*", archive))
        self.check_restores(archive=archive)
        self.check_restore(self.states[-1], "latest", archive)
