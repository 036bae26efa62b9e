"""Helpers for tests of what a node says over HTTP."""

import http.client
import json

from encrypted import NAMES, EncryptedTest
from processes import wait_until

TIMEOUT_S = 100


def fetch(address, path, method="GET", **headers):
    """Returns the status, the text and the headers of an answer; the status is 0 if there is none."""
    connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
    try:
        connection.request(method, path, headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode(), answer.headers
    except (OSError, http.client.HTTPException):
        return 0, "", {}
    finally:
        connection.close()


def samples(text):
    """Returns the values of metrics by their names with labels."""
    return {name: float(value) for name, _, value in (line.rpartition(" ") for line in text.splitlines() if line[0] != "#")}


class WebTest(EncryptedTest):
    """Nodes without keys, unless their parameters name one."""

    PARAMETERS = ""

    def form_around_one_voter(self, parameters=""):
        """Returns the names of a leader and two standbys: no pause of a busy machine can change who leads."""
        self.form(parameters, voters=1)
        return NAMES

    def get(self, name, path):
        return fetch(self.addresses[name], path)[:2]

    def wait_for(self, name, path, status, words=""):
        def has_come():
            got, text = self.get(name, path)
            return got == status and words in text and text
        return wait_until(has_come, f"{status} and '{words}' from {path} of {name}", TIMEOUT_S)

    def status(self, name):
        return json.loads(self.get(name, "/status")[1])

    def roles(self):
        """Returns the name of the leader, and those of the two others."""
        leader = wait_until(lambda: [name for name in NAMES if self.get(name, "/leader")[0] == 200], "a leader", TIMEOUT_S)[0]
        return leader, *(name for name in NAMES if name != leader)
