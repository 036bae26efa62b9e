"""The archive in a bucket: real servers with TLS, keys and secrets, and a server that fails."""

import os
import pathlib
import shutil
import signal
import tempfile
import threading
import time

import pytest

import child
from archiving import end_unarchived
from encrypted import put
from processes import free_port, wait_until
from s3_servers import ID, SECRET, MockServer, RealServer, make_certificate, needs_real_servers
from sharing import TIMEOUT_S, URI, SharingTest, open_paths
from web import fetch

KEY, NEW_KEY, TOKEN = "1a" * 32, "2b" * 32, "token/of+the=test"
ROW = "a confidential row"


def open_files(pid):
    return set(open_paths(pid))


class BucketTest(SharingTest):
    server = None

    def configure(self, file="settings", **changes):
        put(self.directory / file, self.server.settings(**{"prefix": self.directory.name, "every": "50ms", **changes}).encode())
        return file

    def begin(self, parameters="", **changes):
        self.node = self.found(f"{URI}&archive={self.configure(**changes)}{parameters}")
        self.archive(1)

    def archive(self, value):
        self.node.insert(value)
        self.node.sql("SELECT dqlite_archive_now()")

    def visitor(self, **variables):
        """Returns a process without a node."""
        return self.enter(":memory:", before=lambda: os.environ.update(variables))

    def restored(self, archive="settings", **variables):
        (self.directory / "old.db").unlink(missing_ok=True)
        self.visitor(**variables).sql(f"SELECT dqlite_restore('old.db', 'latest', '{archive}')")
        return self.stock("old.db", "SELECT x FROM t")

    def refusal(self, **changes):
        statement = f"SELECT dqlite_restore('refused.db', 'latest', '{self.configure('other', **changes)}')"
        message = self.visitor().fails(statement)[1]
        self.assertFalse((self.directory / "refused.db").exists())
        self.check_no_secret(message)
        return message

    def check_no_secret(self, text):
        self.assertEqual([], [secret for secret in (ID, SECRET, TOKEN, KEY, NEW_KEY, "wrong-secret") if secret in text], text)
        self.assertNotRegex(text, "[0-9a-f]{64}")  # a signature

    def wait_for_problem(self, words):
        wait_until(lambda: words in (self.node.status("archive_problem") or ""), f"the problem '{words}'", TIMEOUT_S)


class RealServerTests:
    @classmethod
    def setUpClass(cls):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="s3-test-", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None))
        cls.addClassCleanup(shutil.rmtree, directory)
        cls.server = RealServer(cls.NAME, directory)
        cls.addClassCleanup(cls.server.end)
        cls.server.wait_until_ready()

    def test_a_node_archives_and_a_copy_of_the_bucket_is_the_same_archive(self):
        prefix = f"{self.directory.name}/a b+ä"
        self.begin(prefix=prefix)
        self.node.sql("CREATE TABLE large AS SELECT randomblob(1000000)")
        self.archive(2)
        self.node.end()
        self.assertEqual(["1", "2"], self.restored())
        original = (self.directory / "old.db").read_bytes()
        self.assertEqual(["1", "2"], self.restored(f"s3://bucket/{prefix}", AWS_ENDPOINT_URL=self.server.url, AWS_ACCESS_KEY_ID=ID,
                                                   AWS_SECRET_ACCESS_KEY=SECRET, SSL_CERT_FILE=str(self.server.ca)))
        self.server.download(prefix, self.directory / "copy")
        self.assertEqual(["1", "2"], self.restored("copy"))
        self.assertEqual(original, (self.directory / "old.db").read_bytes())

    def test_a_listing_has_several_pages(self):
        self.begin()
        self.node.end()
        for number in range(1001):  # these sort before the objects of the archive
            self.assertEqual(200, self.server.put(f"{self.directory.name}/0-{number}"))
        self.assertEqual(["1"], self.restored())

    def test_a_wrong_certificate_secret_or_bucket_is_named(self):
        self.assertRegex(self.refusal(ca=make_certificate(self.directory / "other-certs")), "certificate is not accepted.*ca=")
        self.assertIn("certificate is not accepted: hostname mismatch", self.refusal(store=self.server.url.replace("127.0.0.1", "localhost") + "/bucket"))
        self.assertIn("ca=", self.refusal(ca=None))
        self.assertIn("missing.pem: No such file", self.refusal(ca="missing.pem"))
        self.assertIn("HTTP 403 SignatureDoesNotMatch", self.refusal(secret="wrong-secret"))
        self.assertIn("HTTP 404 NoSuchBucket", self.refusal(store=f"{self.server.url}/missing/app"))
        self.assertIn("cannot list", self.refusal(store=self.server.url.replace("https", "http") + "/bucket"))

    def test_a_changed_secret_is_read_without_a_restart(self):
        self.begin()
        self.configure(secret="wrong-secret")
        self.assertIn("SignatureDoesNotMatch", self.node.fails("SELECT dqlite_archive_now()")[1])
        self.node.insert(2)
        self.wait_for_problem("SignatureDoesNotMatch")
        self.configure()
        self.archive(3)
        self.assertEqual(["1", "2", "3"], self.restored())
        wait_until(lambda: not self.node.status("archive_problem"), "the end of the problem", TIMEOUT_S)


@needs_real_servers
@pytest.mark.xdist_group("minio")
class MinioTest(RealServerTests, BucketTest):
    NAME = "minio"


@needs_real_servers
@pytest.mark.xdist_group("rclone")
class RcloneTest(RealServerTests, BucketTest):
    NAME = "rclone"


