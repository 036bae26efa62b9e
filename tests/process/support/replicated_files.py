"""What the tests of dqlite-run --single --files share. Each machine replicates its node's directory."""

import contextlib
import errno
import os
import pathlib
import struct

from processes import EXTENSION
from single import SingleTest, open_plainly
from supervising import until

TOO_LARGE_BYTES = 5 << 30  # for an ordinary file
ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"


def write(path, content):
    pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(path).write_text(content)


def acl(user, owner=6, mask=6):
    """Returns the value of an ACL that lets only the owner and this user read and write. The mode then shows 660."""
    entries = [(0x01, owner, -1), (0x02, 6, user), (0x04, 0, -1), (0x10, mask, -1), (0x20, 0, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def attributes_of(path):
    """Returns None while a waiter replaces the file."""
    with contextlib.suppress(FileNotFoundError):
        return {name: os.getxattr(path, name) for name in os.listxattr(path) if not name.startswith("security.")}


class FilesTest(SingleTest):
    def set_attributes(self, path, values):
        try:
            for name, value in values.items():
                os.setxattr(self.directory / path, name, value)
        except OSError as error:
            if error.errno != errno.ENOTSUP:
                raise
            self.skipTest("the file system has no such attributes")

    def launch_with_files(self, name, *options, **settings):
        return self.launch(name, "--files", name, *options, **settings)

    def program_of_run(self, number):
        """Returns the machine of a start of the program, and the program, which has opened its database."""
        name = self.run_number(number).launcher
        program = self.launchers[name]
        program.run(open_plainly, f"{name}/app.db")
        program.sql("CREATE TABLE IF NOT EXISTS t(x)")
        return name, program

    def start_machines(self, names, *options, **settings):
        for name in names:
            self.launch_with_files(name, *options, **settings)
        name, program = self.program_of_run(1)
        self.wait_for_waiters(name, len(names) - 1)
        if len(names) > 1:
            self.wait_for_voters(name)
        return name, program

    def files_process(self, tag):
        def is_it(pid):
            with contextlib.suppress(OSError):
                return pathlib.Path(f"/proc/{pid}/comm").read_text() == "dqlite-files\n"
        return until(lambda: list(filter(is_it, self.children_of(self.launchers[tag].pid))), "the process for the files")[0]

    def stop_machines(self, *names):
        for name in names:
            self.launchers[name].process.terminate()
        for name in names:
            self.launchers[name].process.wait()

    def kill_machine(self, name):
        self.kill_at_once(self.launchers[name].process)

    def content(self, path):
        with contextlib.suppress(FileNotFoundError):
            return (self.directory / path).read_text()

    def expect_content(self, path, content):
        until(lambda: self.content(path) == content, f"{path} to have its content")

    def contents_aside(self, name):
        paths = (self.directory / name).glob("dqlite-node/files-aside/**/*")
        return sorted(path.read_text() for path in paths if path.is_file() and path.name != "observer.db")  # that is of `rows`

    def expect_status(self, name, text):
        until(lambda: text in self.ctl(name, "status").stdout, f"the status to say '{text}'")

    def store_format(self, name):
        """Returns the format that the cluster has committed. It is 3 while a path is marked."""
        return int(self.output("sqlite3", ":memory:", f".load {EXTENSION}",
                               f".open 'file:{name}/dqlite-files?vfs=dqlite&may_host=0&read=linearizable'", ".timeout 60000", "PRAGMA user_version"))
