"""One file of one member is damaged: no other member is harmed, nobody reads a wrong row, and the member heals.

The method is that of Ganesan and others, "Redundancy Does Not Imply Fault Tolerance" (FAST 2017). The files are listed from
the member's directory, so a new kind of file is tested without a change here. A case has a name like `down:flip:db-N#2`.

    DQLITE_LONG=1          runs all cases instead of a sample
    DQLITE_CASES=REGEX     runs the cases whose names match
    DQLITE_LIBRARY=PATH    tests another build
"""

import collections
import concurrent.futures
import contextlib
import hashlib
import itertools
import os
import re
import shutil
import sqlite3
import stat
import traceback

import pytest

from archiving import compiled
from cluster import Cluster
from encrypted import make_key
from nodes import MOVED_ASIDE
from processes import C_SOURCES, EXTENSION, IS_LONG, ScratchTest, wait_until
from retries import REPAIR

HEALTHY = ("n1", "n2")
MEMBER = "n3"  # has the fault
LAGGARDS = ("n4", "n5", "n6")  # stopped spares with old data; each can receive one snapshot
CLUSTERS = 4  # run in parallel, because a case mostly waits
TIMEOUT_S = 30
QUIET = "tenants/acme/quiet.db"
PARAMETERS = "grace=1h&subdirectories=1"
BODY = "printf('%s %d %.1000c', '{database}', id, 'x')"
ROWS = f"SELECT count(*), max(id), sum(body = {BODY}) FROM t;"


def kind_of(path):
    """Returns the name without the suffix that alternates with each checkpoint."""
    return re.sub(r"\.[ab]$", "", path.name)


def files_in(directory):
    return [path.relative_to(directory) for path in directory.rglob("*") if not path.is_dir()]


def labeled(paths):
    """Returns {label: path}. Numbers in names differ between runs, so the second of the files log-7 and log-9 is log-N#2."""
    counts, result = collections.Counter(), {}
    for path in sorted(paths, key=lambda path: [int(number) for number in re.findall(r"\d+", path.name)]):
        pattern = re.sub(r"\d+", "N", kind_of(path))
        counts[pattern] += 1
        result[pattern if pattern == path.name and counts[pattern] == 1 else f"{pattern}#{counts[pattern]}"] = path
    return result


def copy_files(source, target):
    """Keeps the directories of `target`, because a node takes another inode for a sign that it was copied."""
    for path in files_in(target):
        (target / path).unlink()
    for path in files_in(source):
        if (source / path).is_file():
            (target / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source / path, target / path)


# The faults. `older` is the same file in an earlier copy of the directory.

def delete(path, older):
    path.unlink()


def empty(path, older):
    os.truncate(path, 0)


