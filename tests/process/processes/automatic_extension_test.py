"""dqlite.so as an automatic extension of SQLite, and after the connection that loaded it was closed."""

import ctypes
import os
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
