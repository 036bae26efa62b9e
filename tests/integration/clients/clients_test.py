"""Programs for Canonical's dqlite, unchanged, with three nodes of this project."""

import os
import re
import subprocess
import unittest

from cluster import REPOSITORY, Cluster, free_port, wait_until
from encrypted import make_key, make_folder
from processes import ScratchTest, on_disk

NAMES = ("n1", "n2", "n3")


class ClientsTest(ScratchTest):
    IN_MEMORY = True
    PARAMETERS = ""
    shell_options, environment = (), {}

    def setUp(self):
        super().setUp()
        self.prepare()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)
        self.addresses = [self.cluster.address(name) for name in NAMES]
        self.cluster.open("n1", f"listen={self.addresses[0]}{self.PARAMETERS}")
        self.cluster.set_up("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x);")
        for name, address in zip(NAMES[1:], self.addresses[1:]):
            self.cluster.open(name, f"listen={address}&join={self.addresses[0]}{self.PARAMETERS}")
        self.cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def prepare(self):
        """Makes the files that PARAMETERS names."""

    def command(self, *arguments):
        done = subprocess.run(arguments, cwd=self.directory, capture_output=True, text=True, timeout=120)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        return done.stdout.strip()

    def shell(self, command):
        return self.command("dqlite", *self.shell_options, "-s", ",".join(self.addresses), "app.db", command)

    def shell_rows(self, query):
        """Returns the rows as version 1 of the shell prints them. Version 2 prints tabs, and a heading for each statement."""
        output = self.shell(query)
        if "\t" not in output:
            return output
        heading, *lines = (re.sub("\t+", "|", line.strip()) for line in output.splitlines())
        return "\n".join(line for line in lines if line != heading)

    def members(self):
        """Returns {address: role} as the shell lists the members."""
        return dict(line.split("|")[1:] for line in self.shell(".cluster").splitlines())


class ShellTest(ClientsTest):
    def test_sql(self):
        self.assertEqual("", self.shell("INSERT INTO t(x) VALUES('from the shell')"))
        self.assertEqual("1|from the shell", self.shell_rows("SELECT * FROM t"))
        self.assertEqual("1\n2", self.shell_rows("SELECT 1 AS n; SELECT 2 AS n;"))
        self.assertEqual(["1|from the shell"], self.cluster.run("n1", "SELECT * FROM t;"))

    def test_the_leader_and_the_members(self):
        self.assertEqual(self.addresses[0], self.shell(".leader"))
        self.assertEqual(dict.fromkeys(self.addresses, "voter"), self.members())
        self.shell(f".remove {self.addresses[2]}")
        self.assertEqual(set(self.addresses[:2]), set(self.members()))

    def test_what_a_node_says_of_itself(self):
        self.assertEqual(f"{self.addresses[1]}|0|0", self.shell(f".describe {self.addresses[1]}"))
        self.shell(f".weight {self.addresses[1]} 7")
        self.assertEqual(f"{self.addresses[1]}|0|7", self.shell(f".describe {self.addresses[1]}"))

    def test_a_dump_of_any_node_is_a_plain_file(self):
        self.cluster.run("n1", "INSERT INTO t(x) VALUES('dumped');")
        self.cluster.wait_answer("n3", "SELECT x FROM t;", ["dumped"])
        self.assertEqual("OK", self.shell(f".dump {self.addresses[2]} app.db"))
        self.assertEqual(["1|dumped", "ok"], self.stock("app.db", "SELECT * FROM t; PRAGMA integrity_check"))


