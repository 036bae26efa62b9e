"""The shared library as another process sees it: what it exports, needs, prints and leaves alone."""

import ctypes
import os
import re
import sqlite3
import subprocess
import sysconfig
import threading

import pytest

from child import connect, last_error
from build_settings import require_static, runs_on_old_glibc
from cluster import REPOSITORY
from processes import EXTENSION, ScratchTest, free_port, wait_until

PRELOAD = EXTENSION.with_name("dqlite-preload.so")
BINARIES = (EXTENSION, PRELOAD, EXTENSION.with_name("dqlite-run"), EXTENSION.with_name("dqlite-ctl"))
C_LIBRARY = {"libc", "libm", "libdl", "libpthread", "ld-linux-x86-64", "ld-linux-aarch64", "linux-vdso"}


def output(*command, **options):
    return subprocess.run(command, check=True, capture_output=True, text=True, **options).stdout


def exports(file):
    return output("nm", "-D", "--defined-only", "--just-symbols", file).split()


class LibraryTest(ScratchTest):
    def test_only_the_entry_point_is_exported(self):
        self.assertEqual(["sqlite3_dqlite_init"], exports(EXTENSION))

    def test_the_preloaded_library_exports_only_what_it_intercepts(self):
        opening = ("dlmopen dlopen sqlite3_open sqlite3_open16 sqlite3_open_v2 open open64 openat openat64 __open_2 __open64_2 __openat_2 "
                   "__openat64_2 fopen fopen64 freopen freopen64")
        starting = "execl execle execlp execv execve execveat execvp execvpe fexecve popen posix_spawn posix_spawnp system"
        self.assertEqual({"dqlite_run_has_created", "dqlite_run_report", "dqlite_run_report_failed_open", "dqlite_run_report_load"},
                         set(exports(PRELOAD)) - {*opening.split(), *starting.split()})

    def test_it_needs_the_c_library_alone(self):
        require_static()
        for file in BINARIES:
            needed = set(re.findall(r"([\w+-]+)\.so\b", output("ldd", file)))
            self.assertIn("libc", needed)
            self.assertEqual(set(), needed - C_LIBRARY, file)

    def test_k34_it_has_no_text_relocations_and_one_folder_knows_openssl(self):
        self.assertNotIn("TEXTREL", output("readelf", "--dynamic", EXTENSION))
        sources = (path for module in ("codec", "raft", "vfs", "extension") for path in (REPOSITORY / module).rglob("*.[ch]*"))
        including = {path.relative_to(REPOSITORY) for path in sources if "#include <openssl/" in path.read_text()}
        self.assertEqual({("raft/tls", ".cc")}, {(str(path.parent), path.suffix) for path in including})

    def test_it_takes_no_symbol_from_the_application(self):
        """The exceptions are weak hooks of gcc, for profiling and transactional memory, and of zstd, for tracing."""
        require_static()
        imports = output("nm", "-D", "--undefined-only", "--just-symbols", EXTENSION).split()
        self.assertEqual([], [name for name in imports if not re.search("@GLIBC_|^(__gmon_start__|_ITM_|_ZGTt|ZSTD_trace_)", name)])

    def test_it_runs_from_glibc_2_31_on(self):
        if not runs_on_old_glibc():
            self.skipTest("needs a static build with glibc 2.35 to 2.37, as on Debian 12")
        for file in BINARIES:
            self.assertLessEqual(max(map(int, re.findall(r"GLIBC_2\.([0-9]+)", output("objdump", "-T", file)))), 31, file)

    def test_an_installation_is_stripped_and_does_not_write_into_the_library_of_a_running_node(self):
        install = ["cmake", "--install", EXTENSION.parent, "--prefix", self.directory]
        output(*install)
        library, = self.directory.rglob("dqlite.so")
        self.assertNotIn(".symtab", output("readelf", "--sections", library))
        with library.open() as in_use:
            output(*install)
            self.assertEqual(0, os.fstat(in_use.fileno()).st_nlink)

    def test_installed_it_is_found_by_its_bare_name(self):
        root = self.directory / "root"
        output("cmake", "--install", EXTENSION.parent, env=dict(os.environ, DESTDIR=str(root)))
        installed = list(root.rglob("dqlite.so"))
        self.assertEqual(1, len(installed))
        # The system's loader searches these folders, so `.load dqlite` needs no path.
        folders = ["lib", "lib/" + sysconfig.get_config_var("MULTIARCH") if os.path.exists("/etc/debian_version") else "lib64"]
        self.assertIn(str(installed[0].parent.relative_to(root / "usr")), folders)
        said = output("sqlite3", ":memory:", ".load dqlite", "SELECT dqlite_version()",
                      env=dict(os.environ, LD_LIBRARY_PATH=str(installed[0].parent)))
        self.assertRegex(said, r"^\d+\.\d+\.\d+\n$")

    @pytest.mark.release
    def test_it_is_not_built_with_a_library_whose_checksums_are_others(self):
        """XXH3 gave other values before xxHash 0.8, and checks everything on disks and in logs."""
        (self.directory / "libxxhash.pc").write_text("Name: xxhash\nDescription: an old one\nVersion: 0.7.4\n")
        done = subprocess.run(["cmake", "-G", "Ninja", "-S", REPOSITORY, "-B", self.directory / "build"], text=True, capture_output=True,
                              env=dict(os.environ, PKG_CONFIG_PATH=str(self.directory)))
        self.assertNotEqual(0, done.returncode)
        self.assertIn("libxxhash>=0.8", done.stdout.replace(" ", ""))

    def test_threads_begin_with_the_first_open_block_signals_and_close_their_files_on_exec(self):
        (self.directory / "n1").mkdir()

        def program():
            def tasks():
                return set(os.listdir("/proc/self/task"))
            before = tasks()
            connect(":memory:")
            print(len(tasks() - before))
            files = set(os.listdir("/proc/self/fd"))
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            own = tasks() - before
            print(len(own) > 0)

            def field(path, name):
                return next(line.split()[1] for line in open(path) if line.startswith(name))
            catchable = (1 << 64) - 1 & ~(1 << 8 | 1 << 18) & ~(3 << 31)  # all but SIGKILL, SIGSTOP and the two of libc
            print([task for task in own if ~int(field(f"/proc/self/task/{task}/status", "SigBlk:"), 16) & catchable])
            print([os.readlink(f"/proc/self/fd/{fd}") for fd in set(os.listdir("/proc/self/fd")) - files
                   if os.path.exists(f"/proc/self/fdinfo/{fd}")
                   and not int(field(f"/proc/self/fdinfo/{fd}", "flags:"), 8) & os.O_CLOEXEC])

        said = self.program(program)
        self.assertEqual("0\nTrue\n[]\n[]\n", said)

    def test_threads_may_open_an_existing_file_at_once(self):
        def program():
            def open_it(uri, barrier, said):
                barrier.wait()
                try:
                    said.append(connect(uri).execute("SELECT count(*) FROM t").fetchone()[0])
                except sqlite3.Error:
                    said.append(last_error())
            for name in ("n1", "n2", "n3", "n4", "n5"):
                os.mkdir(name)
                stock = sqlite3.connect(name + "/app.db", isolation_level=None)
                stock.execute("CREATE TABLE t(x)")
                stock.execute("INSERT INTO t VALUES(randomblob(20000000))")  # its adoption takes a while
                stock.close()
                barrier, said = threading.Barrier(2), []
                both = [threading.Thread(target=open_it, args=(f"file:{name}/app.db?vfs=dqlite", barrier, said)) for _ in range(2)]
                for thread in both:
                    thread.start()
                for thread in both:
                    thread.join()
                print(said)

        said = self.program(program)
        self.assertEqual("[1, 1]\n" * 5, said)

    def test_it_prints_nothing(self):
        """This holds when it works, when it refuses, when the leader is gone, and at the end of the process."""
        (self.directory / "n1").mkdir()
        said = subprocess.run(["sqlite3", ":memory:"], cwd=self.directory, capture_output=True, text=True, input=f"""
.load '{EXTENSION.with_suffix('')}'
.open 'file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}'
CREATE TABLE t(x);
.open :memory:
.open 'file:n1/app.db?vfs=dqlite'
SELECT dqlite_stop();
.quit
""")
        self.assertEqual(("\n", ""), (said.stdout, said.stderr))

    def test_a_file_may_be_named_in_every_way_that_sqlite_takes(self):
        (self.directory / "n1").mkdir()
        (self.directory / "link").symlink_to("n1")

        def program():
            here = os.getcwd()
            connect("file:n1/a%3Fb.db?vfs=dqlite").execute("CREATE TABLE t(x)")
            for name in ("file:./n1/a%3Fb.db", "file:n1//a%3fb.db", "file:link/a%3Fb.db", f"file://{here}/n1/a%3Fb.db",
                         f"file://localhost{here}/n1/a%3Fb.db", "file:n%31/a%3Fb.db"):
                connect(name + "?vfs=dqlite&&_fk=1&#fragment").execute("INSERT INTO t VALUES(?)", (name,))
            os.chdir("n1")
            node = connect("file:a%3Fb.db?vfs=%64qlite")
            print(node.execute("SELECT count(*) FROM t").fetchone()[0], sorted(os.listdir(".")))
            print(node.execute("SELECT count(*) FROM dqlite_status WHERE name = 'database'").fetchone()[0])

        said = self.program(program)
        self.assertEqual("6 ['a?b.db', 'dqlite-node']\n1\n", said)

    def test_a_uri_where_none_is_expected_does_not_become_a_plain_file_unnoticed(self):
        """Debian's SQLite always accepts URIs, which is rare elsewhere."""
        def program():
            library = ctypes.CDLL("libsqlite3.so.0")
            SQLITE_CONFIG_URI = 17
            if library.sqlite3_shutdown() or library.sqlite3_config(SQLITE_CONFIG_URI, 0):
                raise SystemExit("not possible")
            connect(":memory:")
            name = "file:app.db?vfs=dqlite&listen=127.0.0.1:9001"
            for _ in range(2):
                try:
                    sqlite3.connect(name)
                except sqlite3.Error as error:
                    print("uri=True" in str(error))
            stock = sqlite3.connect("plain")
            stock.execute("CREATE TABLE t(x)")
            os.rename("plain", name)
            print(sqlite3.connect(name).execute("SELECT count(*) FROM t").fetchone()[0])

        said = self.program(program)
        self.assertEqual("True\nTrue\n0\n", said)

    def test_a_misspelt_vfs_does_not_give_a_plain_file_unnoticed(self):
        def program():
            for parameter in ("VFS=dqlite", "vsf=dqlite", "%20vfs=DQLITE", "name=dqlite", "vsf=other"):
                try:
                    connect("file:app.db?" + parameter)
                    print("plain")
                except sqlite3.Error as error:
                    print(str(error).rpartition("; ")[2].partition(" (")[0])

        said = self.program(program)
        self.assertEqual(3 * ["add vfs=dqlite"] + 2 * ["plain"], said.splitlines())

    def test_an_sqlite_that_hands_over_no_routines_is_refused(self):
        self.assertEqual("1\n", self.program(lambda: print(ctypes.CDLL(str(EXTENSION)).sqlite3_dqlite_init(None, None, None))))

    def test_a_connection_may_be_opened_and_closed_per_request(self):
        (self.directory / "n1").mkdir()

        def program():
            uri = "file:n1/app.db?vfs=dqlite"
            connect(uri).execute("CREATE TABLE t(x)")

            def count(folder):
                return len(os.listdir("/proc/self/" + folder))
            for request in range(20):
                node = connect(uri)
                node.execute("INSERT INTO t VALUES(?)", (request,))
                node.close()
            threads, files = count("task"), count("fd")
            for request in range(200):
                node = connect(uri)
                node.execute("INSERT INTO t VALUES(?)", (request,))
                node.close()
            # A checkpoint has a file open for a moment.
            wait_until(lambda: count("task") <= threads and count("fd") <= files, "the former numbers of threads and descriptors")
            print(connect(uri).execute("SELECT count(*) FROM t").fetchone())

        said = self.program(program)
        self.assertEqual("(220,)\n", said)

    def test_a_large_transaction_does_not_make_the_heaps_of_the_process_keep_more(self):
        """The C library's threshold for this rises when a large block is freed that came from the system
        (mallopt(3), M_MMAP_THRESHOLD)."""
        require_static("libstdc++")
        (self.directory / "n1").mkdir()

        def program():
            c = ctypes.CDLL(None)
            c.malloc.restype = ctypes.c_void_p

            def come_from_the_system():  # blocks of 140000 bytes, once gaps are filled: each has pages of its own, with a header before it
                blocks = [c.malloc(ctypes.c_size_t(140000)) for _ in range(500)]
                return {block % 4096 for block in blocks[-10:]} == {16}
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            print(come_from_the_system())
            for _ in range(3):
                node.execute("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000)"
                             " INSERT INTO t SELECT randomblob(100) FROM n")
            node.execute("SELECT dqlite_checkpoint()").fetchall()
            print(come_from_the_system())

        said = self.program(program)
        self.assertEqual("True\nTrue\n", said)
