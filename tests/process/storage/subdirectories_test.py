"""Databases in subdirectories of one node: which node a path belongs to, invalid names, and deleted directories."""

import os
import shutil
import unittest

from processes import NOBODY, free_port, wait_until
from sharing import TIMEOUT_S, URI, SharingTest
from tenants import ACME, create, make_plain, rows, tree, use

WITH = URI + "&subdirectories=1"
NAMES = "SELECT name FROM dqlite_databases"


class SubdirectoriesTest(SharingTest):
    def remove(self, path):
        """Renames the directory first, because the node may restore a file while the others are deleted."""
        shutil.rmtree((self.directory / path).rename(self.directory / "trash"))

    def test_hosts_and_guests_create_attach_and_drop_under_the_relative_path(self):
        host, guest = self.found(WITH), self.idle()
        self.assertEqual([], use(host, "n1/unwritten/a.db", "SELECT * FROM sqlite_schema"))
        self.assertEqual([0], host.sql("SELECT dqlite_drop('unwritten/a.db')"))
        self.assertEqual(1, host.status("feature_level"))
        self.assertEqual([], create(guest, f"n1/{ACME}"))
        self.assertEqual([], create(host, "n1/eu/b c/ü.db", 2))
        self.assertEqual(3, host.status("feature_level"))
        self.assertEqual([ACME, "app.db", "eu/b c/ü.db"], host.sql(NAMES))
        self.assertEqual([], use(host, "n1/eu/b c/ü.db", f"ATTACH 'n1/eu/../{ACME}' AS acme", "BEGIN", "INSERT INTO t VALUES(3)",
                                 "INSERT INTO acme.t VALUES(3)", "COMMIT"))
        host.kill()
        wait_until(lambda: rows(guest, f"n1/{ACME}") == [1, 3], "the guest to take over", TIMEOUT_S)
        self.assertEqual(["ok"], use(guest, f"n1/{ACME}", "SELECT DISTINCT result FROM dqlite_verify"))
        (self.directory / "n1/acme/logo.png").touch()
        for name in (ACME, self.directory / "n1/eu/b c/ü.db"):
            self.assertEqual([1], use(guest, "n1/app.db", f"SELECT dqlite_drop('{name}') > 0"))
        wait_until(lambda: tree(self.directory / "n1") == ["acme", "acme/logo.png", "app.db"], "the empty directories to go")

    def test_an_open_in_a_subdirectory_starts_the_node_even_after_the_loss_of_a_marker(self):
        host = self.found(WITH)
        create(host, f"n1/{ACME}")
        for marker in ("subdirectories", "subdirectories.copy"):
            host.kill()
            (self.node_directory / marker).unlink()
            host = self.enter(f"file:n1/{ACME}?vfs=dqlite&timeout=60000&subdirectories=0")
            self.assertEqual([1], host.rows())
            self.assertEqual(["acme", ACME, "app.db"], tree(self.directory / "n1"))

    def test_a_guest_turns_it_on_and_a_start_turns_it_off(self):
        host, guest = self.found(), self.enter(WITH)
        self.assertEqual([str(self.directory / "n1")], use(host, f"n1/{ACME}", "SELECT value FROM dqlite_status WHERE name = 'directory'"))
        guest.end()
        host.end()
        self.assertEqual([], create(self.enter(URI + "&subdirectories=0"), f"n1/{ACME}"))
        self.assertTrue((self.directory / "n1/acme/dqlite-node").exists())

    def test_a_new_node_adopts_a_file_in_a_subdirectory(self):
        make_plain(self.directory / "n1" / ACME)
        make_plain(self.directory / "n1/cut/off.db.dqlite-adopting")
        host = self.enter(WITH)
        self.assertEqual([["plain"]] * 2, [rows(host, f"n1/{name}") for name in (ACME, "cut/off.db")])
        self.assertEqual(3, host.status("feature_level"))
        self.assertEqual(["acme", ACME, "app.db", "cut", "cut/off.db"], tree(self.directory / "n1"))

    def test_without_the_parameter_both_nodes_warn_and_the_advice_works(self):
        host = self.found()
        inner = self.directory / "n1/acme"
        inner.mkdir()
        tenant = self.found(f"file:n1/{ACME}?vfs=dqlite&timeout=60000")
        tenant.insert(7)
        for program in (host, tenant):
            self.assertRegex(program.status("warning"), f"{inner} form a separate cluster .* node of {inner.parent}; .*subdirectories=1")
        guest = self.enter(WITH)
        self.assertEqual(["main.sqlite3"], use(tenant, f"n1/{ACME}", NAMES), "the nearer node wins")
        tenant.sql("SELECT dqlite_checkpoint()")
        tenant.end()
        (inner / "dqlite-node").rename(self.directory / "away")
        self.assertEqual([7], rows(guest, f"n1/{ACME}"))
        self.assertEqual([ACME, "app.db"], host.sql(NAMES))
        self.assertNotIn("separate cluster", host.status("warning") or "")

    def test_a_node_with_an_address_below_another_is_no_mistake(self):
        host = self.found()
        (self.directory / "n1/acme").mkdir()
        tenant = self.found(f"file:n1/{ACME}?vfs=dqlite&timeout=60000&listen=127.0.0.1:{free_port()}")
        self.assertNotIn("separate cluster", str([host.status("warning"), tenant.status("warning")]))

    @unittest.skipUnless(os.getuid() == 0, "needs root")
    def test_the_node_of_another_user_in_a_temporary_directory_captures_nothing(self):
        self.found(WITH).end()
        (self.directory / "n1").chmod(0o1777)
        os.chown(self.node_directory, NOBODY, NOBODY)
        (self.directory / "n1/acme").mkdir()
        self.assertEqual(["main.sqlite3"], self.found(f"file:n1/{ACME}?vfs=dqlite&timeout=60000").sql(NAMES))

    def test_no_name_from_a_uri_or_a_client_leaves_the_directory(self):
        address = f"127.0.0.1:{free_port()}"
        host = self.found(f"{WITH}&listen={address}")
        create(host, f"n1/{ACME}")
        outside = self.directory / "outside"
        make_plain(outside / "plain.db")
        (self.directory / "n1/link").symlink_to(outside)
        (self.directory / "n1/acme/link.db").symlink_to(outside / "plain.db")
        (self.directory / "n1/inner/dqlite-node").mkdir(parents=True)
        before = tree(self.directory / "n1")
        names = {"link/new.db": "symbolic link", "link/plain.db": "symbolic link", "acme/link.db": "symbolic link",
                 "dqlite-node/x.db": "invalid", "acme/dqlite-node": "invalid", "acme/dqlite-node/x.db": "invalid",
                 "d/" * 9 + "x.db": "8 subdirectories", "d" * 200 + "/" + "x" * 55: "255 bytes",
                 "acme": "directory", "app.db-journal/x.db": "collides with the database app.db"}
        for name, reason in names.items():
            self.assertIn(reason, create(host, f"n1/{name}"), name)
        for name in (*names, "../outside/new.db", "acme/../../new.db", f"{outside}/new.db", "inner/x.db", "dqlite-node", "app.db/x.db"):
            self.assertIsInstance(use(host, "n1/app.db", f"SELECT * FROM dqlite_query('{address}/{name}', 'CREATE TABLE u(x)')"), str, name)
        self.assertEqual([ACME, "app.db"], host.sql(NAMES))
        self.assertEqual((before, ["plain.db"]), (tree(self.directory / "n1"), os.listdir(outside)))
        for name in ("d/" * 8 + "x.db", "d" * 200 + "/" + "x" * 54, "wall-street-journal/x.db"):
            host.sql(f"SELECT * FROM dqlite_query('{address}/{name}', 'CREATE TABLE t AS SELECT 5 AS x')")
            self.assertEqual([5], rows(host, f"n1/{name}"))

    def test_a_client_cannot_turn_it_on(self):
        address = f"127.0.0.1:{free_port()}"
        host = self.found(f"{URI}&listen={address}")
        self.assertIn("subdirectories=1", use(host, "n1/app.db", f"SELECT * FROM dqlite_query('{address}/{ACME}', 'CREATE TABLE t(x)')"))

    def test_a_deleted_directory_comes_back_with_its_mode(self):
        host = self.found(WITH)
        (self.directory / "n1/acme").mkdir(0o700)
        create(host, f"n1/{ACME}")
        host.sql("SELECT dqlite_checkpoint()")
        self.remove("n1/acme")
        wait_until(lambda: f"dqlite_drop('{ACME}')" in (host.status("warning") or ""), "the warning", TIMEOUT_S)
        self.assertEqual(0o700, (self.directory / "n1/acme").stat().st_mode & 0o777)
        self.assertEqual([1], rows(host, f"n1/{ACME}"))

    def test_with_on_delete_drop_a_deleted_directory_is_dropped_and_a_renamed_one_keeps_its_rows(self):
        host = self.found(WITH + "&on_delete=drop")
        for name in ("eu/gone/a.db", "eu/gone/b.db", "eu/old/a.db"):
            create(host, f"n1/{name}")
        host.sql("SELECT dqlite_checkpoint()")
        self.remove("n1/eu/gone")
        wait_until(lambda: host.sql(NAMES) == ["app.db", "eu/old/a.db"], "the drops", TIMEOUT_S)
        wait_until(lambda: "such copies" in (host.status("warning") or ""), "the warning", TIMEOUT_S)
        self.assertRegex(host.status("warning"), r"dropped/eu%2Fgone%2F[ab].db.\d+'? --database .*/n1/eu/gone/[ab].db")
        for row in range(2, 10):
            use(host, "n1/eu/old/a.db", f"INSERT INTO t VALUES({row})")
        (self.directory / "n1/eu/old").rename(self.directory / "n1/new")
        self.assertEqual(list(range(1, 10)), rows(host, "n1/new/a.db"))
        wait_until(lambda: host.sql(NAMES) == ["app.db", "new/a.db"], "the drop of the old name", TIMEOUT_S)

    def test_a_cluster_from_the_archive_has_the_subdirectories_and_their_feature_level(self):
        for name in ("store", "n2", "n3", "outside"):
            (self.directory / name).mkdir()
        host = self.found(f"{WITH}&archive=./store")
        create(host, f"n1/{ACME}")
        host.sql("SELECT dqlite_archive_now()")
        host.end()
        restore = "restore_from=./store&restore=latest"
        restored = self.enter(f"file:n2/app.db?vfs=dqlite&timeout=60000&{restore}")
        self.assertEqual(([1], 3), (rows(restored, f"n2/{ACME}"), restored.status("feature_level")))
        (self.directory / "n3/acme").symlink_to("../outside")
        self.assertIn("symbolic link", rows(self.idle(), f"n3/app.db?{restore}"))
        self.assertEqual([], os.listdir(self.directory / "outside"))
