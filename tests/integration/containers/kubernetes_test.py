"""The manifests of examples/deploy, with the commands of docs/containers.md, under load."""

import contextlib
import json
import re
import unittest

from engines import LOGS, STATE, attempt, shell, start_docker, until, until_success
from kubernetes_cluster import get, publish_image, start_kubernetes, with_imports
from load import CLIENTS, Load, warnings_in
from manual import blocks

PAGE = "containers.md"
PREPARE, DEPLOY = blocks(PAGE, "Kubernetes")
ROLL_OUT, UNDO = blocks(PAGE, "Roll out a release")
PODS = ("notes-0", "notes-1", "notes-2")
# gunicorn runs this line before it listens.
RELEASES = {"2": "pass", "slow": "import time; time.sleep(25)", "crashing": "raise SystemExit(1)"}


def setUpModule():
    start_docker()
    shell(PREPARE.splitlines()[0])  # the build is faster before Kubernetes runs
    start_kubernetes()
    shell(with_imports(PREPARE))
    assert shell("git status --porcelain") == "", "git must ignore the key"
    shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    for tag, line in RELEASES.items():
        publish_image(f"registry.example/notes:{tag}", f"FROM registry.example/notes:1\nRUN echo '{line}' >gunicorn.conf.py")


def pods():
    return get("pods -l app=notes")["items"]


class ManifestTest(unittest.TestCase):
    """The tests of a class share one cluster, and leave it with three voters."""

    MANIFEST = "statefulset.yml"
    NODE_CONTAINER = "notes"
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.addClassCleanup(shell, f"kubectl delete -f examples/deploy/{cls.MANIFEST}; kubectl delete --all persistentvolumeclaims")
        cls.first_output = shell(DEPLOY.replace("statefulset.yml", cls.MANIFEST))
        cls.first_log = cls.log()
        cls.service = get("service notes")["spec"]["clusterIP"]

    def tearDown(self):
        (LOGS / f"{self.id()}.log").write_text(shell("kubectl get pods -o wide") + self.log())

    @staticmethod
    def log():
        return attempt("kubectl logs -l app=notes --all-containers --prefix --tail -1 --ignore-errors").stdout

    def ctl(self, arguments, pod="notes-0"):
        return f"kubectl exec {pod} -c {self.NODE_CONTAINER} -- dqlite-ctl {arguments}"

    def wait_for_members(self, count=3):
        """Waits until the cluster is healthy, and has exactly the first pods as its members."""
        def is_complete():
            done = attempt(self.ctl("status --json"))
            members = json.loads(done.stdout)["members"] if done.returncode == 0 else []
            has_all = sorted(member["address"] for member in members) == [f"notes-{number}.nodes:9001" for number in range(count)]
            return has_all and [member["role"] for member in members].count("voter") == 3

        until(is_complete, f"{count} members")
        shell("kubectl rollout status statefulset notes")

    @contextlib.contextmanager
    def load(self, name):
        """Afterward, each pod must have all acknowledged writes."""
        with Load(f"{self.MANIFEST}, {name}", self.service) as load:
            yield load
            self.wait_for_members()
        for pod in PODS:  # the write lock makes the read current
            load.check_stored(shell(self.ctl("sql 'BEGIN IMMEDIATE; SELECT text FROM note; COMMIT'", pod)).split())