class BenchmarkTest(ClientsTest):
    # The end of the benchmark's time cuts off a worker's last request. The driver's words depend on what it was doing:
    # waiting for a connection of the pool, opening one, or waiting for an answer.
    OUT_OF_TIME = "deadline exceeded|no available dqlite leader|i/o timeout|bad connection"

    def test_it_works_as_a_client(self):
        """The benchmark starts a node of Canonical's dqlite, which is alone. The nodes on its list are ours."""
        own = f"127.0.0.1:{free_port()}"
        folder = self.directory / own
        folder.mkdir()
        (folder / "info.yaml").write_text(f"Address: {own}\nID: 3297041220608546238\nRole: 0\n")
        (folder / "cluster.yaml").write_text("".join(f"- Address: {address}\n  ID: {number}\n  Role: 0\n"
                                                     for number, address in enumerate(self.addresses, 1)))
        self.command("dqlite-benchmark", "--db", own, "--driver", "--cluster", own, "--dir", str(self.directory),
                     "--duration", "2", "--workers", "4", "--workload", "kvreadwrite")
        for worker in range(4):
            # A worker has one file for its reads and one for its writes. A line begins with the start of a request.
            results = [path.read_text().partition("errors\n") for path in (folder / "results").glob(f"{worker}-*")]
            self.assertEqual(2, len(results))
            last_success = max(int(start) for done, _, _ in results for start in re.findall(r"^\d+", done, re.MULTILINE))
            for error in (line for _, _, failed in results for line in failed.splitlines() if line):
                self.assertRegex(error, self.OUT_OF_TIME)
                self.assertGreater(int(error.split()[0]), last_success, error)
        rows = self.cluster.run("n1", "ATTACH 'file:n1/benchmark?vfs=dqlite' AS b; SELECT count(*) >= 4 FROM b.model;")
        self.assertEqual(["1"], rows)


class GoClient(ClientsTest):
    def start_client(self, *scenarios):
        client = subprocess.Popen([REPOSITORY / "build" / "go_client", ",".join(self.addresses), *scenarios], text=True,
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                  env={**os.environ, **self.environment})

        def end():
            client.kill()
            client.communicate()
        self.addCleanup(end)
        return client

    def rows_written(self, name, table, more_than):
        return wait_until(lambda: int(self.cluster.run(name, f"SELECT count(*) FROM {table};")[0]) > more_than, "new rows")


class GoDriverTest(GoClient):
    def check(self, scenario):
        said, _ = self.start_client(scenario).communicate(timeout=120)
        self.assertEqual(f"ok {scenario}\n", said)

    def test_values_of_every_type(self):
        self.check("types")

    def test_prepared_statements(self):
        self.check("prepared")

    def test_transactions(self):
        self.check("transactions")

    def test_a_long_result(self):
        self.check("long")

    def test_a_statement_that_its_caller_gives_up(self):
        self.check("cancelled")

    def test_a_hundred_connections_that_write(self):
        self.check("writers")

    def test_the_example(self):
        self.cluster.run("n1", "ATTACH 'file:n1/notes.db?vfs=dqlite' AS notes; "
                               "CREATE TABLE notes.note(id INTEGER PRIMARY KEY, text TEXT, at TEXT);")
        said = self.command(REPOSITORY / "build" / "go_notes", self.addresses[2], "from outside")
        self.assertRegex(said, r"^1 [-0-9]{10} [:0-9]{8} from outside$")

    def test_a_leader_that_hands_over(self):
        client = self.start_client("transfers")
        self.assertEqual("writing\n", client.stdout.readline())
        self.cluster.wait_answer("n2", "SELECT count(*) > 0 FROM transfers;", ["1"])
        for _ in range(5):
            written = int(self.cluster.run("n2", "SELECT count(*) FROM transfers;")[0])
            self.cluster.run("n2", "SELECT dqlite_transfer();")
            self.rows_written("n2", "transfers", written + 50)
        self.assertEqual("ok transfers\n", client.communicate("\n", timeout=60)[0])

    def test_a_leader_that_is_killed(self):
        client = self.start_client("failover")
        self.assertEqual("writing\n", client.stdout.readline())
        self.rows_written("n1", "failover", 50)
        self.cluster.kill("n1")
        self.cluster.wait_answer("n2", "SELECT count(*) > 0 FROM failover;", ["1"])
        written = int(self.cluster.run("n2", "SELECT count(*) FROM failover;")[0])
        self.rows_written("n2", "failover", written + 50)
        self.assertEqual("ok failover\n", client.communicate("\n", timeout=60)[0])


