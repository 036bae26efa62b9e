"""The preloaded library examines each program that is started, and must not disturb the process that starts it."""

import fcntl
import os
import shutil
import subprocess

from calls import python_command
from launching import RUN, LaunchingTest

# Starts the program that is named, from a thread that has the smallest stack and has been cancelled.
THREAD = """#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <unistd.h>
extern char** environ;
static int program;
static void* start(void* words) {
  volatile char used[2048];
  used[0] = 0;
  pthread_cancel(pthread_self());
  fexecve(program, words, environ);
  return NULL;
}
int main(int count, char** words) {
  pthread_attr_t small;
  pthread_t thread;
  program = open(words[1], O_RDONLY);
  pthread_attr_init(&small);
  pthread_attr_setstacksize(&small, PTHREAD_STACK_MIN + 4096);
  pthread_create(&thread, &small, start, words + 1);
  pthread_join(thread, NULL);
  return 1;
}"""


class StartingTest(LaunchingTest):
    def build(self, name, source, *flags):
        (self.directory / f"{name}.c").write_text(source)
        self.output("cc", "-o", name, f"{name}.c", *flags)
        return f"./{name}"

    def static_tool(self):
        return self.build("tool", "int main(void) {}", "-static")

    def test_a_cancelled_thread_with_a_small_stack_can_start_a_program(self):
        unreachable = self.build("static", 'const char* text = "malformed database schema (%s)"; int main(void) {}', "-static")
        thread = self.build("thread", THREAD, "-pthread", "-Wl,-z,now")
        done = self.execute(RUN, "--database", "n1/app.db", "--", thread, self.static_tool(), unreachable)
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertIn("static executable", done.stderr)

    def test_the_parent_keeps_its_locks_on_a_file_among_the_arguments(self):
        def program(tool):
            file = os.open("other.db", os.O_RDWR | os.O_CREAT, 0o777)
            fcntl.lockf(file, fcntl.LOCK_EX)
            for spawn in (os.posix_spawn, os.posix_spawnp):
                os.waitpid(spawn(tool, ["tool", "./other.db"], os.environ), 0)
                print("locked" if "POSIX" in open(f"/proc/self/fdinfo/{file}").read() else "released")

        self.assertEqual("locked\n" * 2, self.launched(*python_command(program, self.static_tool())))

    def test_an_odd_file_fails_as_without_the_library_and_leaves_nothing_open(self):
        content = (self.directory / self.static_tool()).read_bytes()
        odd = self.directory / "odd"
        odd.mkdir()
        os.mkfifo(odd / "fifo")
        (odd / "device").symlink_to("/dev/zero")
        (odd / "loop").write_text("#!odd/loop\n")
        (odd / "waiting").write_text("#!odd/fifo\n")
        for size in (0, 3, 63, 64, 100):
            (odd / f"first{size}").write_bytes(content[:size])
        for offset, size in ((32, 8), (54, 2), (56, 2)):  # e_phoff, e_phentsize, e_phnum
            (odd / f"header{offset}").write_bytes(content[:offset] + b"\xff" * size + content[offset + size:])
        for path in odd.iterdir():
            if not path.is_symlink():
                path.chmod(0o755)
        shutil.copy(self.directory / "tool", odd)

        def start_each():
            for name in sorted(os.listdir("odd")):
                try:
                    print(name, subprocess.call(["odd/" + name]))
                except OSError as error:
                    print(name, error.errno)
            print(len(os.listdir("/proc/self/fd")), "/odd/" in open("/proc/self/maps").read())

        program = python_command(start_each)
        self.assertEqual(self.output(*program), self.launched(*program))


class StartPathTest(LaunchingTest):
    def test_a_link_is_followed_before_its_parent_is_taken(self):
        self.output("mkdir", "-p", "disk/data", "disk/n1")
        (self.directory / "link").symlink_to("disk/data")
        for action in ("found", "import"):
            self.output("sqlite3", ":memory:", f".load {self.extension}", f"SELECT dqlite_start('link/../n1', '{action}')")
            self.assertEqual((True, False), (self.has_node("disk/n1"), self.has_node("n1")))