class Operations:
    """The tests of both manifests."""

    def test_first_start(self):
        self.assertIn("hello", self.first_output)
        self.assertEqual(3, self.first_output.count(" voter "))
        self.assertEqual(3, self.first_log.count('"node started"'))
        self.assertEqual([], warnings_in(self.first_log))

    def test_five_rollouts(self):
        with self.load("five rollouts") as load:
            for tag in "2", "slow", "1", "2", "1":
                shell(ROLL_OUT.replace("notes:2", f"notes:{tag}"))
                self.assertEqual([f"registry.example/notes:{tag}"] * 3, [pod["spec"]["containers"][0]["image"] for pod in pods()])
                load.wait_for_writes()
        self.check_failures(load, stops=15)

    def test_three_evictions(self):
        before = {pod["metadata"]["uid"] for pod in pods()}
        with self.load("three evictions") as load:
            for pod in PODS:  # as in a drain, only the disruption budget delays the next one
                eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
                until_success(f"kubectl create --raw /api/v1/namespaces/default/pods/{pod}/eviction -f - <<<'{eviction}'")
            until(lambda: not before & {pod["metadata"]["uid"] for pod in pods()}, "all pods to be replaced")
        self.check_failures(load, stops=3)

    def test_lost_volume(self):
        volume = get("persistentvolumeclaim data-notes-1")["spec"]["volumeName"]
        shell(self.ctl("transfer notes-1.nodes:9001"))
        with self.load("the leader's volume is lost"):
            until_success(f"rm -rf '{STATE}/volumes/{volume}'")
            shell(blocks(PAGE, "Replace a lost volume")[0])
            until_success(self.ctl("wait", "notes-1"))
        self.assertNotEqual(volume, get("persistentvolumeclaim data-notes-1")["spec"]["volumeName"])

    def test_crashing_release(self):
        def restarts(kind="containerStatuses"):
            return max((status["restartCount"] for pod in pods() for status in pod["status"].get(kind, [])), default=0)

        with self.load("a crashing release") as load:
            shell(ROLL_OUT.splitlines()[0].replace("notes:2", "notes:crashing"))
            until(lambda: restarts() >= 3, "the release to keep crashing")
            shell(self.ctl("sql \"INSERT INTO note(text) VALUES('majority')\"", "notes-1"))
            self.assertEqual(0, restarts("initContainerStatuses"))
            shell(UNDO)
        self.assertEqual(0, restarts())
        self.check_crashing_release(load)

    def test_migration_job(self):
        with self.load("a migration") as load:
            shell(blocks(PAGE, "Migrate in a Job")[0])
        shell(self.ctl("sql 'SELECT * FROM tag'"))
        self.assertEqual([], load.failures())


class ServeTest(Operations, ManifestTest):
    def check_failures(self, load, stops):
        self.assertEqual([], load.failures())

    def check_crashing_release(self, load):
        self.assertEqual([], load.failures())

    def scale(self, count):
        shell(blocks(PAGE, "Scale")[0].replace("--replicas 5", f"--replicas {count}"))
        self.wait_for_members(count)

    def give_vote_to(self, pod):
        """Stops other voters until the pod votes, because a role that is given by hand would not move again."""
        def votes():
            voters = re.findall(r"(notes-\d)\S+ +voter", shell(self.ctl("status")))
            if pod not in voters:
                shell(f"kubectl delete pod {' '.join(each for each in PODS if each not in voters)} {min(voters)}")
                self.wait_for_members(5)
            return pod in voters
        until(votes, f"{pod} to vote")

    def test_scaling(self):
        with self.load("scaling") as load:
            self.scale(5)
            for number in 3, 4:  # the worst case: a majority of the voters is stopped at once
                self.give_vote_to(f"notes-{number}")
            self.scale(3)

            self.scale(5)
            until(lambda: get("poddisruptionbudget notes")["status"]["disruptionsAllowed"] == 1, "evictions to be allowed")
            self.scale(3)
        self.assertEqual([], load.failures())


class SingleTest(Operations, ManifestTest):
    MANIFEST = "statefulset-single.yml"
    NODE_CONTAINER = "node"

    def check_failures(self, load, stops):
        """Only a connection that the exiting program had already got may fail. None is refused, or times out."""
        self.assertEqual([], [each for each in load.failures() if each.text not in ("ConnectionResetError", "RemoteDisconnected")])
        self.assertLessEqual(len(load.failures()), CLIENTS * stops)

    def check_crashing_release(self, load):
        """The release reaches all pods, so connections fail. No request gets an error of the database."""
        self.assertEqual([], [each for each in load.failures() if each.status != 0])


class HeadlessNameTest(ManifestTest):
    """docs/reference.md says that the name of the headless service can replace the list."""

    MANIFEST = "headless.yml"

    @classmethod
    def setUpClass(cls):
        shell("""cd examples/deploy; sed -e /DQLITE_ADVERTISE/d -e 's/"notes-0.nodes.*"/"nodes:9001"/' statefulset.yml >headless.yml""")
        super().setUpClass()

    def test_first_start(self):
        self.assertIn("hello", self.first_output)
        self.assertNotIn(".nodes:9001", self.first_output)