class MockTest(BucketTest):
    def setUp(self):
        super().setUp()
        self.server = MockServer()
        self.addCleanup(self.server.end)

    def wait_for_request(self, action):
        """Runs `action`, and waits until a later request has met the server's fault."""
        before = len(self.server.requests)
        action()
        wait_until(lambda: any(fault == self.server.fault for _, fault in self.server.requests[before:]), "a request", TIMEOUT_S)

    def test_objects_are_encrypted_and_need_every_key_that_was_used(self):
        self.begin(key=KEY)
        self.archive(repr(ROW))
        self.assertRegex(self.refusal(), "key that the settings lack")
        self.assertRegex(self.refusal(key=NEW_KEY), "key that the settings lack")
        self.configure(key=[NEW_KEY, KEY])
        self.archive(3)
        self.assertEqual(["1", ROW, "3"], self.restored())
        self.assertRegex(self.refusal(key=KEY), "key that the settings lack")
        self.assertNotRegex(b"".join(self.server.objects.copy().values()), b"confidential|CREATE TABLE|app.db")

    def test_a_node_whose_key_was_replaced_writes_an_archive_that_the_new_key_restores(self):
        self.begin(key=KEY)
        self.configure(key=NEW_KEY)
        self.archive(2)
        self.assertEqual(["1", "2"], self.restored())

    def test_unencrypted_objects_need_the_line_key_none(self):
        self.begin()
        self.archive(repr(ROW))
        self.assertIn(b"confidential", b"".join(self.server.objects.copy().values()))
        self.assertIn("key=none", self.refusal(key=KEY))
        self.configure(key=[KEY, "none"])
        self.archive(3)
        self.assertEqual(["1", ROW, "3"], self.restored())

    def test_no_secret_is_shown_although_the_server_repeats_them(self):
        address = f"127.0.0.1:{free_port()}"
        self.begin(f"&http={address}&log=events.log", key=KEY, token=TOKEN)
        self.server.fault = "refuse"
        shown = [self.refusal(token=TOKEN)]
        for line, words in (("", "HTTP 403 AccessDenied (Refused:"), (SECRET, "expected name=value"), (f"{TOKEN}=", "unknown name")):
            put(self.directory / "settings", (self.server.settings(self.directory.name, key=KEY, token=TOKEN) + line).encode())
            self.node.insert(2)
            shown.append(self.node.fails("SELECT dqlite_archive_now()")[1])
            self.assertIn(words, shown[-1])
            self.wait_for_problem(words)
            shown += map(str, self.node.sql("SELECT value FROM dqlite_status"))
            shown += (fetch(address, path)[1] for path in ("/", "/status", "/metrics"))
        shown.append(end_unarchived(self.node))
        self.assertIn("AccessDenied", (self.directory / "events.log").read_text())
        self.check_no_secret("\n".join([*shown, (self.directory / "events.log").read_text()]))
        self.assertEqual([], [path for path in self.node_directory.rglob("*") if path.is_file() and SECRET.encode() in path.read_bytes()])

    def test_commits_continue_while_the_store_refuses_is_full_or_loses_answers(self):
        self.begin()
        for fault, words in (("refuse", "AccessDenied"), ("full", "StorageFull"), ("lose", "connection lost")):
            self.server.fault = fault
            self.node.insert(repr(fault))
            self.wait_for_problem(words)
            self.node.insert(2)
            self.server.fault = None
            self.archive(3)
        self.assertEqual([str(row) for row in self.node.rows()], self.restored())

    def test_a_store_that_hangs_holds_up_no_commit_no_interrupt_and_no_stop(self):
        self.begin("&log=events.log", exit_wait="200ms")
        self.node.run(lambda: child.db.create_function("interrupt_soon", 0, lambda: threading.Timer(0.2, child.db.interrupt).start()))
        self.server.fault = "hang"
        self.wait_for_request(lambda: self.node.insert(2))
        self.node.insert(3)
        for statement in ("SELECT dqlite_archive_now()", "SELECT dqlite_restore('never.db', 'latest', 'settings')"):
            self.assertIn("interrupted", self.node.fails(statement + " WHERE interrupt_soon() IS NULL")[1])
        self.node.send("SELECT dqlite_stop()")
        end_unarchived(self.node)
        self.wait_for_request(lambda: setattr(self, "node", self.enter(URI + "&log=events.log")))
        self.node.insert(4)
        end_unarchived(self.node)
        # No request was waited for.
        self.assertNotIn("timed out", (self.directory / "events.log").read_text().replace("timed out waiting for the store (exit_wait=", ""))
        self.server.fault = None
        self.node = self.enter()
        self.archive(5)
        self.assertEqual(["1", "2", "3", "4", "5"], self.restored())

    def test_a_forked_child_has_no_connection_to_the_store(self):
        self.begin()
        self.server.fault = "hang"
        self.wait_for_request(lambda: self.node.insert(2))
        pid = self.node.run(lambda: os.fork() or (time.sleep(300), os._exit(0)))
        self.addCleanup(os.kill, pid, signal.SIGKILL)
        sockets = {f"socket:[{fields[9]}]" for fields in map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
                   if fields[2].endswith(f":{self.server.server_port:04X}")}
        self.assertTrue(sockets & open_files(self.node.pid))
        wait_until(lambda: not sockets & open_files(pid), "the child to close the sockets", TIMEOUT_S)

    def test_a_server_may_have_only_tls_1_2(self):
        self.server = MockServer(make_certificate(self.directory / "certs"))
        self.addCleanup(self.server.end)
        self.begin()
        self.assertEqual(["1"], self.restored())
