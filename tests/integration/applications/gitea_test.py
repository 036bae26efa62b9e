"""Gitea, a stripped Go program with SQLite linked in: issues are opened on all machines, and commits are pushed with git."""

import concurrent.futures
import http.cookies
import json
import re
import unittest
import urllib.parse

from failover import CONDA, FailoverTest
from recipes import launcher, recipe

SHARED_SETTINGS, SETUP = recipe("Gitea on all machines")
SETTINGS = recipe("Gitea")[0].partition("[server]")[0] + SHARED_SETTINGS
COMMAND = launcher(SETUP, "gitea web --config /etc/app/app.ini")
PASSWORD = "a-long-test-password"
TOOL = launcher(SETUP, "gitea --config /etc/app/app.ini")
INSTALL = f"""
{TOOL} migrate
{TOOL} admin user create --admin --username admin --email admin@example.com --password {PASSWORD}
"""
TEST_SETTINGS = """
WORK_PATH = /etc/app
[server]
HTTP_ADDR = {host}
HTTP_PORT = 8000
LOCAL_ROOT_URL = http://{host}:8000/
APP_DATA_PATH = /etc/app/local
DISABLE_SSH = true
OFFLINE_MODE = true
[security]
INSTALL_LOCK = true
SECRET_KEY = secret
INTERNAL_TOKEN = token
[oauth2]
ENABLED = false
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[log]
LEVEL = Warn
"""
REPOSITORY = "/repos/admin/notes"
CLIENTS = 2  # on each machine
ROUNDS = 25


@unittest.skipUnless((CONDA / "complete").exists(), "Gitea is not installed, because micromamba is missing")
class Gitea(FailoverTest):
    def start(self, machine):
        machine.start(COMMAND)

    def call(self, machine, method, path, body=None):
        headers = {"Authorization": f"token {self.token}", "Content-Type": "application/json"}
        return json.loads(machine.request(method, f"/api/v1{path}", body and json.dumps(body), headers)[0])

    def write(self, machine, name):
        self.call(machine, "POST", f"{REPOSITORY}/issues", {"title": name})

    def read(self, machine):
        titles, page = [], 1
        while issues := self.call(machine, "GET", f"{REPOSITORY}/issues?page={page}"):
            titles += [issue["title"] for issue in issues]
            page += 1
        return titles

    def log_in(self, machine):
        """Returns the header with the cookies of a new session."""
        form = urllib.parse.urlencode({"user_name": "admin", "password": PASSWORD})
        headers = machine.request("POST", "/user/login", form, {"Content-Type": "application/x-www-form-urlencoded"})[1]
        cookies = http.cookies.SimpleCookie()
        for cookie in headers.get_all("Set-Cookie"):
            cookies.load(cookie)
        return {"Cookie": cookies.output([], "", ";")}

    def test_the_program_can_be_reached(self):
        self.assertIn("can be reached", self.machines[0].run("dqlite-run --check -- gitea"))

    def install(self):
        """Starts Gitea on all machines, with one user and one repository."""
        first = self.machines[0]
        for machine in self.machines:
            machine.write_file("app.ini", TEST_SETTINGS.format(host=machine.host) + SETTINGS)
        first.run(INSTALL)
        self.token = first.run(f"{TOOL} admin user generate-access-token --username admin --scopes all --raw").split()[-1]
        first.start(COMMAND, variables="")
        self.wait_for(lambda: self.call(first, "GET", "/user"), "the first start")
        first.kill()
        self.start_all()
        self.wait_for(lambda: self.call(first, "GET", "/user"), "the API")
        self.call(first, "POST", "/user/repos", {"name": "notes", "private": True, "auto_init": True})
        for machine in self.machines:
            self.wait_for(lambda: self.call(machine, "GET", REPOSITORY), "the repository")

    def use_issues(self, machine):
        for _ in range(ROUNDS):
            number = self.call(machine, "POST", f"{REPOSITORY}/issues", {"title": "Item"})["number"]
            self.call(machine, "POST", f"{REPOSITORY}/issues/{number}/comments", {"body": "A comment"})
            self.call(machine, "GET", f"{REPOSITORY}/issues?limit=5")

    def test_no_request_fails_while_all_machines_write(self):
        """Gitea opens its database as it always does, with cache=shared."""
        self.install()
        clients = self.machines * CLIENTS
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            results = [pool.submit(self.use_issues, machine) for machine in clients]
        lines = [line for machine in self.machines for line in (machine.directory / "log").read_text().splitlines()]
        self.assertEqual([], [line for line in lines if re.search(r"\blocked", line)])
        for result in results:
            result.result()
        for machine in self.machines:
            self.wait_for(lambda: len(self.read(machine)) == len(clients) * ROUNDS, "all issues")

    def test_failover(self):
        first, second, third = self.machines
        self.install()
        session = self.log_in(first)
        self.check_failover("gitea.db")

        for machine in self.machines:
            self.assertIn("Item", machine.request("GET", "/admin/notes/issues", headers=session)[0])
        # The hooks of the push are further Gitea processes. They close the issue in the database.
        second.run(f"git clone http://admin:{self.token}@{second.host}:8000/admin/notes && cd notes && "
                   "git -c user.name=Admin -c user.email=admin@example.test commit --allow-empty --message 'Fixes #1' && git push")
        self.wait_for(lambda: self.call(third, "GET", f"{REPOSITORY}/issues/1")["state"] == "closed", "the push to close an issue")