@on_disk("a fault must be able to come during a sync")
class LedgerTest(GoClient):
    """Many writers while nodes fail and come back: each row is there as often as its writer was told."""

    PARAMETERS = "&timeout=1000"
    ROUNDS = max(1, int(os.environ.get("DQLITE_CRASH_ROUNDS", "20")) // 20)

    def leader(self):
        return self.cluster.wait_leader(self.cluster.shells)

    def write_on(self):
        """Waits until there are more rows than before."""
        name = self.leader()
        self.rows_written(name, "ledger", int(self.cluster.run(name, "SELECT count(*) FROM ledger;")[0]) + 100)

    def audit(self, disturb):
        client = self.start_client("ledger")
        self.assertEqual("writing\n", client.stdout.readline())
        for name in NAMES:
            self.cluster.wait_answer(name, "SELECT count(*) > 0 FROM ledger;", ["1"])
        for _ in range(self.ROUNDS):
            disturb()
            self.write_on()
        said, _ = client.communicate("\n", timeout=120)
        self.assertEqual("ok ledger", said.splitlines()[-1], said)

    def test_leadership_that_moves(self):
        def disturb():
            for _ in range(5):
                self.cluster.run(self.leader(), "SELECT dqlite_transfer();")
                self.write_on()
        self.audit(disturb)

    def test_leaders_that_shut_down_cleanly(self):
        def disturb():
            for _ in range(3):
                name = self.leader()
                self.cluster.quit(name)
                self.cluster.reopen(name)
                self.write_on()
        self.audit(disturb)

    def test_a_leader_whose_followers_are_paused(self):
        def disturb():
            leader = self.leader()
            followers = [shell for name, shell in self.cluster.shells.items() if name != leader]
            for follower in followers:
                follower.hold()
            # The write fails as all others do, when its time-out is over.
            self.assertIn("Error", self.cluster.run(leader, "CREATE TABLE refused(x);")[0])
            self.cluster.wait_answer(leader, "SELECT count(*) FROM dqlite_cluster WHERE is_leader;", ["0"])
            for follower in followers:
                follower.resume()
        self.audit(disturb)


class OverTls:
    """The same tests with an encrypted cluster, and a client's key [K28]."""

    def setUp(self):
        self.PARAMETERS += "&tls=cluster.key"
        super().setUp()
        self.cluster.run("n1", "SELECT dqlite_client_key('web1.pem', 'web1');")
        self.shell_options = ("--cert", "web1.pem", "--key", "web1.pem")
        self.environment = {"CLIENT_KEY": str(self.directory / "web1.pem")}

    def prepare(self):
        make_key(self.directory / "cluster.key")


class ShellOverTlsTest(OverTls, ShellTest):
    def check_refused(self, command):
        done = subprocess.run(["dqlite", *self.shell_options, "-s", self.addresses[0], "app.db", command], cwd=self.directory,
                              capture_output=True, text=True, timeout=120)
        self.assertIn("a client key cannot change the cluster membership; use the cluster key", done.stderr)

    def test_the_leader_and_the_members(self):
        self.assertEqual(self.addresses[0], self.shell(".leader"))
        self.check_refused(f".remove {self.addresses[2]}")
        self.assertEqual(dict.fromkeys(self.addresses, "voter"), self.members())

    def test_what_a_node_says_of_itself(self):
        self.check_refused(f".weight {self.addresses[1]} 7")
        self.assertEqual(f"{self.addresses[1]}|0|0", self.shell(f".describe {self.addresses[1]}"))


class ShellWithOnePairForAllTest(ShellTest):
    """Nodes and shell share a certificate that signs itself, as in clusters of Canonical's dqlite [K10, K28]."""

    PARAMETERS = "&tls=pair"
    shell_options = ("--cert", "pair/tls.crt", "--key", "pair/tls.key")

    def prepare(self):
        make_folder(self.directory / "pair", kind="rsa:2048")


class GoDriverOverTlsTest(OverTls, GoDriverTest):
    test_the_example = None  # it has no key


@unittest.skipUnless(os.environ.get("DQLITE_LONG"), "in the long run")
class LedgerOverTlsTest(OverTls, LedgerTest):
    pass
