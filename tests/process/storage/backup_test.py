"""Backups while others write, SQLite's own backup API, and restoring."""

import os
import sqlite3
import sys
import threading

from child import connect
from processes import IS_LONG, ScratchTest, free_port, on_disk, wait_until


def transfer_amounts(uri):
    node = connect(uri)
    node.execute("CREATE TABLE account(id INTEGER PRIMARY KEY, amount INTEGER, pad)")
    node.executemany("INSERT INTO account(amount, pad) VALUES(0, randomblob(?))", [(1500,)] * 200)
    print("up")
    sys.stdin.readline()
    for i in range(10**9):
        node.execute("BEGIN IMMEDIATE")
        node.execute("UPDATE account SET amount = amount + ?, pad = randomblob(1500) WHERE id = ?", (i, i * 37 % 200 + 1))
        node.execute("UPDATE account SET amount = amount - ?, pad = randomblob(1500) WHERE id = ?", (i, i * 53 % 200 + 1))
        node.execute("COMMIT")
        if i % 100 == 0:
            node.execute("SELECT dqlite_checkpoint()").fetchall()


class BackupTest(ScratchTest):
    def expect(self, process, line):
        said = process.stdout.readline()
        self.assertEqual(line + "\n", said, said + process.stdout.read() if said != line + "\n" else "")

    def join(self, uri, address):
        node = self.idle().enter(uri)
        node.sql("SELECT dqlite_join(?)", address)
        return node

    def back_up(self, node, path):
        return node.sql("SELECT dqlite_backup(?)", path)[0]

    def check(self, path):
        self.assertEqual(["ok", "0|200", "delete"], self.stock(
            path, "PRAGMA integrity_check; SELECT sum(amount), count(*) FROM account; PRAGMA journal_mode"))

    def test_each_backup_taken_while_another_node_writes_is_one_state(self):
        ports = {name: free_port() for name in ("n1", "n2")}
        uris = {name: f"file:{name}/app.db?vfs=dqlite&listen=127.0.0.1:{port}" for name, port in ports.items()}
        for name in ports:
            (self.directory / name).mkdir()
        writer = self.start(transfer_amounts, uris["n1"])
        self.expect(writer, "up")
        follower = self.join(uris["n2"], f"127.0.0.1:{ports['n1']}")
        writer.stdin.write("go\n")
        writer.stdin.flush()
        indexes = []
        for i in range(20 if IS_LONG else 6):
            if i > 0:
                wait_until(lambda: self.stock("n2/app.db", "SELECT max(amount) FROM account") != before, "a checkpoint")
            before = self.stock("n2/app.db", "SELECT max(amount) FROM account")
            indexes.append(self.back_up(follower, f"backup-{i}.db"))
            self.check(f"backup-{i}.db")
        # Two backups may have the same state: the commit that the loop waits for reaches the file later than a backup.
        self.assertEqual(sorted(indexes), indexes)
        self.assertLess(indexes[0], indexes[-1])
        self.assertIsNone(writer.poll(), "the writer is still running")

    def test_an_address_needs_no_port_and_a_schema_may_look_like_one(self):
        (self.directory / "n1").mkdir()
        host = "127.20.%d.%d" % divmod(free_port(), 256)  # the port is fixed, so each run has an address of its own

        def program(host):
            node = connect("file:n1/app.db?vfs=dqlite&listen=" + host)
            node.execute("CREATE TABLE t AS SELECT 'main' AS x")
            node.execute("ATTACH 'file:n1/other.db?vfs=dqlite' AS ?", (host + "/schema",))
            node.execute(f"CREATE TABLE [{host}/schema].t AS SELECT 'attached' AS x")
            for name in ("app.db", "schema"):
                node.execute("SELECT dqlite_backup(?, ?)", (name, host + "/" + name))

        self.program(program, host)
        self.assertEqual(["main"], self.stock("app.db", "SELECT x FROM t"))
        self.assertEqual(["attached"], self.stock("schema", "SELECT x FROM t"))

    def test_another_process_backs_a_node_up_with_nothing_but_its_address(self):
        (self.directory / "n1").mkdir()
        (self.directory / "backup").mkdir()
        address = f"127.0.0.1:{free_port()}"
        writer = self.start(transfer_amounts, f"file:n1/app.db?vfs=dqlite&listen={address}")
        self.expect(writer, "up")
        writer.stdin.write("go\n")
        writer.stdin.flush()

        def program(address):
            shell = connect(":memory:")

            def back_up(name, target):
                try:
                    return shell.execute("SELECT dqlite_backup(?, ?)", (name, target)).fetchone()[0]
                except sqlite3.Error as error:
                    return error
            for name, target in (("app.db", "/app.db"), ("app.db", "/app.db"), ("none.db", "/none.db")):
                print(back_up("backup/" + name, address + target))
            print(back_up("backup/other.db", "127.0.0.1:1/app.db"))
            print(back_up("backup/other.db", "nonsense"))

        said = self.program(program, address).splitlines()
        size = (self.directory / "backup" / "app.db").stat().st_size
        self.assertEqual(str(size), said[0])
        for line, part in zip(said[1:], ("already exists", "no such database: 'none.db'", "cannot connect", "no replicated database")):
            self.assertIn(part, line)
        self.check("backup/app.db")
        self.assertEqual(["app.db"], os.listdir(self.directory / "backup"))

    def test_an_interrupted_backup_leaves_nothing(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            node.executemany("INSERT INTO t VALUES(randomblob(4000000))", [()] * 15)
            os.mkdir("backup")

            def interrupt():
                while not os.listdir("backup"):
                    pass
                node.interrupt()
            for i in range(100):  # it may be done before it is interrupted
                thread = threading.Thread(target=interrupt)
                thread.start()
                try:
                    node.execute("SELECT dqlite_backup('backup/app.db')").fetchall()
                    thread.join()
                    os.remove("backup/app.db")
                except sqlite3.OperationalError as error:
                    thread.join()
                    print(error.sqlite_errorname, error, os.listdir("backup"))
                    break
            print(*node.execute("SELECT count(*) FROM t").fetchone())
            node.execute("SELECT dqlite_backup('backup/app.db')").fetchall()
            print(os.listdir("backup"))

        said = self.program(program)
        self.assertEqual(["SQLITE_INTERRUPT interrupted []", "15", "['app.db']"], said.splitlines())

    @on_disk("the kill must come during a backup")
    def test_a_process_killed_in_the_middle_leaves_no_file_of_that_name(self):
        (self.directory / "n1").mkdir()
        (self.directory / "backup").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            node.executemany("INSERT INTO t VALUES(randomblob(4000000))", [()] * 15)
            print("up")
            for i in range(1000):
                node.execute("SELECT dqlite_backup(?)", (f"backup/{i}.db",)).fetchall()
                if i > 0:
                    os.remove(f"backup/{i - 1}.db")

        node = self.start(program)
        self.expect(node, "up")
        backup = self.directory / "backup"
        wait_until(lambda: list(backup.glob("[1-9]*.part")), "a second backup that is being written")
        node.kill()
        node.wait()
        for path in backup.glob("*.db"):
            self.assertEqual(["ok", "15"], self.stock(path, "PRAGMA integrity_check; SELECT count(*) FROM t"))

    def test_the_backup_api_copies_from_a_node_and_into_one(self):
        for name in ("n1", "n2"):
            (self.directory / name).mkdir()

        def program():
            def filled(page_size, rows):
                memory = sqlite3.connect(":memory:")
                memory.execute(f"PRAGMA page_size = {page_size}")
                memory.execute("CREATE TABLE t(x)")
                memory.executemany("INSERT INTO t VALUES(?)", ((i,) for i in range(rows)))
                memory.commit()
                return memory

            def describe(connection):
                return [row[0] for row in (connection.execute(sql).fetchone() for sql in
                        ("PRAGMA integrity_check", "PRAGMA page_size", "SELECT count(*) FROM t"))]
            node = connect("file:n1/app.db?vfs=dqlite")
            filled(1024, 3000).backup(node)  # nothing is there yet: it takes over the page size
            print(*describe(node))
            filled(1024, 5000).backup(node, pages=3)
            print(*describe(node), *describe(connect("file:n1/app.db?vfs=dqlite")))
            try:
                filled(4096, 10).backup(node)
            except sqlite3.OperationalError as error:
                print(error.sqlite_errorname)
            print(*describe(node))
            other = connect("file:n1/app.db?vfs=dqlite")
            other.execute("BEGIN IMMEDIATE")
            other.execute("INSERT INTO t VALUES('wins')")
            threading.Timer(0.3, other.execute, ("COMMIT",)).start()
            filled(1024, 7000).backup(node)  # waits for the write lock
            print(*describe(node))
            copy = sqlite3.connect("copy.db")
            node.backup(copy, pages=5)
            print(*describe(copy))

        said = self.program(program)
        self.assertEqual(["ok 1024 3000", "ok 1024 5000 ok 1024 5000", "SQLITE_READONLY", "ok 1024 5000", "ok 1024 7000",
                          "ok 1024 7000"], said.splitlines())

    def test_what_is_restored_through_the_backup_api_reaches_the_others(self):
        ports = {name: free_port() for name in ("n1", "n2")}
        for name in ports:
            (self.directory / name).mkdir()
        source = sqlite3.connect(self.directory / "source.db")
        source.execute("CREATE TABLE account(id INTEGER PRIMARY KEY, amount INTEGER, pad)")
        source.executemany("INSERT INTO account(amount, pad) VALUES(0, randomblob(?))", [(1000,)] * 200)
        source.commit()
        source.close()

        def program(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print("up")
            sys.stdin.readline()
            sqlite3.connect("source.db").backup(node)
            print("restored", *node.execute("SELECT dqlite_checkpoint() ->> 'index' > 0").fetchone())
            sys.stdin.readline()

        leader = self.start(program, f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{ports['n1']}")
        self.expect(leader, "up")
        follower = self.join(f"file:n2/app.db?vfs=dqlite&read=linearizable&listen=127.0.0.1:{ports['n2']}", f"127.0.0.1:{ports['n1']}")
        leader.stdin.write("go\n")
        leader.stdin.flush()
        self.expect(leader, "restored 1")
        # The connection asked for linearizable reads, so the backup has everything that was committed before it.
        self.back_up(follower, "copy.db")
        self.check("copy.db")
