"""Node.js applications that follow docs/node.md, with sqlite-quorum installed by npm."""

import concurrent.futures
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import threading

from cluster import EXTENSION, REPOSITORY, free_port, wait_until
from javascript import PLATFORM, JavaScriptRuntimes
from manual import code_blocks

PROGRAMS = pathlib.Path(__file__).with_name("orms")
NAMES = ("n1", "n2", "n3")
ALONE = {"DQLITE_DATABASE": "n1/app.db", "DQLITE_TIMEOUT": "60s"}
VOTERS = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
# npm must fail instead of fetching a package that the test has not installed.
OFFLINE = {"npm_config_offline": "true", "npm_config_update_notifier": "false", "npm_config_audit": "false"}


def recipe(heading, number=0):
    return code_blocks("node.md", heading)[number]


def install_package(directory):
    """Packs the checkout, and installs it into the directory. The binaries of build/ are linked afterwards, because compressing them is slow."""
    source = directory / "source"
    shutil.copytree(REPOSITORY / "packaging" / "node", source / "packaging" / "node", ignore=shutil.ignore_patterns("built"))
    manifest = json.loads((REPOSITORY / "package.json").read_text())
    del manifest["scripts"]  # they would compile the library
    (source / "package.json").write_text(json.dumps(manifest))
    # With --install-links, npm packs the folder instead of linking it.
    subprocess.run(["npm", "install", "--install-links", "--prefix", directory, source], env={**os.environ, **OFFLINE}, check=True, stdout=subprocess.DEVNULL)

    built = directory / "node_modules" / "sqlite-quorum" / "packaging" / "node" / "built"
    built.mkdir()
    (built / PLATFORM).symlink_to(EXTENSION.parent)


class Server:
    """A process of orms/server.mjs."""

    def __init__(self, command, directory, variables):
        self.process = subprocess.Popen(command, cwd=directory, env={**os.environ, **variables}, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._tags = itertools.count()
        self._lock = threading.Lock()  # guards the next two
        self._pending = {}
        self._has_exited = False
        self._reader = threading.Thread(target=self._read_answers)
        self._reader.start()

    def _read_answers(self):
        for line in self.process.stdout:
            answer = json.loads(line)
            with self._lock:
                self._pending.pop(answer.pop("tag")).set_result(answer)
        with self._lock:
            self._has_exited = True
            for future in self._pending.values():
                future.set_exception(EOFError("the server has exited"))

    def send(self, *request):
        """Returns the future of the answer. It raises EOFError if the server exits first."""
        tag, future = next(self._tags), concurrent.futures.Future()
        with self._lock:
            if self._has_exited:
                raise EOFError("the server has exited")
            self._pending[tag] = future
        try:
            self.process.stdin.buffer.raw.write(f"{json.dumps([tag, *request])}\n".encode())
        except BrokenPipeError:
            pass  # the reader fails the future
        return future

    def ask(self, *request):
        return self.send(*request).result()

    def result(self, *request):
        """Returns the result of a request that must succeed."""
        answer = self.ask(*request)
        assert "failure" not in answer, (request, answer)
        return answer.get("result")

    def kill(self):
        with self.process:
            self.process.kill()
            self._reader.join()


class NodeApplicationTest(JavaScriptRuntimes):
    """The test's directory has the package, and the manual's database.mjs."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.installation = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="npm-package-")))
        if shutil.which("npm"):
            install_package(cls.installation)

    def add_package(self):
        self.installed("node")
        (self.directory / "node_modules" / ".bin").mkdir(parents=True)
        self.link_modules(self.installation)

    def setUp(self):
        super().setUp()
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in NAMES}
        self.write("package.json", '{"type": "module"}')
        self.write("database.mjs", recipe("The client"))

    def link_modules(self, installation):
        modules = installation / "node_modules"
        for path in *modules.glob("[!.]*"), *modules.glob(".bin/*"):
            (self.directory / path.relative_to(installation)).symlink_to(path)

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def use_orm(self, name, module):
        self.link_modules(self.installed(name))
        self.write("db.mjs", module)
        shutil.copy(PROGRAMS / f"{name}.mjs", self.directory / "orm.mjs")
        shutil.copy(PROGRAMS / "server.mjs", self.directory)

    def variables_of(self, name):
        """Returns the variables of one of three machines. All other settings are the defaults."""
        (self.directory / name).mkdir(exist_ok=True)
        return {"DQLITE_DATABASE": f"{name}/app.db", "DQLITE_LISTEN": self.addresses[name], "DQLITE_JOIN": ",".join(self.addresses.values())}

    def start_server(self, variables):
        server = Server([*self.node(), "server.mjs"], self.directory, variables)
        self.addCleanup(server.kill)
        return server

    def start_cluster(self):
        """Returns the servers of three voters, by name."""
        servers = {name: self.start_server(self.variables_of(name)) for name in NAMES}
        wait_until(lambda: all(server.ask("sql", VOTERS).get("result") == [3] for server in servers.values()), "three voters")
        return servers
