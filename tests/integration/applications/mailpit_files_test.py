"""Mailpit under --single --files: the library cannot reach its SQLite, so its database is stored page by page, and only its responses wait."""

import json
import smtplib
import textwrap
import unittest

from failover import DEBIAN, TIMEOUT_S, Failed
from recipes import SETUP, launcher, program_of, recipe
from with_files import content_of
from with_pages import NODE_DIRECTORY, PagesTest

COMMAND = launcher(SETUP["Mailpit"], program_of(*recipe("Mailpit")), NODE_DIRECTORY)
PREFIX = DEBIAN.with_name("mailpit")
SMTP_PORT = 1025
SENDER, RECIPIENT = "sender@example.com", "recipient@example.com"


def body_of(name):
    return "\r\n".join(textwrap.wrap(content_of(name), 64))


@unittest.skipUnless((PREFIX / "complete").exists(), "Mailpit is not installed, because micromamba is missing")
class MailpitWithFiles(PagesTest):
    DATABASE = "mailpit.db"
    SETTINGS = f"export PATH={PREFIX}/bin:$PATH MP_DISABLE_VERSION_CHECK=1 MP_SMTP_DISABLE_RDNS=1 MP_MAX_MESSAGES=0\n"

    def call(self, machine, path, **body):
        return json.loads(machine.request("POST" if body else "GET", "/api/v1" + path, json.dumps(body) if body else None, port=self.port)[0])

    def is_serving(self, machine):
        return self.call(machine, "/messages?limit=1")

    def prepare(self, machine):
        self.wait_for(lambda: self.is_serving(machine) and machine.is_listening(SMTP_PORT), "the plain server")

    def send_by_smtp(self, machine, name):
        """Closes the connection without QUIT, so that the answer to the message is the last one."""
        client = smtplib.SMTP(local_hostname="localhost", timeout=TIMEOUT_S)
        try:
            client.connect(machine.host, SMTP_PORT)
            client.sendmail(SENDER, RECIPIENT, f"From: {SENDER}\r\nSubject: {name}\r\n\r\n{body_of(name)}")
        except OSError as error:
            raise Failed(type(error).__name__) from None
        finally:
            client.close()

    def send_by_http(self, machine, name):
        self.call(machine, "/send", From={"Email": SENDER}, To=[{"Email": RECIPIENT}], Subject=name, Text=body_of(name))

    def check_writes(self, machine):
        ids = {message["Subject"]: message["ID"] for message in self.call(machine, "/messages?limit=10000")["messages"]}
        for name in self.acknowledged["send_by_smtp"] + self.acknowledged["send_by_http"]:
            self.assertIn(name, ids)
            self.assertTrue(self.call(machine, f"/message/{ids[name]}")["Text"].split() == body_of(name).split(), name)

    def test_messages_survive_killed_machines_and_a_switchover(self):
        plain_command = COMMAND.partition(" -- ")[2].replace(":1026", f":{SMTP_PORT}")
        self.check_failovers(COMMAND, plain_command, self.send_by_smtp, self.send_by_http)
