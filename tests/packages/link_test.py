"""Programs in C and C++ that link the libsqlite-quorum.a of the .deb. tests/integration/languages/linked_test.py has other languages."""

import re

from cluster import REPOSITORY
from installed import HERE, VERSION, debian_package
from linked import LinkedTest
from manual import blocks


def routines_in(text):
    code = re.sub(r'//.*|/\*[\s\S]*?\*/|"(?:\\.|[^"\\\n])*"', "", text)
    return set(re.findall(r"(?:\bsqlite3_(?:api->)?|\bapi->|\bapi\.)(\w+)", code))


class LinkTest(LinkedTest):
    def install(self):
        self.output("dpkg-deb", "--extract", debian_package(), ".")

    def compile(self, compiler, source, *flags):
        self.output(compiler, "-Wall", "-Wpedantic", "-Werror", "-o", "program", source, *flags)
        return "./program"

    def compile_registering(self):
        return self.compile("cc", HERE / "registering.c", *self.flags("sqlite-quorum", "sqlite3"))

    def test_only_two_symbols_are_shared_with_the_program(self):
        archive, = {path.resolve() for path in self.prefix.rglob("libsqlite-quorum.a")}
        self.assertEqual(["dqlite_register", "sqlite3_dqlite_init"],
                         self.output("nm", "--extern-only", "--defined-only", "--just-symbols", archive).split())
        self.assertIn("no section groups", self.output("readelf", "--section-groups", archive))
        needed = self.output("nm", "--undefined-only", "--just-symbols", archive).split()
        self.assertEqual([], [name for name in needed if re.match("uv_|SSL_|EVP_|LZ4_|XML_|_Zn|_Zd|_Z[A-Z]*St|__gxx|__wrap_|__real_", name)])
        self.assertEqual(f"{VERSION}\n", self.output("pkg-config", "--modversion", "sqlite-quorum"))

    def test_the_table_has_every_routine_that_the_extension_uses(self):
        header = self.output("cc", "-E", "-dM", "-include", "sqlite3ext.h", "-")
        routines = set(re.findall(r"#define sqlite3_(\w+) sqlite3_api->", header))
        sources = [path for module in ("vfs", "extension") for path in (REPOSITORY / module).rglob("*")
                   if path.suffix in (".h", ".cc") and path.relative_to(REPOSITORY).parts[1] not in ("programs", "open_plan.cc")]
        used = routines & set().union(*(routines_in(path.read_text()) for path in sources))
        self.assertIn("txn_state", used)
        self.assertEqual(set(), used - set(re.findall(r"LINK\((\w+)\)", (REPOSITORY / "packaging/link/register.c").read_text())))

    def test_the_example_builds_with_cmake_and_reports_errors(self):
        self.output("cmake", "-S", "c", "-B", "build", "-G", "Ninja", f"-DCMAKE_PREFIX_PATH={self.prefix}")
        self.output("cmake", "--build", "build")
        self.check_single_node("build/notes")
        self.assertIn("did you mean DQLITE_DATABASE?", self.output("build/notes", "notes.db", code=1, DQLITE_DATABSE="notes.db"))

    def test_the_static_example_survives_a_killed_leader_with_tls_and_host_names(self):
        program = self.compile("cc", "c/notes.c", "-static", *self.flags("--static", "sqlite-quorum", "sqlite3"))
        self.check_is_static(program)
        self.output(self.prefix / "bin/dqlite-ctl", "key", "cluster.key")
        self.check_survives_a_killed_leader(program, host="localhost", parameters="&tls=cluster.key")

    def test_the_commands_of_the_manual(self):
        self.output("sh", "-ec", *blocks("link.md", "Build"))
        self.check_is_static("notes-static")
        self.check_single_node("./notes")
        self.assertEqual([(self.directory / "rust/build.rs").read_text()], blocks("link.md", "Build", "rust"))

    def test_a_program_keeps_its_own_libraries(self):
        self.output("c++", "-c", "-o", "own.o", HERE / "own_libraries.cc", *self.flags("sqlite-quorum"))
        shared = self.flags("sqlite-quorum", "sqlite3", "libuv", "libcrypto")
        static = ["-static", *self.flags("--static", "sqlite-quorum", "sqlite3", "libuv-static", "libcrypto")]
        for name, flags in (("shared", shared), ("static", static)):
            with self.subTest(name):
                (self.directory / name).mkdir()
                self.output("c++", "-o", f"{name}/own", "own.o", "-Wl,--wrap=malloc", *flags)
                self.assertEqual("ok\n", self.output("env", "-C", name, "./own"))

    def test_a_sqlite_beside_the_library_does_not_replace_that_of_the_program(self):
        description, = self.prefix.rglob("sqlite-quorum.pc")
        (description.parent.parent / "libsqlite3.so").write_text("not the program's library")
        (self.prefix / "include/sqlite3.h").write_text("#error not the program's header\n")
        self.check_single_node(self.compile("cc", "c/notes.c", *self.flags("sqlite-quorum", "sqlite3")))

    def test_a_thread_waits_for_the_registration_that_another_has_begun(self):
        wraps = "-Wl,--wrap=sqlite3_vfs_find,--wrap=sqlite3_auto_extension"
        self.output("cc", "-o", "overtaken", HERE / "overtaken.c", wraps, *self.flags("sqlite-quorum", "sqlite3"))
        self.assertEqual("ok\n", self.output("./overtaken"))

    def test_registration(self):
        program = self.compile_registering()
        with self.subTest("an automatic extension runs before later ones, and reads the environment once"):
            self.assertEqual("no such vfs: dqlite\nok\nok\n2\nok\n", self.output(program, "automatic"))
            self.assertEqual(8 * "ok\n" + "8\n", self.output(program, "automatic-threads"))

        with self.subTest("the cause of a failure is in SQLite's error log"):
            self.assertEqual("dqlite_register failed: unknown variable DQLITE_DATABSE; did you mean DQLITE_DATABASE?\n14\n",
                             self.output(program, "log", DQLITE_DATABSE="app.db"))

        with self.subTest("threads register one copy"):
            (self.directory / "threads").mkdir()
            self.assertEqual(9 * "ok\n" + "1\n", self.output("env", "-C", "threads", "../program", "threads", DQLITE_DATABASE="app.db"))

        with self.subTest("dqlite-run adds no second copy"):
            (self.directory / "run").mkdir()
            launch = ["env", "-C", "run", self.prefix / "bin/dqlite-run", "--database", "app.db", "--timeout", "60s", "--", "../program"]
            self.assertEqual(9 * "ok\n" + "1\n", self.output(*launch, "threads"))
            self.assertEqual("ok\n0\nok\n1\n", self.output(*launch, "late"))

    def test_a_program_without_sqlite_gets_an_error(self):
        (self.directory / "main.c").write_text("#include <sqlite_quorum.h>\nint main(void) { return dqlite_register(); }\n")
        self.output(self.compile("cc", "main.c", *self.flags("sqlite-quorum")), code=21)  # SQLITE_MISUSE
