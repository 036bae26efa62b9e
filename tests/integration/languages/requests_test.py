"""Requests of eight threads that read a row, work, and write it back, through the libraries that web applications use."""

import json
import pathlib
import tempfile
from concurrent.futures import ThreadPoolExecutor

from cluster import REPOSITORY, wait_until
from launching import RUN, LaunchingTest
from processes import PYTHON

REQUESTS = REPOSITORY / "tests" / "integration" / "languages" / "requests"
REPLICATED = (RUN, "--")  # command prefixes
PLAIN = ()


class RequestsTest(LaunchingTest):
    def serve(self, program: tuple[str | pathlib.Path, ...], rows: str, launcher: tuple[str | pathlib.Path, ...]) -> int:
        """Runs requests/load.py on a new database, and returns the number of refusals. Each increment must be there once."""
        database = f"{tempfile.mkdtemp(dir=self.directory)}/app.db"
        if launcher == PLAIN:
            self.assertEqual(["wal"], self.stock(database, "PRAGMA journal_mode = WAL"))
        counts = json.loads(self.output(*launcher, *program, rows, PYTHONPATH=f"{REPOSITORY}/examples/languages",
                                        DJANGO_SETTINGS_MODULE="django_settings", DQLITE_DATABASE=database))
        self.assertEqual({"own": 96, "same": 128}[rows], counts["increments"])
        if launcher == REPLICATED:
            self.checkpoint(database)
        self.assertEqual([str(counts["increments"]), "ok"], self.stock(database, "SELECT sum(hits) FROM page; PRAGMA integrity_check"))
        return counts["refused"] + counts["refused_again"]

    def check(self, *program: str | pathlib.Path) -> None:
        """Compares with a plain file, which shows that the requests do conflict. The three loads mostly wait, so they run at once.

        A thread that gets no processor loses its reservation, and is refused. So a load with too many refusals is retried, alone.
        """
        with ThreadPoolExecutor() as pool:
            own, same, plain = pool.map(lambda load: self.serve(program, *load), [("own", REPLICATED), ("same", REPLICATED), ("same", PLAIN)])
        print(f"refused: {own} and {same}, in a plain file {plain} ... ", end="", flush=True)
        if own > 0:
            wait_until(lambda: self.serve(program, "own", REPLICATED) == 0, "no refusal where rows differ", 100)
        if 10 * same > plain:
            wait_until(lambda: 10 * self.serve(program, "same", REPLICATED) <= self.serve(program, "same", PLAIN), "a tenth of the refusals", 100)

    def test_requests_in_django(self) -> None:
        self.check(PYTHON, REQUESTS / "in_django.py")

    def test_requests_in_sqlalchemy(self) -> None:
        self.check(PYTHON, REQUESTS / "in_sqlalchemy.py")

    def test_requests_in_rails(self) -> None:
        self.check("ruby", REQUESTS / "in_rails.rb")