def flip(path, older):
    """Many files are padded with zeros, so this takes the middle one of the other bytes."""
    with open(path, "r+b") as file:
        content = file.read() or b"\0"
        used = [offset for offset, byte in enumerate(content) if byte] or [0]
        offset = used[len(used) // 2]
        os.pwrite(file.fileno(), bytes([content[offset] ^ 1]), offset)


def revert(path, older):
    if path.name != older.name:
        path.unlink()
    shutil.copy(older, path.with_name(older.name))


def unreadable(path, older):
    """Reads fail with EIO, even on open descriptors: see single_faults.c."""
    path.chmod(path.stat().st_mode | stat.S_ISVTX)


def forbid(path, older):
    """Opens fail with EACCES."""
    path.chmod(0)


FAULTS = {fault.__name__: fault for fault in (delete, empty, flip, revert, unreadable, forbid)}


class FaultCluster(Cluster):
    """A cluster with TLS and an archive, which every case starts from the same files. `rows` has the number of acknowledged
    rows of each database. A method whose name begins with `try` accepts an error from the member, but no wrong result."""

    def __init__(self, directory, shim):
        super().__init__(directory / "live", os.environ.get("DQLITE_LIBRARY", EXTENSION), 2 * TIMEOUT_S, {"LD_PRELOAD": shim})
        self.saved, self.older = directory / "saved", directory / "older"
        self.rows, self.saved_rows, self.laggards = {}, {}, []
        self.numbers = itertools.count()
        self.last_answer = []

    def run(self, name, text, timeout=None):
        self.last_answer = [line for line in super().run(name, text, timeout) if not MOVED_ASIDE.match(line + "\n")]
        return self.last_answer

    def wait(self, condition, what):
        try:
            return wait_until(condition, what, TIMEOUT_S)
        except TimeoutError as error:
            raise TimeoutError(f"{error}; the last answer was {self.last_answer}") from None

    def insist(self, name, sql, *expected):
        """The nodes have a short timeout, and only the damaged member may be under repair."""
        self.wait_answer(name, sql, list(expected), TIMEOUT_S, also=f"timed out|{REPAIR}" if name == MEMBER else "timed out")

    def uri(self, name, database):
        """The cases rely on the parameters that each node remembers."""
        # The test judges each member's own copy, also on a spare that has not heard of its promotion yet.
        uri = f"file:{name}/{database}?vfs=dqlite&timeout=1s&read=local&log={name}.log"
        join = "" if name == "n1" else f"&join={self.address('n1')}"
        return uri if self.saved_rows else f"{uri}&listen={self.address(name)}{join}&tls=cluster.key&archive={name}.conf&{PARAMETERS}"

    def connect(self, name):
        return not self.run(name, f".open '{self.uri(name, 'app.db')}'")

    def start(self, *names):
        for name in names:
            self.start_shell(name)
            self.shells[name].send(f".open '{self.uri(name, 'app.db')}'")
        for name in names:
            if self.shells[name].answer():
                self.wait(lambda: self.connect(name), f"{name} to start")

    def run_in(self, name, database, sql):
        """Uses a new connection, which has no cached pages."""
        said = self.run(name, f".connection 1\n.open '{self.uri(name, database)}'") or self.run(name, sql)
        super().run(name, ".connection 0\n.connection close 1")
        return said

    def use_store(self, name, store):
        (self.root / store).mkdir(exist_ok=True)
        (self.root / "new.conf").write_text(f"store={self.root / store}\n")
        (self.root / "new.conf").rename(self.root / f"{name}.conf")

    # Rows

    def write(self, name, database, count=1):
        """If the member does not acknowledge the rows, a healthy member writes them."""
        last = self.rows.get(database, 0) + count
        sql = "" if database in self.rows else "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, body);"
        ids = f"SELECT value AS id FROM generate_series({last - count + 1}, {last})"
        sql += f"INSERT OR IGNORE INTO t SELECT id, {BODY.format(database=database)} FROM ({ids});"
        is_acknowledged = not self.run_in(name, database, sql)
        if not is_acknowledged:
            self.wait(lambda: not self.run_in("n1", database, sql), f"a write to {database} on n1")
        self.rows[database] = last
        return is_acknowledged

    def has_rows(self, name, database):
        """Returns False for an error or a stale state. A database that seems empty or malformed is a wrong result."""
        said = " ".join(self.run_in(name, database, ROWS.format(database=database)))
        states = [f"{count}|{count}|{count}" for count in range(1, self.rows[database] + 1)]
        is_error = re.search("unable to open|disk I/O error|is locked", said)
        assert said in states or (name == MEMBER and is_error), f"{name} read a wrong result from {database}: {said}"
        return said == states[-1]

    def check_databases(self, name):
        self.insist(name, "SELECT name, state, size > 0 FROM dqlite_databases;", *(f"{database}|ok|1" for database in sorted(self.rows)))
        for database in self.rows:
            self.wait(lambda: self.has_rows(name, database), f"all rows of {database} on {name}")
        assert self.status(name, "fault") == "", f"{name} has failed"
        assert self.status(name, "encryption") == "on", f"{name} has no encryption"

    def check_unharmed(self, name):
        """A laggard moves a dropped database aside instead of deleting it, if the sender has lost its record of the drop."""
        def files():
            found = {"dqlite-node" if path.parts[0] == "dqlite-node" else str(path) for path in files_in(self.root / name)}
            return {file for file in found if not (name in LAGGARDS and file.startswith(("early.db.aside", "dropped.db.aside")))}
        self.check_databases(name)
        self.wait(lambda: files() == {*self.rows, "dqlite-node"}, f"{name} to have the files of its databases, and no others")

    # The files that every case starts from

    def checkpoint(self, name):
        self.insist(name, "SELECT dqlite_checkpoint() ->> 'index' > 0;", "1")

    def drop(self, database):
        self.wait(lambda: self.run("n1", f"SELECT dqlite_drop('{database}');") and not (self.root / "n1" / database).exists(), f"the drop of {database}")
        del self.rows[database]

    def join(self, name):
        self.start(name)
        self.check_databases(name)

    def prepare(self):
        """The member joins last and by a snapshot, so its Raft log lacks the creation of every database, the first drop, and
        the entries that the laggards need. idle.db never changes afterwards, QUIET once, and app.db in every case."""
        for name in (*HEALTHY, MEMBER, *LAGGARDS):
            (self.root / name).mkdir(parents=True)
            self.use_store(name, "store")
        make_key(self.root / "cluster.key")
        self.start("n1")
        for database in ("app.db", "idle.db", "early.db", "dropped.db"):
            self.write("n1", database, 10)
        self.wait(lambda: self.try_archive("n1"), "the first base")
        self.checkpoint("n1")
        for name in LAGGARDS:
            self.join(name)
            self.insist("n1", f"SELECT dqlite_role('{self.address(name)}', 'spare');", "spare")
            self.quit(name)
        self.drop("early.db")
        self.write("n1", QUIET, 10)
        created = int(self.status("n1", "last_index"))
        self.checkpoint("n1")
        for name in ("n2", MEMBER):
            self.join(name)
        self.insist("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", "3")
        assert int(self.status(MEMBER, "log_start")) >= created
        self.quit(MEMBER)
        copy_files(self.root / MEMBER, self.older)
        self.start(MEMBER)
        self.wait(self.try_lead, "another term")
        self.drop("dropped.db")
        self.write("n1", QUIET)
        self.quit("n2")  # changes what the member knows about its peers
        self.start("n2")
        for _ in range(3):  # segments of the Raft log
            self.insist("n1", "CREATE TABLE IF NOT EXISTS filler AS SELECT randomblob(80000); DROP TABLE filler;")
            self.write("n1", "app.db", 80)
        self.check_databases(MEMBER)
        self.running_files = labeled(files_in(self.root / MEMBER))
        for name in (MEMBER, *HEALTHY):
            self.quit(name)
        for log in self.root.glob("*.log"):
            log.unlink()
        copy_files(self.root, self.saved)
        self.saved_rows = dict(self.rows)

    def older_version(self, path):
        return next((self.older / each for each in files_in(self.older) if (each.parent, kind_of(each)) == (path.parent, kind_of(path))), None)

    def former_files(self):
        """Returns the files that the member no longer has, such as those of a dropped database. `revert` brings one back."""
        present = set(map(kind_of, files_in(self.saved / MEMBER)))
        return {f"former-{label}": path for label, path in labeled(path for path in files_in(self.older) if kind_of(path) not in present).items()}

    def cases(self):
        for when, files in (("down", labeled(files_in(self.saved / MEMBER))), ("running", self.running_files)):
            for label, path in sorted(files.items()):
                saved, older = self.saved / MEMBER / path, self.older_version(path)
                has_changed = older and (not saved.exists() or older.read_bytes() != saved.read_bytes())
                yield from (f"{when}:{fault}:{label}" for fault in FAULTS if fault != "revert" or has_changed)
            yield from (f"{when}:revert:{label}" for label in sorted(self.former_files()))

    def inject(self, fault, label):
        """Returns False if the fault is impossible: the file is a socket, or does not exist at this moment."""
        name = {**labeled(files_in(self.root / MEMBER)), **self.former_files()}.get(label)
        if name is None:
            return False
        path, older = self.root / MEMBER / name, self.older_version(name)
        if (fault is revert and not older) or (path.is_socket() and fault not in (delete, forbid)):
            return False
        fault(path, older)
        return True

    # What the member does with its damaged files

    def try_lead(self):
        self.run("n1", f"SELECT dqlite_transfer('{self.address(MEMBER)}');")
        return self.leads(MEMBER)

    def try_snapshot(self):
        """The laggard must get all databases, if not from the member then from the next leader."""
        name = self.laggards.pop()
        self.start(name)
        self.insist("n1", f"SELECT dqlite_role('{self.address(name)}', 'standby');", "standby")
        self.check_unharmed(name)

    def try_archive(self, name):
        return self.run(name, "SELECT dqlite_archive_now() IS NOT NULL;") == ["1"]

    def try_restore(self, store, database):
        """Returns True if the store has all rows."""
        path = self.root / f"restored-{next(self.numbers)}"
        if self.run("n2", f"SELECT dqlite_restore('{path}', 'latest', '{self.root / store}', '{database}') IS NOT NULL;") != ["1"]:
            return False
        with contextlib.closing(sqlite3.connect(path)) as restored:
            found = restored.execute(ROWS.format(database=database)).fetchone()
        assert len(set(found)) == 1, f"{store} has wrong rows of {database}: {found}"
        return found[0] == self.rows[database]

    def try_base(self):
        """The member writes a piece to the cluster's store, and a base to an empty store."""
        self.try_archive(MEMBER)
        store = f"store-{next(self.numbers)}"
        self.use_store(MEMBER, store)
        is_written = self.try_archive(MEMBER)
        self.use_store(MEMBER, "store")
        return is_written and all([self.try_restore(store, database) for database in self.rows])

    def try_everything(self):
        """Reads come last, because they could make the member notice the fault. Returns True if it led throughout."""
        if leads := self.try_lead() or self.try_lead():  # the first attempt can precede its contact with the leader
            self.try_snapshot()
            leads = self.leads(MEMBER)
        self.try_base()
        for database in self.rows:
            self.has_rows(MEMBER, database)
        self.write(MEMBER, "app.db")
        self.run(MEMBER, "SELECT dqlite_checkpoint();")
        self.write("n2", "app.db")
        return leads

    def check_healed(self, has_sent_snapshot):
        self.wait(lambda: self.connect(MEMBER), "the member to open")
        self.check_databases(MEMBER)
        self.wait(self.try_lead, "the member to lead")
        if not has_sent_snapshot:
            self.try_snapshot()
        self.wait(self.try_base, "a complete base of the member")
        for database in self.rows:
            self.wait(lambda: self.write(MEMBER, database), f"a write to {database} on the member")
        self.checkpoint(MEMBER)
        for name in self.laggards:  # dqlite_verify would wait for them
            self.insist(MEMBER, f"SELECT dqlite_remove(id) FROM dqlite_cluster WHERE address = '{self.address(name)}';")
        self.insist("n1", "SELECT DISTINCT result, problem FROM dqlite_verify;", "ok|")

    def restart_member(self):
        """Returns why the node does not start, or an empty text. A node that waits for a copy of app.db has started."""
        self.start_shell(MEMBER)
        serves = self.connect(MEMBER) and not self.run(MEMBER, "SELECT 1 FROM sqlite_schema LIMIT 0;")
        if serves or not self.run(MEMBER, f".open '{self.uri(MEMBER, 'idle.db')}'"):
            return self.status(MEMBER, "fault")
        return " ".join(self.run(MEMBER, "SELECT dqlite_last_error();"))

    def permit(self, database):
        """The mode of a database file is its access control, which only an operator may change."""
        said = self.run(MEMBER, f".open '{self.uri(MEMBER, database)}'\nSELECT dqlite_last_error();")
        assert re.search(";.*(mode|permissions)", said[-1]) and "dqlite_drop" not in said[-1], f"no remedy: {said}"
        (self.root / MEMBER / database).chmod(0o600)

    def run_case(self, when, fault, label):
        """Returns the outcome."""
        copy_files(self.saved, self.root)
        self.rows, self.laggards = dict(self.saved_rows), list(LAGGARDS)
        self.start(*HEALTHY)
        self.write("n1", "app.db")
        if when == "running":
            self.start(MEMBER)
            self.wait(lambda: self.status(MEMBER, "is_caught_up") == "1" and self.has_rows(MEMBER, "app.db"), "the member to catch up")
            self.shells[MEMBER].hold()
        if not self.inject(FAULTS[fault], label):
            return "impossible"
        if when == "running":
            self.shells[MEMBER].resume()
            self.try_everything()
            self.run("n1", f"SELECT dqlite_transfer('{self.address('n1')}');")  # saves an election timeout
            self.kill(MEMBER)
        if refusal := self.restart_member():
            assert label == "identity" and re.search(r"identity.*;.*join", refusal), f"the member does not start: {refusal}"
            outcome = "refused with a remedy"
        elif FAULTS[fault] is forbid and (database := {os.path.basename(each): each for each in self.rows}.get(label)):
            self.try_everything()
            self.permit(database)
            self.check_healed(False)
            outcome = "healed after chmod"
        else:
            outcome = "healed"
            self.check_healed(self.try_everything())
        self.write("n1", "app.db")
        for name in self.shells.keys() - {MEMBER}:
            self.check_unharmed(name)
        self.wait(lambda: self.try_archive("n1"), "n1 to archive")
        for database in self.rows:
            assert self.try_restore("store", database), f"the archive lacks rows of {database}: {self.last_answer}"
        return outcome

    def outcome_of(self, case):
        try:
            return self.run_case(*case.split(":"))
        except Exception as error:
            steps = " > ".join(f"{frame.name}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)[1:4])
            events = [line for log in self.root.glob(f"{MEMBER}.log") for line in log.read_text(errors="replace").splitlines()[-8:]]
            report = "\n    ".join([f"\nDQLITE_CASES='{case}$' failed in {steps}: {error}{self.explain(self.shells)}", *events])
            print(report.replace(f"{self.root}/", ""), flush=True)
            return "failed"
        finally:
            self.end()


def selected(cases):
    """The sample has one case for each file. A hash of the name selects it, so every run has the same."""
    if IS_LONG or "DQLITE_CASES" in os.environ:
        return [case for case in cases if re.search(os.environ.get("DQLITE_CASES", ""), case)]
    by_file = collections.defaultdict(list)
    for case in cases:
        by_file[case.rpartition(":")[2]].append(case)
    return [min(own, key=lambda case: hashlib.sha256(case.encode()).digest()) for own in by_file.values()]


class SingleFaultsTest(ScratchTest):
    LONGEST_S = 3600 if IS_LONG or "DQLITE_CASES" in os.environ else 600

    @pytest.mark.release
    def test_a_damaged_file_harms_no_other_member_and_heals(self):
        shim = compiled(C_SOURCES / "single_faults.c")
        clusters = [FaultCluster(self.directory / str(number), shim) for number in range(CLUSTERS)]
        waiting, outcomes = collections.deque(), {}

        def work(cluster):
            with contextlib.suppress(IndexError):
                while case := waiting.popleft():
                    outcomes[case] = cluster.outcome_of(case)

        for cluster in clusters:
            self.addCleanup(cluster.end)
        with concurrent.futures.ThreadPoolExecutor(CLUSTERS) as pool:
            try:
                list(pool.map(FaultCluster.prepare, clusters))
                cases = list(clusters[0].cases())
                waiting.extend(selected(cases))
                list(pool.map(work, clusters))
            finally:
                waiting.clear()
        counts = ", ".join(f"{count} {outcome}" for outcome, count in collections.Counter(outcomes.values()).most_common())
        print(f"({len(outcomes)} of {len(cases)} cases on {len({case.rpartition(':')[2] for case in outcomes})} files: {counts}) ", end="", flush=True)
        self.assertEqual([], sorted(case for case, outcome in outcomes.items() if outcome == "failed"))
        self.assertTrue(set(outcomes.values()) - {"impossible"}, f"no case has run; the cases are {cases}")
