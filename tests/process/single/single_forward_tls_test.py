"""dqlite-run --single --forward in a cluster with a key: the forwarders use TLS between the machines."""

import contextlib
import random
import socket
import ssl
import zlib

from encrypted import fingerprint, make_key, new_key, put
from forwarding import ForwardTest, read_all, read_line
from nodes import NODES, TIMEOUT_S
from processes import PYTHON, SUPPORT, free_port
from single import CTL
from sockets import ESTABLISHED, LOCAL, sockets_at
from supervising import until
from wiretap import Wiretap


class EncryptedForwardTest(ForwardTest):
    def setUp(self):
        super().setUp()
        self.program_port = free_port()
        self.key = self.directory / "cluster.key"
        make_key(self.key)
        self.options = {name: ["--tls", self.key] for name in NODES}

    def launch_server(self, name, forward=None, tag=None, **settings):
        program = [PYTHON, "-S", SUPPORT / "forwarded_server.py", tag or name, self.hosts[name], self.program_port]
        return self.launch(name, "--forward", f"{self.port}:{self.program_port}", *self.options[name], program=program, tag=tag, **settings)

    def public_connections(self, name):
        return len(sockets_at(self.endpoints[name], LOCAL, ESTABLISHED))


class TappedTest(EncryptedForwardTest):
    def setUp(self):
        super().setUp()
        self.listening, self.taps = dict(self.addresses), {}
        for name, host in self.hosts.items():
            self.taps[name] = Wiretap(host, int(self.listening[name].rpartition(":")[2]))
            self.addCleanup(self.taps[name].close)
            self.addresses[name] = f"{host}:{self.taps[name].port}"

    def node_options(self, name, database="app.db"):
        return ["--database", f"{name}/{database}", "--listen", self.listening[name], "--advertise", self.addresses[name],
                "--join", ",".join(self.addresses.values())]

    def test_the_network_can_neither_read_nor_truncate_a_visitors_bytes(self):
        active, waiter, _ = self.launch_servers()
        self.check_secrecy(active, waiter)
        self.check_truncation(active, waiter)
        self.check_peers_without_the_cluster_key(active)

    def check_secrecy(self, active, waiter):
        secret = b"password=" + random.randbytes(20).hex().encode()
        stream = self.session(waiter, "echo")
        stream.sendall(secret * 100 + b"\n")
        self.assertEqual(secret * 100, read_line(stream).encode())

        self.assertEqual(0, self.public_connections(active))
        recordings = self.taps[active].recordings
        self.assertEqual(2, sum(len(each) > 100 * len(secret) for each in recordings), "both directions must have passed the tap")
        self.assertFalse(any(secret in each for each in recordings))

    def check_truncation(self, active, waiter):
        stored = self.directory / "stored"
        with self.session(waiter, "store") as whole:
            whole.sendall(b"a whole upload")
            whole.shutdown(socket.SHUT_WR)
            self.assertEqual(b"", read_all(whole))
        self.assertEqual(b"a whole upload", stored.read_bytes())

        stored.unlink()
        download, upload = self.session(waiter, "echo"), self.session(waiter, "store")
        upload.sendall(b"half an upload")
        self.taps[active].truncate()
        self.assertRaises(ConnectionResetError, read_all, download)
        self.assertEqual(b"reset", until(lambda: stored.exists() and stored.read_bytes(), "the end of the upload"))

    def check_peers_without_the_cluster_key(self, active):
        preamble = bytes(self.taps[active].recordings[0][:12])
        node = self.hosts[active], self.taps[active].port
        with socket.create_connection(node, TIMEOUT_S) as plain, contextlib.suppress(ConnectionResetError):
            plain.sendall(preamble + b"name\n")
            self.assertNotIn(active.encode(), read_all(plain))

        self.assertEqual(0, self.execute(CTL, "key", "client.pem", "--client", "web", "--database", f"{active}/app.db").returncode)
        for certificate in None, self.directory / "client.pem":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            if certificate:
                context.load_cert_chain(certificate)
            with socket.create_connection(node, TIMEOUT_S) as connection:
                connection.sendall(preamble)
                with context.wrap_socket(connection) as secure, contextlib.suppress(ssl.SSLError, ConnectionError):
                    secure.sendall(b"name\n")
                    self.assertEqual(b"", secure.recv(100))
        self.expect_error_output(active, "a forwarded connection was reset")


