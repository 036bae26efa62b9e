"""dqlite-run with programs and modules that bring their own SQLite. tests/integration/builds tries many more builds of it."""

import os
import random
import re
import shutil
import sqlite3

import pytest

from launching import RUN, STATE, LaunchingTest
from processes import EXTENSION, PYTHON

LINKED_IN = ("-s", "-l:libsqlite3.a", "-lm")
CANNOT_OPEN = "unable to open database file\n"
OPEN = "open=n1/app.db"
# Empties its environment, and starts ./program with the function that is named.
STARTING = """#define _GNU_SOURCE
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#define IS(name) (strcmp(words[1], name) == 0)
#define STEPS "open=:memory:", "SELECT 1"
int main(int count, char** words) {
  char* arguments[] = {"program", STEPS, NULL};
  const char* command = "./program open=:memory: 'SELECT 1'";
  pid_t child = 0;
  clearenv();
  putenv("PATH=/missing:.");
  if (IS("execve")) execve("program", arguments, environ);
  if (IS("execv")) execv("program", arguments);
  if (IS("execvp")) execvp("program", arguments);
  if (IS("execvpe")) execvpe("program", arguments, environ);
  if (IS("execl")) execl("program", "program", STEPS, (char*)NULL);
  if (IS("execlp")) execlp("program", "program", STEPS, (char*)NULL);
  if (IS("execle")) execle("program", "program", STEPS, (char*)NULL, environ);
  if (IS("fexecve")) fexecve(open("program", O_RDONLY), arguments, environ);
  if (IS("execveat")) execveat(open(".", O_RDONLY), "program", arguments, environ, 0);
  if (IS("posix_spawn")) return posix_spawn(&child, "program", NULL, NULL, arguments, environ) || wait(NULL) != child;
  if (IS("posix_spawnp")) return posix_spawnp(&child, "program", NULL, NULL, arguments, environ) || wait(NULL) != child;
  if (IS("system")) return system(command) != 0;
  return !IS("popen") || pclose(popen(command, "w")) != 0;
}"""
# Code and constants of 32 MB each, which the program never uses.
PADDING = r"""__asm__(".pushsection .padding_code, \"ax\"; .zero 32 << 20; .popsection");
__asm__(".pushsection .padding_data, \"a\"; .zero 32 << 20; .popsection");"""
# Runs its arguments, and prints their peak memory in KB. The peak of a direct child would include the memory of the test.
PEAK_MEMORY = """#include <stdio.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
int main(int count, char** words) {
  struct rusage usage;
  int status = 1;
  if (fork() == 0) return execv(words[1], words + 1);
  wait4(-1, &status, 0, &usage);
  printf("%ld\\n", usage.ru_maxrss);
  return status != 0;
}"""
WRAPPER = """#include <sqlite3.h>
#include <stdio.h>
static int open_wrapped(sqlite3_vfs* own, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  sqlite3_vfs* inner = own->pAppData;
  const int code = inner->xOpen(inner, name, file, flags, out_flags);
  if (code == SQLITE_OK && (flags & SQLITE_OPEN_READWRITE) && (flags & (SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_WAL))) printf("wrapped %s\\n", name);
  return code;
}
void run_step(const char* step);
int __wrap_main(int count, char** steps) {
  sqlite3_vfs* inner = sqlite3_vfs_find(NULL);
  sqlite3_vfs* own = sqlite3_malloc(sizeof *own);
  *own = *inner;
  own->pAppData = inner, own->zName = NAME, own->xOpen = open_wrapped;
  sqlite3_vfs_register(own, 1);
  for (int i = 1; i < count; i++) run_step(steps[i]);
  return 0;
}"""


