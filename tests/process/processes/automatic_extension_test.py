"""dqlite.so as an automatic extension of SQLite, after the connection that loaded it was closed, and beside a copy of itself."""

import ctypes
import os
import shutil
import sqlite3

from cluster import EXTENSION
from processes import ScratchTest


class AutomaticExtensionTest(ScratchTest):
    def test_later_extensions_run_and_the_environment_is_read_once(self):
        def program(path):
            sqlite = ctypes.CDLL("libsqlite3.so.0")
            later = ctypes.CFUNCTYPE(ctypes.c_int)(lambda: print("later") or 0)
            sqlite.sqlite3_auto_extension(ctypes.CDLL(path).sqlite3_dqlite_init)
            sqlite.sqlite3_auto_extension(later)

            read_write, extended_codes = 0x2, 0x2000000
            print(sqlite.sqlite3_open_v2(b":memory:", ctypes.byref(ctypes.c_void_p()), read_write | extended_codes, None))
            os.environ["DQLITE_DATABSE"] = "app.db"  # a load would refuse this name
            print(sqlite3.connect(":memory:").execute("SELECT dqlite_version() IS NOT NULL").fetchone())

        self.assertEqual("later\n0\nlater\n(1,)\n", self.program(program, str(EXTENSION)))

    def test_the_library_outlives_the_connection_that_loaded_it(self):
        def program(path):
            loader = sqlite3.connect(":memory:")
            loader.enable_load_extension(True)
            loader.load_extension(path)
            loader.close()
            print(sqlite3.connect("file:app.db?vfs=dqlite&timeout=60s", uri=True).execute("SELECT count(*) FROM sqlite_master").fetchone())

        self.assertEqual("(0,)\n", self.program(program, str(EXTENSION)))

    def test_the_loaded_library_serves_when_a_copy_of_it_is_loaded(self):
        def program(path, copy):
            early = sqlite3.connect(":memory:")
            loader = sqlite3.connect(":memory:")
            loader.enable_load_extension(True)
            loader.load_extension(path)
            before = sqlite3.connect("file:app.db?vfs=dqlite&timeout=60s", uri=True, isolation_level=None)
            before.execute("CREATE TABLE t AS SELECT 1 AS x")

            early.enable_load_extension(True)
            early.load_extension(copy)
            after = sqlite3.connect("file:app.db?vfs=dqlite&timeout=60s", uri=True, isolation_level=None)
            after.execute("INSERT INTO t VALUES(2)")
            print(before.execute("SELECT sum(x) FROM t").fetchone(), after.execute("SELECT count(*) FROM dqlite_cluster").fetchone(),
                  early.execute("SELECT dqlite_version() IS NOT NULL").fetchone())

        (self.directory / "other").mkdir()
        copy = shutil.copy(EXTENSION, self.directory / "other")
        self.assertEqual("(3,) (1,) (1,)\n", self.program(program, str(EXTENSION), copy))
