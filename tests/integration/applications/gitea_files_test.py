"""Gitea under --single --files: pushes and attachments go through --forward, without a shared file system."""

import concurrent.futures
import json
import unittest
import urllib.parse

from failover import CONDA, STOP_TIMEOUT, Failed, Machine
from recipes import SETUP, launcher, recipe
from with_files import PORT, FilesTest, content_of, multipart

SETTINGS, SCRIPT = recipe("Gitea")
TEST_SETTINGS = """
DISABLE_SSH = true
OFFLINE_MODE = true
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[log]
MODE = console, file
LEVEL = Warn
"""
INSTALL = """
mkdir -p /var/lib/app/custom/conf
mv app.ini /var/lib/app/custom/conf
export GITEA_WORK_DIR=/var/lib/app
gitea migrate
gitea admin user create --admin --username admin --email admin@example.test --password a-long-test-password
gitea admin user generate-access-token --username admin --scopes all --raw
"""
REPOSITORY = "/repos/admin/notes"
GIT_DIRECTORY = "data/gitea-repositories/admin/notes.git"
# Git runs this hook while the branch is locked. It blocks one push.
HOOK = """#!/bin/sh
if [ "$1" = prepared ] && rmdir /srv/shared/hold 2>/dev/null; then sleep 1000; fi
"""


@unittest.skipUnless((CONDA / "complete").exists(), "Gitea is not installed, because micromamba is missing")
class GiteaWithFiles(FilesTest):
    DATABASE = "gitea.db"
    COMMAND = launcher(SETUP["Gitea"], "sh /etc/app/run-gitea", STOP_TIMEOUT)
    port = 8000  # until the server has moved to the cluster

    def call(self, machine, method, path, body=None, headers={"Content-Type": "application/json"}):
        text = json.dumps(body) if isinstance(body, dict) else body
        return json.loads(machine.request(method, f"/api/v1{path}", text, {"Authorization": f"token {self.token}", **headers}, self.port)[0])

    def is_serving(self, machine):
        return self.call(machine, "GET", "/user")

    def url(self, machine):
        return f"http://admin:{self.token}@{machine.host}:{self.port}/admin/notes"

    def push(self, machine, name):
        self.client.write_file(f"notes/{name}", content_of(name))
        self.client.run(f"cd notes && git add {name} && git -c user.name=Admin -c user.email=admin@example.test commit --message {name}")
        try:
            self.client.run(f"git -C notes push {self.url(machine)} main")
        except Failed as error:
            raise Failed(f"push: {str(error).splitlines()[-1]}") from None

    def attach(self, machine, name):
        self.call(machine, "POST", f"{REPOSITORY}/issues/1/assets", *multipart("attachment", f"{name}.txt", content_of(name)))

    def check(self, machine):
        pushed, attached = list(self.acknowledged["push"]), list(self.acknowledged["attach"])
        subjects = self.client.run(f"rm -rf clone && git clone --quiet --bare {self.url(machine)} clone && git -C clone log --format=%s main")
        self.assertLessEqual(set(pushed), set(subjects.split()))

        # An attachment that was not acknowledged must also have its file, if it has a row.
        attachments = self.call(machine, "GET", f"{REPOSITORY}/issues/1/assets")
        self.assertLessEqual({f"{name}.txt" for name in attached}, {attachment["name"] for attachment in attachments})
        for attachment in attachments:
            path = urllib.parse.urlsplit(attachment["browser_download_url"]).path
            text = machine.request("GET", path, port=PORT)[0]
            self.assertTrue(text == content_of(attachment["name"].removesuffix(".txt")), attachment["name"])

        found = self.wait_for(lambda: self.call(machine, "GET", f"{REPOSITORY}/issues?q=Uploads"), "the issue in the search index")
        self.assertEqual([1], [issue["number"] for issue in found])
        self.assertEqual(self.keys, machine.request("GET", "/login/oauth/keys", port=PORT)[0])
        machine.run(f"git -C /var/lib/app/{GIT_DIRECTORY} fsck --full --strict")

    def run_plain_server(self, server):
        """Leaves the data of a Gitea that has run without dqlite-run."""
        server.write_file("app.ini", SETTINGS + TEST_SETTINGS)
        self.token = server.run(INSTALL).split()[-1]
        server.start("gitea web --work-path /var/lib/app", variables="")
        local = self.machines[0]  # has the address 127.0.0.1, on which the application listens
        self.wait_for(lambda: self.is_serving(local), "the plain server")
        self.call(local, "POST", "/user/repos", {"name": "notes"})
        self.call(local, "POST", f"{REPOSITORY}/issues", {"title": "Uploads"})
        self.write_item(self.push, local)
        self.write_item(self.attach, local)
        self.keys = local.request("GET", "/login/oauth/keys")[0]
        self.wait_for(lambda: self.call(local, "GET", f"{REPOSITORY}/issues?q=Uploads"), "the issue in the search index")
        server.kill()
        self.wait_for(lambda: not local.is_listening(self.port), "the plain server to exit")
        self.port = PORT

    def kill_during_a_push(self, active):
        """Kills the machine after the lock file of the branch has been replicated."""
        hook = f"data/{GIT_DIRECTORY}/hooks/reference-transaction"
        active.write_file(hook, HOOK)
        (active.directory / hook).chmod(0o755)
        hold = self.directory / "shared" / "hold"
        hold.mkdir(parents=True)
        locks = [machine.directory / "data" / GIT_DIRECTORY / "refs/heads/main.lock" for machine in self.machines]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pushing = pool.submit(self.write_item, self.push, active)
            try:
                self.wait_for(lambda: not hold.exists() and all(lock.exists() for lock in locks), "the lock file on all machines")
            finally:
                active.kill()
        self.assertRaises(Failed, pushing.result)

    def test_pushes_and_attachments_survive_a_killed_machine_and_a_switchover(self):
        self.client = Machine(self.directory, 4)
        self.client.run("git init --initial-branch main notes")
        for machine in self.machines:
            machine.write_file("run-gitea", SCRIPT)
        server = self.machines[-1]
        self.run_plain_server(server)
        self.check_handovers(server, self.push, self.attach)

        server.run("dqlite-ctl files extract stored --database /var/lib/app/")
        stored = f"git -C stored/{GIT_DIRECTORY}"
        subjects = server.run(f"{stored} fsck --full --strict && {stored} log --format=%s main")
        self.assertLessEqual(set(self.acknowledged["push"]), set(subjects.split()))
        self.assertEqual([], list((server.directory / "stored" / "log").iterdir()))

        self.kill_during_a_push(server)
        successor = self.active_machine()
        self.write_item(self.push, successor)
        self.check(successor)