@pytest.mark.xdist_group("own_sqlite")  # one worker links each program once
class OwnSqliteTest(LaunchingTest):
    def program(self, *flags, name="program"):
        return self.compile(name, *flags, *LINKED_IN, source="own_sqlite.c")

    def wrapped(self, vfs):
        """Returns a program whose default VFS has this name, and prints each database that it opens successfully."""
        (self.directory / "wrapper.c").write_text(WRAPPER)
        return self.program("wrapper.c", f'-DNAME="{vfs}"', "-Wl,--wrap=main", name="wrapped")

    def damaged_program(self):
        """The version's text and number differ, so the search accepts no table, as in a SQLite without extensions."""
        program = self.directory / self.program()
        program.write_bytes(program.read_bytes().replace(f"{sqlite3.sqlite_version}\0".encode(), b"9" * len(sqlite3.sqlite_version) + b"\0"))
        return program

    def run_launcher(self, *words):
        done = self.execute(RUN, "--database", "n1/app.db", *words)
        return done.returncode, done.stdout, done.stderr


class LinkedInTest(OwnSqliteTest):
    def test_a_stripped_program_replicates_after_it_has_configured_sqlite(self):
        for flags in ([], ["-no-pie"], ["-rdynamic"]):
            self.assertEqual("new\n", self.launched(self.program(*flags), OPEN, STATE))

    def test_neither_the_start_nor_the_open_reads_all_of_a_large_program(self):
        """Each page of a mapped file that is read counts as memory of the process."""
        (self.directory / "peak.c").write_text(PEAK_MEMORY)
        self.output("cc", "-o", "peak", "peak.c")
        (self.directory / "padding.c").write_text(PADDING)

        def peak_mb(program):
            state, peak_kb = self.output("./peak", RUN, "--database", "n1/app.db", "--", program, OPEN, STATE).split()
            self.assertEqual("new", state)
            return int(peak_kb) / 1024

        small_mb = peak_mb(self.program())
        large_mb = peak_mb(self.program("padding.c", "-fPIE", "-pie", "-Wl,-z,separate-code", name="large"))
        self.assertLess(large_mb, small_mb + 16)

    def test_a_child_replicates_the_files_of_a_directory(self):
        self.assertEqual("new\n", self.launched("env", "-i", self.program(), "open=n1/other.db", STATE, database="n1/"))

    def test_a_database_is_found_through_a_link(self):
        (self.directory / "link.db").symlink_to("n1/app.db")
        self.assertEqual("new\n", self.launched(self.program(), OPEN, STATE, database="link.db"))

    def test_a_child_may_name_another_database(self):
        (self.directory / "n2").mkdir()
        self.assertEqual("new\n", self.launched("env", "DQLITE_DATABASE=n2/b.db", self.program(), "open=n2/b.db", STATE))

    def test_the_program_may_shut_sqlite_down(self):
        self.assertEqual("new\n" * 3, self.launched(self.program(), *[OPEN, STATE, "restart"] * 3))

    def test_threads_may_make_the_first_open_at_once(self):
        program = self.program()
        for uri in ("n1/app.db", "file:n1/app.db?cache=shared") * 3:
            self.assertEqual("replicated\n" * 8, self.launched(program, f"race={uri}"))

    def test_an_earlier_connection_attaches_the_replicated_database(self):
        program = self.program()
        self.launched(program, "open=:memory:", "ATTACH 'n1/app.db' AS app; CREATE TABLE app.t AS SELECT 7")
        self.assertTrue(self.has_node("n1"))
        self.assertEqual("7\n", self.launched(program, OPEN, "SELECT * FROM t"))

    def test_an_in_memory_database_stays_shared_across_the_load(self):
        memory = "open=file::memory:?cache=shared"
        self.assertEqual("7\n", self.launched(self.program(), memory, "CREATE TABLE t AS SELECT 7", OPEN, memory, "SELECT * FROM t"))

    def test_an_existing_database_with_a_wal_is_adopted(self):
        self.output(PYTHON, "-c", "import os, sqlite3; db = sqlite3.connect('n1/app.db'); db.executescript("
                    "'PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 7'); os._exit(0)")
        self.assertEqual("7\nleader\n", self.launched(self.program(), OPEN, "INSERT INTO t VALUES(8); SELECT min(\"7\") FROM t", STATE))

    def test_the_program_may_still_load_its_own_copy_of_the_extension(self):
        copy = shutil.copy(EXTENSION, self.directory)
        self.assertEqual("new\n", self.launched(self.program(), "open=:memory:", f"load={copy}", OPEN, STATE, options=["--log", "n1/log"]))

    def test_a_uri_keeps_a_file_of_the_directory_plain_even_in_the_first_open(self):
        self.launched(self.program(), "open=file:n1/plain.db?vfs=unix", "CREATE TABLE t(x)", database="n1/")
        self.assertFalse(self.has_node("n1"))

    def test_another_vfs_is_refused(self):
        _, output, errors = self.run_launcher(self.program(), "vfs=unix-excl", OPEN)
        self.assertIn("opens it through the VFS 'unix-excl'", output)
        self.assertIn("opens it through the VFS 'unix-excl'", errors)

    def test_another_default_vfs_is_refused_every_time(self):
        for program, *choice in ((self.program(), "default=unix-excl"), (self.wrapped("encrypting"),)):
            _, output, errors = self.run_launcher(program, *choice, OPEN, OPEN, "open=:memory:", "ATTACH 'n1/app.db' AS app")
            self.assertEqual(CANNOT_OPEN * 2 + "unable to open database: n1/app.db\n", output)
            self.assertIn("the program has chosen another default VFS", errors)
        self.assertFalse(self.database.exists())
        advised = re.search(r"load the extension (\S+) on a connection to :memory:", errors)[1]
        self.assertEqual("new\n", self.launched(program, "open=:memory:", f"load={advised}", OPEN, STATE))

    def test_a_copy_of_the_default_vfs_is_reached(self):
        self.assertEqual("leader\n" * 2, self.launched(self.program(), "copy", "default=copy", OPEN, "CREATE TABLE t(x)", STATE, OPEN, STATE))

    def test_the_vfs_of_libsql_opens_only_plain_files(self):
        program = self.wrapped("multipleciphers-unix")
        self.assertRegex(self.output(RUN, "--check", "--", program), "can be reached.*cannot have an encryption key")
        _, output, errors = self.run_launcher(program, OPEN, "CREATE TABLE t(x)", OPEN, STATE, "open=other.db", "SELECT 1")
        self.assertEqual((f"leader\nwrapped {self.directory}/other.db\n1\n", ""), (output, errors))

    def test_threads_may_make_the_first_open_through_the_vfs_of_libsql_at_once(self):
        program = self.wrapped("multipleciphers-unix")
        for _ in range(5):
            self.assertEqual("replicated\n" * 8, self.launched(program, "race=n1/app.db"))

    def test_the_vfs_of_libsql_is_not_bypassed_once_another_database_may_have_a_key(self):
        _, output, errors = self.run_launcher(self.wrapped("multipleciphers-unix"), "open=other.db", OPEN)
        self.assertTrue(output.endswith(CANNOT_OPEN), output)
        self.assertIn("the program has chosen another default VFS", errors)

    def test_a_program_that_has_loaded_the_extension_gets_no_plain_file_after_a_shutdown(self):
        _, output, errors = self.run_launcher(self.program(), "open=:memory:", f"load={EXTENSION}", "restart", OPEN, "open=other.db", "SELECT 1")
        self.assertEqual(f"{CANNOT_OPEN}1\n", output)
        self.assertIn("has loaded dqlite.so itself", errors)

    def test_a_new_vfs_is_not_mistaken_for_a_shutdown(self):
        self.assertEqual("new\n", self.launched(self.program(), OPEN, "copy", "set=DQLITE_DATABASE=other.db", OPEN, STATE))

    def test_the_program_may_name_another_database_before_its_first_open(self):
        self.assertEqual("new\n", self.launched(self.program(), "set=DQLITE_DATABASE=b.db", "open=b.db", STATE))

    def test_a_path_from_an_env_file_may_end_with_a_carriage_return(self):
        self.assertEqual("new\n", self.output(RUN, self.program(), f"{OPEN}\r", STATE, DQLITE_DATABASE="n1/app.db\r"))

    def test_the_reason_of_a_failed_open_is_printed(self):
        _, output, errors = self.run_launcher("--listen", "127.0.0.1:x", self.program(), OPEN, OPEN)
        self.assertEqual(CANNOT_OPEN * 2, output)
        self.assertRegex(errors, r"\Adqlite-run: cannot open a database .*127.0.0.1:x.*\n\Z")

    def test_a_wrong_path_is_pointed_out_once(self):
        _, output, errors = self.run_launcher(self.program(), "open=n1/ap.db", "SELECT 1", "open=n1/ap.db")
        self.assertEqual("1\n", output)
        self.assertRegex(errors, r"\Adqlite-run: warning .*/n1/ap.db is opened for writing but is not replicated.*/n1/app.db\n\Z")


