"""Three machines that run an application under --single --files, and the handovers that its files must survive."""

import concurrent.futures
import contextlib
import itertools
import random
import shlex
import threading

from failover import VARIABLES, WRITES, Failed, Machine, SingleLockTest

PORT = 8080


def multipart(field, filename, content, /, **values):
    """Returns the body and the headers of a form with one file."""
    parts = [f'name="{name}"\r\n\r\n{value}' for name, value in values.items()] + [f'name="{field}"; filename="{filename}"\r\n\r\n{content}']
    body = "".join(f"--boundary\r\nContent-Disposition: form-data; {part}\r\n" for part in parts) + "--boundary--\r\n"
    return body, {"Content-Type": "multipart/form-data; boundary=boundary"}


def content_of(name):
    """Returns 200 kB of text that depends only on the name."""
    return random.Random(name).randbytes(100_000).hex()


class MountedMachine(Machine):
    """Mounts its data at a path that is equal on all machines, because applications write absolute paths into their files.

    The node's directory is a mount too. If the tests run in a container, dqlite-run requires that both are volumes.
    """

    def __init__(self, root, number):
        super().__init__(root, number)
        self.mount_point = root / "app"
        self.mount_point.mkdir(exist_ok=True)
        (self.directory / "node").mkdir()

    def localize(self, text):
        return super().localize(text.replace("/var/lib/app", str(self.mount_point)))

    def _shell(self, script):
        shell = super()._shell(script)
        mount = (f"mount --bind data {shlex.quote(str(self.mount_point))} && mount --bind node node && "
                 'exec unshare --map-user=www-data --map-group=www-data "$@"')
        return {**shell, "args": ["unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh", *shell["args"]]}


class FilesTest(SingleLockTest):
    """A subclass also defines DATABASE, COMMAND, and check(machine), which looks for all acknowledged writes."""

    MACHINE = MountedMachine

    def setUp(self):
        super().setUp()
        self.acknowledged = {}  # the names of the items, by the name of the function that wrote them
        self._numbers = itertools.count(1)

    def start(self, machine):
        machine.start(self.COMMAND, VARIABLES)

    def write_item(self, write, machine):
        name = f"Item{next(self._numbers)}"
        write(machine, name)
        self.acknowledged.setdefault(write.__name__, []).append(name)

    def keep_writing(self, write, is_over):
        while not is_over.wait(0.1):
            try:
                self.write_item(write, random.choice(self.running_machines()))
            except Failed as error:
                self.errors[str(error)] += 1

    @contextlib.contextmanager
    def writing(self, writes):
        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(writes)) as pool:
            writers = [pool.submit(self.keep_writing, write, is_over) for write in writes]
            try:
                yield
            finally:
                is_over.set()
                for writer in writers:
                    writer.result()

    def wait_for_writes(self):
        wanted = {kind: len(names) + WRITES for kind, names in self.acknowledged.items()}
        self.wait_for(lambda: all(len(self.acknowledged[kind]) >= count for kind, count in wanted.items()), "writes of each kind")

    def check_handovers(self, server, *writes):
        """Moves from `server` to three machines. Calls each `write(machine, name)` in a loop during a kill, a restart and a switchover."""
        self.start_all()
        self.assertIs(server, self.active_machine())
        self.check(server)

        with self.writing(writes):
            self.wait_for_writes()
            server.kill()
        successor = self.active_machine()
        self.check(successor)  # before a later write can repeat a lost one

        with self.writing(writes):
            self.wait_for_writes()
            self.start(server)
            self.assertIs(successor, self.active_machine())
            self.wait_for_writes()
            server.run(f"DQLITE_NODE_DIRECTORY=/var/lib/dqlite/app dqlite-ctl switchover {server.host}:9001 --database /var/lib/app/")
        self.assertIs(server, self.active_machine())
        self.check(server)

        with self.writing(writes):
            self.wait_for_writes()
        self.check(server)
        self.check_copies(server, self.DATABASE)
        counts = {kind: len(names) for kind, names in self.acknowledged.items()}
        print(f"writes: {counts}; errors: {dict(self.errors)}", flush=True)
