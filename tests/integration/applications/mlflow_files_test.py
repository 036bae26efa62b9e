"""MLflow under --single --files: it uploads, replaces and deletes artifacts without a COMMIT, so only its responses wait for the files."""

import json
import unittest

from failover import DEBIAN, STOP_TIMEOUT, VARIABLES
from recipes import SETUP, launcher, program_of, recipe, variables_of
from with_files import PORT, FilesTest, content_of

UNIT, = recipe("MLflow")
SETTINGS = variables_of(UNIT)
COMMAND = launcher(SETUP["MLflow"], program_of(UNIT), STOP_TIMEOUT)
PREFIX = DEBIAN.with_name("mlflow")
TEST_SETTINGS = f"export PATH={PREFIX}/bin:$PATH MLFLOW_DISABLE_TELEMETRY=true TMPDIR=/etc/app\n"
ARTIFACTS = "/api/2.0/mlflow-artifacts/artifacts"


@unittest.skipUnless((PREFIX / "complete").exists(), "MLflow is not installed, because micromamba is missing")
class MLflowWithFiles(FilesTest):
    DATABASE = "mlflow.db"
    port = 8000  # until the server has moved to the cluster

    def start(self, machine):
        machine.start(COMMAND, VARIABLES + SETTINGS + TEST_SETTINGS)

    def call(self, machine, path, **body):
        return json.loads(machine.request("POST", f"/api/2.0/mlflow/{path}", json.dumps(body), {"Content-Type": "application/json"}, self.port)[0])

    def request(self, machine, method, path, content=None):
        return machine.request(method, ARTIFACTS + path, content, port=self.port)[0]

    def is_serving(self, machine):
        return self.call(machine, "experiments/search", max_results=1)

    def create_run(self, machine, name):
        """Returns the run's ID, and the directory of its artifacts."""
        run = self.call(machine, "runs/create", experiment_id="0", run_name=name)["run"]["info"]
        return run["run_id"], run["artifact_uri"].removeprefix("mlflow-artifacts:")

    def record_run(self, machine, name):
        """Writes a row, a file, and then a row that implies the file."""
        run_id, directory = self.create_run(machine, name)
        self.request(machine, "PUT", f"{directory}/model", content_of(name))
        self.call(machine, "runs/update", run_id=run_id, status="FINISHED")

    def upload(self, machine, name):
        """Writes only a file."""
        self.request(machine, "PUT", f"{self.uploads}/{name}", content_of(name))

    def uploaded_names(self, machine):
        listing = json.loads(self.request(machine, "GET", f"?path={self.uploads.lstrip('/')}"))
        return {file["path"] for file in listing.get("files", [])}

    def check_content(self, machine, path, name):
        self.assertTrue(self.request(machine, "GET", path) == content_of(name), path)

    def check(self, machine):
        self.assertLessEqual(set(self.acknowledged["upload"]), self.uploaded_names(machine))
        for name in self.acknowledged["upload"]:
            self.check_content(machine, f"{self.uploads}/{name}", name)

        # A run that was not acknowledged must also have its file, if it has finished.
        runs = [run["info"] for run in self.call(machine, "runs/search", experiment_ids=["0"], filter="status = 'FINISHED'")["runs"]]
        self.assertLessEqual(set(self.acknowledged["record_run"]), {run["run_name"] for run in runs})
        for run in runs:
            self.check_content(machine, run["artifact_uri"].removeprefix("mlflow-artifacts:") + "/model", run["run_name"])

    def run_plain_server(self, server):
        """Leaves the data of an MLflow that has run without dqlite-run."""
        server.start(program_of(UNIT), SETTINGS + TEST_SETTINGS)
        local = self.machines[0]  # has the address 127.0.0.1, on which the application listens
        self.wait_for(lambda: self.is_serving(local), "the plain server")
        _, self.uploads = self.create_run(local, "Uploads")
        self.write_item(self.record_run, local)
        self.write_item(self.upload, local)
        server.kill()
        self.wait_for(lambda: not local.is_listening(self.port), "the plain server to exit")
        self.port = PORT

    def test_runs_and_artifacts_survive_a_killed_machine_and_a_switchover(self):
        server = self.machines[-1]
        self.run_plain_server(server)
        self.check_handovers(server, self.record_run, self.upload)

        # No COMMIT follows these changes, and the machine dies right after the last response.
        deleted, replaced = self.acknowledged["upload"].pop(), self.acknowledged["upload"].pop()
        self.request(server, "DELETE", f"{self.uploads}/{deleted}")
        self.request(server, "PUT", f"{self.uploads}/{replaced}", content_of("Replacement"))
        self.write_item(self.upload, server)
        server.kill()
        successor = self.active_machine()
        self.check(successor)
        self.assertNotIn(deleted, self.uploaded_names(successor))
        self.check_content(successor, f"{self.uploads}/{replaced}", "Replacement")