class DirectTest(EncryptedForwardTest):
    def test_streams_with_the_key_in_the_variable(self):
        self.options = {name: [] for name in NODES}
        key = self.execute(CTL, "key", "-").stdout.strip()
        active, waiter, _ = self.launch_servers(prefix=[f"DQLITE_TLS={key}"])
        stream = self.session(waiter, "echo")

        for check in self.check_half_close_by_program, self.check_reset, self.check_large_upload, self.check_slow_reader:
            with self.subTest(check.__name__):
                check(waiter)
                self.assert_echoes(stream)
        self.assertEqual(0, self.public_connections(active))

    def test_a_held_request_survives_a_switchover_and_the_holders_exit(self):
        self.gate.touch()
        first, second, third = self.launch_servers()
        self.wait_for_voters(first)
        upload, body = self.request(third, "checksum"), random.randbytes(10000)
        upload.sendall(body)

        # The waiter reads a request only after its handshake with the holder.
        until(lambda: sockets_at(self.endpoints[third], LOCAL, ESTABLISHED) == [0], "the request to leave the waiter")
        self.switch_over(second)
        until(lambda: "has not opened its port" in self.ctl(second, "status").stdout, "the request at the second holder")
        self.launchers[second].process.terminate()

        last = self.run_number(3).launcher
        self.gate.unlink()
        upload.shutdown(socket.SHUT_WR)
        self.assertEqual(f"{last}\n{len(body)} {zlib.crc32(body)}".encode(), read_all(upload))

    def test_the_key_is_rotated_without_a_restart(self):
        active, waiter, other = self.launch_servers()
        before, old, new = self.session(waiter, "echo"), self.key.read_bytes(), new_key()

        def keys_in_use():
            self.assertEqual([active] * 2, [self.answering(name) for name in (waiter, other)])
            return {row["key"] for row in self.rows(active, "SELECT key FROM dqlite_cluster") or []}

        put(self.key, new + old)
        until(lambda: keys_in_use() == {fingerprint(new)}, "all nodes to use the new key")
        self.assert_echoes(before)

        def is_reset():
            self.assertEqual(active, self.answering(other))
            try:
                self.assert_echoes(before)
            except ConnectionError:
                return True

        put(self.key, new)
        until(is_reset, "the end of the connection with the old key")
        self.assertEqual([active] * 3, [self.answering(name) for name in NODES])

    def test_a_waiter_without_the_key_holds_its_visitors_and_says_why(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        own_key = self.directory / "n2.key"
        put(own_key, self.key.read_bytes())
        self.sidecar("n2", "--tls", own_key, database="app.db")
        for name in "n1", "n3":
            self.launch_server(name)
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_voters("n1")

        own_key.unlink()
        self.options["n2"] = ["--may-host", "0"]
        self.launch_server("n2")
        held = self.request("n2", "name")
        self.expect_error_output("n2", "give this dqlite-run the key of its node")
        until(lambda: "cannot encrypt the connections" in " ".join(self.ctl("n1", "status").stdout.split()), "the problem in the status")
        self.assertEqual([len("name\n")], sockets_at(self.endpoints["n2"], LOCAL, ESTABLISHED))

        put(own_key, self.key.read_bytes())
        self.assertEqual("n1", read_line(held))

    def test_a_cluster_that_allows_plain_text_uses_the_public_port(self):
        for options in self.options.values():
            options += "--plaintext", "1"
        active, waiter, _ = self.launch_servers()
        self.assert_echoes(self.session(waiter, "echo"))
        self.assertEqual(1, self.public_connections(active))
