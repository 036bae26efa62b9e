"""The processes of a web site: a server under dqlite-run on each machine, and nginx in front of them."""

import contextlib
import dataclasses
import os
import pathlib
import shutil
import signal
import subprocess

from cluster import REPOSITORY, free_port, wait_until
from launching import RUN

APPLICATIONS = pathlib.Path(__file__).resolve().with_name("applications")
UNPACKED = REPOSITORY / "build" / "servers" / "usr" / "sbin"  # filled by run


@dataclasses.dataclass
class Server:
    """The command runs in the directory of a machine, which is {} in it, and listens on the file `socket` there."""
    command: list
    reload: int = signal.SIGHUP  # for the master: replaces all workers
    recycle: int = signal.SIGTERM  # for a worker: it ends after its requests
    is_fastcgi: bool = False


class Machine:
    """A directory with the application and its node. The processes of its server are a process group."""

    def __init__(self, directory, server, address, addresses):
        self.directory = shutil.copytree(APPLICATIONS, directory)
        self.server = server
        self.port = free_port()  # where nginx passes requests to this machine alone
        self._run = [RUN, "--database", directory / "app.db", "--listen", address, "--join", ",".join(addresses), "--timeout", "60s"]
        self.start()

    def start(self):
        (self.directory / "socket").unlink(missing_ok=True)
        command = [str(word).replace("{}", str(self.directory)) for word in self.server.command]
        with open(self.directory / "log", "a") as log:
            self.master = subprocess.Popen([*self._run, "--", *command], cwd=self.directory, start_new_session=True,
                                           stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def end(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.master.pid, signal.SIGKILL)
        self.master.wait()

    def signal(self, pid, number):
        """Sends a signal to a process of the server, unless it has ended."""
        with contextlib.suppress(ProcessLookupError):
            if os.getpgid(pid) == self.master.pid:
                os.kill(pid, number)

    def shell(self, command):
        """Runs the sqlite3 shell beside the server, until its command succeeds."""
        def attempt():
            with open(self.directory / "log", "a") as log:
                return subprocess.call([*self._run, "--read", "linearizable", "--", "sqlite3", "app.db", command],
                                       cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log) == 0
        wait_until(attempt, command, 100)

    def log(self):
        return (self.directory / "log").read_text(errors="replace")


class Nginx:
    """Passes each request to the machine that has the fewest. A POST that has reached one is not sent again."""

    def __init__(self, directory, machines):
        self.port = free_port()
        sites = [self._site(self.port, machines)] + [self._site(machine.port, [machine]) for machine in machines]
        folders = [f"{kind}_temp_path temporary;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")]
        (directory / "nginx.conf").write_text(f"""
            daemon off; master_process off; pid nginx.pid; error_log nginx.log; events {{}}
            http {{ access_log off; add_header Upstream $upstream_addr always; {" ".join(folders + sites)} }}""")
        self._process = subprocess.Popen([UNPACKED / "nginx", "-p", directory, "-c", "nginx.conf", "-e", "nginx.log"], stdin=subprocess.DEVNULL)

    @staticmethod
    def _site(port, machines):
        servers = " ".join(f"server unix:{machine.directory}/socket max_fails=0;" for machine in machines)
        passing = f"proxy_pass http://site{port};"
        if machines[0].server.is_fastcgi:
            passing = (f"fastcgi_pass site{port}; fastcgi_param SCRIPT_FILENAME app.php; "
                       "fastcgi_param REQUEST_METHOD $request_method; fastcgi_param REQUEST_URI $uri;")
        return f"upstream site{port} {{ least_conn; {servers} }} server {{ listen 127.0.0.1:{port}; location / {{ {passing} }} }}"

    def end(self):
        self._process.kill()
        self._process.wait()
