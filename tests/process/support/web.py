"""Helpers for tests of what a node says over HTTP."""

import http.client

from nodes import TIMEOUT_S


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
