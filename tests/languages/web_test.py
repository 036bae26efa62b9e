"""The web application of examples/web on three nodes, behind its balancer."""

import http.client
import os
import re
import subprocess
import urllib.error
import urllib.request

from cluster import EXTENSION, REPOSITORY, free_port, wait_until
from processes import PYTHON, ScratchTest

WEB = REPOSITORY / "examples" / "web"
PATIENCE_S = 100


def ask(port: int, path: str = "/", body: str | None = None) -> tuple[int, str]:
    """Returns status and text of an answer; the status is 0 if there is none. A request with a body is a POST."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", None if body is None else body.encode())
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refused:
        return refused.code, refused.read().decode()
    except (OSError, http.client.HTTPException):
        return 0, ""


class WebTest(ScratchTest):
    def launch(self, *command: object, **variables: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(list(map(str, command)), env=dict(os.environ, **variables),
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

        def end() -> None:
            process.terminate()
            process.wait()
        self.addCleanup(end)
        return process

    def setUp(self):
        super().setUp()
        self.answers = {}  # by the text of a note: the status of its POST
        self.nodes = [free_port() for _ in range(3)]
        self.ports = [free_port() for _ in range(3)]
        self.processes = [self.start_application(number) for number in range(3)]

    def start_application(self, number: int) -> subprocess.Popen[bytes]:
        folder = self.directory / f"n{number}"
        folder.mkdir()
        join = ",".join(f"127.0.0.1:{port}" for port in self.nodes)
        return self.launch(PYTHON, "-m", "gunicorn", "--workers", "2", "--timeout", "0",
                           "--bind", f"127.0.0.1:{self.ports[number]}", "--chdir", WEB, "app",
                           DQLITE_LIBRARY=str(EXTENSION), PYTHONDONTWRITEBYTECODE="1",
                           DQLITE_URI=f"file:{folder}/app.db?vfs=dqlite&listen=127.0.0.1:{self.nodes[number]}&join={join}")

    def start_balancer(self) -> int:
        """Starts the balancer with haproxy.cfg and the ports of this test."""
        port = free_port()
        text = (WEB / "haproxy.cfg").read_text().replace("bind :80", f"bind 127.0.0.1:{port}")
        text = re.sub(r"10\.0\.0\.(\d):8000", lambda found: f"127.0.0.1:{self.ports[int(found[1]) - 1]}", text)
        (self.directory / "haproxy.cfg").write_text(text)
        self.launch("/usr/sbin/haproxy", "-db", "-f", self.directory / "haproxy.cfg")
        return port

    def leader(self) -> int:
        """Returns the number of the machine to which a balancer sends writes."""
        found = wait_until(lambda: [number for number, port in enumerate(self.ports) if ask(port, "/leader")[0] == 200], "a leader", PATIENCE_S)
        return found[0]

    def query(self, sql: str) -> str:
        """Repeats SQL on the leader, wherever that is, until it succeeds. Quotes in `sql` are doubled."""
        call = f"SELECT * FROM dqlite_query('127.0.0.1:{self.nodes[0]}/app.db', '{sql}')"

        def attempt():
            done = subprocess.run(["sqlite3", ":memory:", f".load '{EXTENSION}'", call], capture_output=True, text=True)
            return done.returncode == 0 and done
        return wait_until(attempt, sql, PATIENCE_S).stdout

    def post(self, port: int) -> int:
        """Sends a note with a text of its own, and returns the status."""
        text = f"note-{len(self.answers)}"
        self.answers[text] = ask(port, body=text)[0]
        return self.answers[text]

    def notes_up_to_the_last(self) -> list[str]:
        """Returns the leader's notes; none while it lacks the one that was sent last."""
        notes = re.findall(r"note-\d+", ask(self.ports[self.leader()])[1])
        return notes if list(self.answers)[-1] in notes else []

    def test_a_write_reaches_the_leader_wherever_it_arrives(self):
        wait_until(lambda: all(ask(port, "/up")[0] == 200 for port in self.ports), "all are up", PATIENCE_S)
        self.query("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT)")
        wait_until(lambda: "3" in self.query("SELECT count(*) AS voters FROM dqlite_cluster WHERE role = ''voter''"), "three voters", PATIENCE_S)
        wait_until(lambda: [self.post(port) for port in self.ports] == [201] * 3, "201 from every machine", PATIENCE_S)
        balancer = self.start_balancer()
        wait_until(lambda: ask(balancer)[0] == 200, "the balancer", PATIENCE_S)
        wait_until(lambda: self.post(balancer) == 201, "the balancer to know the leader", PATIENCE_S)
        leader = self.processes[self.leader()]
        leader.terminate()
        leader.wait()
        wait_until(lambda: self.post(balancer) == 201, "the next leader", PATIENCE_S)
        notes = wait_until(self.notes_up_to_the_last, "the last note", PATIENCE_S)
        # A COMMIT that an election interrupts has another status, and may or may not have taken effect.
        self.assertEqual([text for text, status in self.answers.items() if status == 201],
                         [text for text in notes if self.answers[text] in (201, 503)])