class ModuleTest(OwnSqliteTest):
    def module(self, *flags, name="module.so"):
        return self.program("-shared", "-fPIC", "-Wl,--exclude-libs,ALL", *flags, name=name)

    def python(self, code):
        return self.run_launcher(PYTHON, "-uc", f"import ctypes, os\nOPEN, STATE = {OPEN.encode()}, {STATE.encode()}\n{code}")

    def test_a_module_replicates_however_it_is_bound(self):
        self.module()
        for mode in ("os.RTLD_LOCAL", "os.RTLD_GLOBAL", "os.RTLD_DEEPBIND"):
            self.assertEqual((0, "new\n", ""), self.python(f"run = ctypes.CDLL('./module.so', {mode}).run_step; run(OPEN); run(STATE)"))

    def test_a_caller_through_dlsym_replicates(self):
        self.assertEqual((0, "0 0\n", ""), self.python("""sqlite, db = ctypes.CDLL('libsqlite3.so.0'), ctypes.c_void_p()
print(sqlite.sqlite3_open(b'n1/app.db', ctypes.byref(db)), sqlite.sqlite3_exec(db, STATE, None, None, None))"""))

    def test_the_sqlite_that_opens_the_database_gets_the_extension_and_the_other_is_refused(self):
        shutil.copy(self.directory / self.module(), self.directory / "other.so")
        _, output, errors = self.python("""first, second = (ctypes.CDLL(name).run_step for name in ('./other.so', './module.so'))
first(b'open=:memory:'); second(OPEN); second(STATE); first(OPEN); first(b'open=other.db'); first(b'CREATE TABLE t(x); SELECT 1')""")
        self.assertEqual(f"new\n{CANNOT_OPEN}1\n", output)
        self.assertRegex(errors, r"\Adqlite-run: cannot open a database .*two copies of SQLite.*\n\Z")

    def two_copies(self, *steps):
        """Runs each step in the shared SQLite or in a module's own."""
        self.module()
        self.compile("shared.so", "-shared", "-fPIC", "-lsqlite3", source="own_sqlite.c")
        return self.python(f"for name, step in {steps}: ctypes.CDLL(f'./{{name}}.so').run_step(step.encode())")[1:]

    def test_the_first_sqlite_to_open_a_replicated_database_excludes_the_other(self):
        output, errors = self.two_copies(
            ("shared", "open=:memory:"), ("module", OPEN), ("module", "CREATE TABLE t AS SELECT 7"), ("module", "restart"), ("module", OPEN),
            ("shared", "SELECT dqlite_version() > ''"), ("shared", OPEN), ("shared", "open=far.db"), ("shared", "CREATE TABLE t(x)"), ("module", STATE))
        self.assertEqual(f"1\n{CANNOT_OPEN}leader\n", output)
        self.assertRegex(errors, r"\Adqlite-run: cannot open a database .*two copies of SQLite.*\n\Z")
        self.assertEqual("7\n", self.launched("sqlite3", "n1/app.db", "SELECT * FROM t"))

    def test_a_failed_open_does_not_exclude_the_other_sqlite(self):
        output, _ = self.two_copies(("shared", "open=file:n1/app.db?mode=ro"), ("module", OPEN), ("module", STATE),
                                    ("module", "open=file:missing/app.db?vfs=dqlite"), ("shared", OPEN))
        self.assertEqual(f"{CANNOT_OPEN}new\n{CANNOT_OPEN * 2}", output)

    def test_a_sqlite_with_a_duplicate_of_the_extension_may_load_the_original(self):
        self.assertEqual(("1\n", ""), self.two_copies(
            ("shared", "open=:memory:"), ("module", "open=:memory:"), ("module", "ATTACH 'n1/app.db' AS app"), ("module", f"load={EXTENSION}"),
            ("module", "SELECT dqlite_version() > ''")))

    def test_a_plain_open_does_not_wait_for_the_load_into_another_sqlite(self):
        program = self.compile("opening", "-lsqlite3", source="open_during_load.c")
        self.assertEqual((0, "child\nthread\n"), self.run_launcher(program, self.module())[:2])

    def test_plain_files_of_each_sqlite_are_reported(self):
        for first, second in (("shared", "module"), ("module", "shared")):
            def write(*files):
                return [(second, step) for file in files for step in (f"open={file}", "PRAGMA user_version = 1")]
            _, errors = self.two_copies((first, "open=:memory:"), *write("early.db"), (first, OPEN), *write("far.db", "n1/a.db", "n1/b.db", "n1/a.db"))
            self.assertEqual(["early", "a", "b"], re.findall(r"(\w+)\.db is .* but is not replicated", errors), errors)

    def test_a_module_that_is_closed_and_opened_again_replicates(self):
        self.module()
        self.assertEqual((0, "new\n", ""), self.python("""import _ctypes
for _ in range(20): _ctypes.dlclose(ctypes.CDLL('./module.so')._handle)
run = ctypes.CDLL('./module.so').run_step; run(OPEN); run(STATE)"""))

    def test_a_sqlite_that_is_initialized_too_early_never_gets_a_plain_connection(self):
        self.module("-DINITIALIZES_EARLY")
        _, output, errors = self.python("run = ctypes.CDLL('./module.so').run_step; run(OPEN); run(OPEN)")
        self.assertEqual(CANNOT_OPEN * 2, output)
        self.assertIn("was initialized before dqlite-run could redirect it", errors)

    def test_a_sqlite_in_another_namespace_is_pointed_out(self):
        (self.directory / "host.c").write_text("#define _GNU_SOURCE\n#include <dlfcn.h>\n"
                                               "int main(int n, char** words) { return !dlmopen(LM_ID_NEWLM, words[1], RTLD_NOW); }")
        self.output("cc", "-o", "host", "host.c")
        self.assertEqual("", self.launched("./host", "libm.so.6"))
        for library in ("libsqlite3.so.0", self.module(), self.compile("driver.so", "-shared", "-fPIC", "-lsqlite3")):
            code, _, errors = self.run_launcher("./host", library)
            self.assertEqual(0, code)
            self.assertRegex(errors, r"\Adqlite-run: warning .*(libsqlite3.so.0|module.so) cannot be reached: it is loaded by dlmopen.*\n\Z")

    def test_a_library_may_have_a_guard_page_in_its_data(self):
        if tuple(map(int, re.findall("[0-9]+", os.uname().release)[:2])) < (5, 14):
            self.skipTest("the kernel cannot tell whether memory is readable")
        (self.directory / "guard.c").write_text("""#include <sys/mman.h>
char area[3 << 16] __attribute__((aligned(1 << 16))) = {1};
__attribute__((constructor)) static void guard(void) { mprotect(area + (1 << 16), 1 << 16, PROT_NONE); }""")
        self.output("cc", "-shared", "-fPIC", "-o", "guard.so", "guard.c")
        self.assertEqual((0, "", ""), self.python("ctypes.CDLL('./guard.so')"))

    def test_a_child_that_is_forked_during_a_search_can_load_libraries(self):
        self.assertEqual("", self.launched(self.compile("forking", source="forking_loader.c")))


class UnreachableTest(OwnSqliteTest):
    def check(self, file):
        done = self.execute(RUN, "--check", "--", file)
        return done.returncode, done.stdout + done.stderr

    def test_check_names_the_sqlite_and_runs_nothing(self):
        self.assertEqual((0, f"./program can be reached: it contains SQLite {sqlite3.sqlite_version}\n"), self.check(self.program()))
        (self.directory / "program").chmod(0o644)
        (self.directory / "script").write_text("#!/bin/sh\ntouch started\n")
        (self.directory / "script").chmod(0o755)
        (self.directory / "text").write_text("text")
        for file, code, said in (("./program", 0, "can be reached"), ("sqlite3", 0, "it uses a shared SQLite library"),
                                 ("./script", 0, "/bin/sh contains no SQLite"), (RUN, 0, "contains no SQLite"),
                                 ("./text", 1, "cannot be checked"), ("./missing", 127, "not a program or a regular file")):
            status, output = self.check(file)
            self.assertEqual(code, status, file)
            self.assertIn(said, output)
        self.assertFalse((self.directory / "started").exists())
        self.assertEqual(2, self.execute(RUN, "--check").returncode)

    def assert_not_started(self, program, reason):
        self.assertRegex(self.check(program)[1], f"cannot be reached: .*{reason}")
        for options in ([], ["--serve"]):
            code, output, errors = self.run_launcher(*options, program, OPEN, "SELECT 1")
            self.assertEqual((1, ""), (code, output))
            self.assertRegex(errors, f"{reason}.*The program was not started; --allow-unreplicated")
        self.assertEqual([], list((self.directory / "n1").iterdir()))

    def test_a_static_executable_starts_only_with_the_option(self):
        for linking in ("-static-pie", "-static"):
            self.assert_not_started(self.program(linking), "static executable")
        code, output, errors = self.run_launcher("--allow-unreplicated", "./program", OPEN, "SELECT 1")
        self.assertEqual((0, "1\n"), (code, output))
        self.assertRegex(errors, r"\Adqlite-run: warning: .*static executable.*\n\Z")

    def test_a_static_wrapper_starts_its_program(self):
        (self.directory / "wrapper.c").write_text("#include <unistd.h>\nint main(int n, char** words) { return execv(words[1], words + 1); }")
        self.output("cc", "-static", "-o", "wrapper", "wrapper.c")
        self.assertEqual("new\n", self.launched("./wrapper", self.program(), OPEN, STATE))
        static = self.program("-static")
        self.assert_warned("static executable", "./wrapper", static, OPEN, "SELECT 1")
        self.assert_warned("static executable", "env", "./wrapper", static, OPEN, "SELECT 1")

    def assert_warned(self, reason, *command):
        code, output, errors = self.run_launcher("--", *command)
        self.assertEqual((0, "1\n"), (code, output), command)
        self.assertRegex(errors, rf"\Adqlite-run: warning.* cannot be reached: .*{reason}.*\n\Z", command)

    def test_a_static_child_starts_with_a_warning_however_it_is_started(self):
        self.program("-static")
        (self.directory / "starting.c").write_text(STARTING)
        self.output("cc", "-o", "starting", "starting.c")
        for function in "execve execv execvp execvpe execl execlp execle fexecve execveat posix_spawn posix_spawnp system popen".split():
            self.assert_warned("static executable", "./starting", function)

    def test_a_static_interpreter_is_pointed_out_once(self):
        (self.directory / "static.c").write_text('#include <stdio.h>\nconst char* text = "malformed database schema (%s)"; int main(void) { puts("1"); }')
        self.output("cc", "-static", "-o", "static", "static.c")
        for line in (f"{self.directory}/static", "/usr/bin/env ./static"):
            (self.directory / "script").write_text(f"#!{line}\n")
            (self.directory / "script").chmod(0o755)
            self.assert_warned("static executable", "sh", "-c", "./script")

    def test_a_child_with_an_empty_variable_or_without_sqlite_starts_silently(self):
        self.assertEqual("1\n", self.launched("env", "DQLITE_DATABASE=", self.program("-static"), OPEN, "SELECT 1"))
        (self.directory / "tool.c").write_text("int main(void) {}")
        self.output("cc", "-static", "-o", "tool", "tool.c")
        self.assertEqual("", self.launched("env", "./tool"))

    def test_a_child_that_is_written_in_go_starts_with_a_warning(self):
        (self.directory / "go.c").write_text('#include <stdio.h>\n__attribute__((section(".go.buildinfo"))) const char* texts[] = '
                                             '{"malformed database schema (%s)", "modernc.org/sqlite/lib.Xsqlite3_open"}; int main(void) { puts("1"); }')
        self.output("cc", "-o", "go", "go.c")
        self.assert_warned("translated to Go", "env", "./go")

    def test_a_child_for_another_system_is_pointed_out(self):
        self.program("-Wl,--dynamic-linker=/missing/ld-musl-x86_64.so.1", name="musl")
        content = (self.directory / self.program()).read_bytes()
        for name, offset, value in (("narrow", 4, 1), ("foreign", 18, 43)):  # ELFCLASS32, EM_SPARCV9
            (self.directory / name).write_bytes(content[:offset] + bytes([value]) + content[offset + 1:])
            (self.directory / name).chmod(0o755)
        for name, reason in (("musl", "built for musl"), ("narrow", "32-bit program"), ("foreign", "foreign cannot be reached")):
            errors = self.run_launcher(PYTHON, "-c", f"import os; os.execv('./{name}', ['{name}'])")[2]
            self.assertRegex(errors, f"dqlite-run: warning.*{reason}")
        self.assert_not_started("./narrow", "32-bit program")

    def test_a_sqlite_without_a_table_is_refused_at_the_start_or_at_the_open(self):
        program = self.damaged_program()
        self.assert_not_started(program, "no recognizable support for extensions")
        _, output, errors = self.run_launcher("env", program, OPEN)
        self.assertEqual(CANNOT_OPEN, output)
        self.assertRegex(errors, r"\Adqlite-run: cannot open a database .*no recognizable support for extensions.*\n\Z")
        self.assertFalse(self.database.exists())
        _, output, errors = self.run_launcher("--allow-unreplicated", "env", program, OPEN, "CREATE TABLE t(x); SELECT 1")
        self.assertEqual("1\n", output)
        self.assertRegex(errors, r"\Adqlite-run: warning .*app.db is not replicated: .*\n\Z")

    def test_a_sqlite_in_go_is_refused(self):
        (self.directory / "go.c").write_text('const char* texts[] = {"malformed database schema (%s)", "modernc.org/sqlite/lib.Xsqlite3_open"};'
                                             "int main(void) {}")
        self.output("cc", "-o", "go", "go.c")
        self.assert_not_started("./go", "translated to Go")
        _, output, errors = self.run_launcher(self.compile("both", "go.c", "-Wl,--allow-multiple-definition", "-lsqlite3"), "n1/app.db")
        self.assertEqual("dqlite-environment\n", output)
        self.assertIn("only the first can be reached", errors)

    def test_a_sqlite_in_go_beside_a_reachable_one_gets_a_warning(self):
        (self.directory / "go.c").write_text('__attribute__((section(".go.buildinfo"))) const char* name = "modernc.org/sqlite/lib.Xsqlite3_open";')
        code, output, errors = self.run_launcher(self.program("go.c"), OPEN, STATE)
        self.assertEqual((0, "new\n"), (code, output))
        self.assertIn("also a SQLite that was translated to Go", errors)

    def test_a_program_for_musl_is_refused(self):
        self.assert_not_started(self.program("-Wl,--dynamic-linker=/lib/ld-musl-x86_64.so.1"), "built for musl.*packaging/musl/Dockerfile")
        (self.directory / "ld-musl").symlink_to(re.search(r"interpreter: (.*)\]", self.output("readelf", "-l", RUN))[1])
        (self.directory / "preloads.c").write_text('#include <stdlib.h>\nint main(void) { return getenv("LD_PRELOAD") ? 1 : 7; }')
        self.output("cc", "-o", "preloads", "preloads.c", "-Wl,--dynamic-linker=./ld-musl")
        self.assertEqual(7, self.run_launcher("--allow-unreplicated", "./preloads")[0])

    def test_check_survives_damaged_files(self):
        content = (self.directory / self.program()).read_bytes()
        generator = random.Random(1)
        for _ in range(60):
            damaged = bytearray(content[:generator.choice([len(content)] * 5 + [generator.randrange(64, len(content))])])
            for _ in range(8):
                damaged[generator.randrange(16, min(len(damaged), generator.choice([64, 800, 9000])))] = generator.choice([0, 1, 0x7f, 0xff])
            (self.directory / "damaged").write_bytes(damaged)
            code, output = self.check("./damaged")
            self.assertTrue(code in (0, 1) and re.fullmatch(r"\./damaged .*\n", output), (code, output))
