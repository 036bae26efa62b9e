"""dqlite-run --single --forward: planned moves cut off no finished response, and waits for files block no other connection."""

import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import random
import signal
import socket
import threading

import pytest

from clusters import OWN_NETWORK
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import IS_LONG, PYTHON
from replicated_files import write
from site_machines import SiteTest
from sockets import ESTABLISHED, LOCAL, sockets_at
from supervising import stop_process, until
from web_site import GOODBYE

SMALL_BUFFER = 4096
DOWNLOAD_BYTES = 1_000_000  # fits into the buffers of the sockets, so that the program finishes long before its client


def read_body(connection, pause=lambda: None):
    """Reads to the end of the stream, and returns what follows the headers."""
    parts = []
    while data := connection.recv(1 << 16):
        parts.append(data)
        pause()
    return b"".join(parts).partition(b"\r\n\r\n")[2]


class DrainTest(SiteTest):
    def stalled_download(self, name, identifier):
        """Returns a connection whose response the program has finished, and whose client has not read it."""
        connection = self.send(name, f"GET /download/{identifier}/{DOWNLOAD_BYTES} HTTP/1.0", SMALL_BUFFER)
        until(lambda: identifier in self.finished(), "the program to finish the response")
        return connection

    def test_stalled_downloads_outlast_a_restart_and_do_not_delay_the_successor(self):
        active, waiter, other = self.launch_sites("--stop-timeout", "1h", "--files", "{name}")
        self.get(other)
        downloads = [self.stalled_download(name, name) for name in (active, waiter)]
        self.launchers[active].process.terminate()

        successor = self.run_number(2).launcher
        self.assertEqual(successor, self.get(other))
        self.set_mode("slow")
        for _ in range(4):  # longer than any timeout for idle connections
            self.get(other)
        self.assertIsNone(self.launchers[active].process.poll())

        self.assertEqual([DOWNLOAD_BYTES] * 2, [len(read_body(each)) for each in downloads])
        self.assertEqual(0, self.launchers[active].process.wait(TIMEOUT_S))
        self.assertNotIn("resetting", self.errors(active))

    def test_an_exit_waits_for_a_download_that_pauses_but_not_for_connections_that_never_end(self):
        _, waiter, _ = self.launch_sites("--stop-timeout", "1h")
        self.get(waiter)
        download, events, websocket, polling = (self.send(waiter, f"GET {path} HTTP/1.1") for path in ("/parts", "/events", "/socket/a", "/kept/b"))
        for connection in events, websocket, polling:
            connection.recv(1000)
        download.recv(1, socket.MSG_PEEK)
        self.launchers[waiter].process.terminate()

        def keep_talking(connection, message):
            with self.assertRaises(ConnectionError):
                until(lambda: connection.sendall(message) or not connection.recv(1 << 20), "the reset")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(keep_talking, (events, websocket, polling), (b"", b"p", b"GET /kept/c HTTP/1.1\r\n\r\n")))
        self.expect_error_output(waiter, "waiting for forwarded requests and downloads to finish")

        self.set_mode("well")
        until(lambda: download.recv(1000, socket.MSG_PEEK).endswith(b"ab"), "the rest of the download")
        self.launchers[waiter].process.wait(TIMEOUT_S)
        self.assertNotIn("resetting", self.errors(waiter))

    def test_without_a_stop_timeout_a_stalled_download_is_reset(self):
        self.launch_site("n1", alone=True, host="127.0.0.1")
        self.get("n1")
        download = self.send("n1", f"GET /download/large/{4 * DOWNLOAD_BYTES} HTTP/1.0", SMALL_BUFFER)
        download.recv(1)
        os.kill(self.run_number(1).pid, signal.SIGKILL)

        self.launchers["n1"].process.wait(TIMEOUT_S)
        self.assertIn("resetting the forwarded connections that are still open", self.errors())


class MovesUnderLoadTest(SiteTest):
    """Each client returns True if it has got the whole response."""

    LONGEST_S = 900

    def pause(self):
        self.is_over.wait(0.01)

    def download(self, name, identifier):
        with self.send(name, f"GET /download/{identifier}/{DOWNLOAD_BYTES} HTTP/1.0", SMALL_BUFFER) as connection:
            return len(read_body(connection, self.pause)) == DOWNLOAD_BYTES

    def upload(self, name, identifier):
        with self.send(name, f"PUT /upload/{identifier} HTTP/1.0\r\nContent-Length: 50000") as connection:
            for _ in range(50):
                connection.sendall(bytes(1000))
                self.pause()
            return read_body(connection) == b"50000"

    def converse(self, name, identifier):
        with self.send(name, f"GET /socket/{identifier} HTTP/1.1") as connection:
            answers = connection.recv(1000)
            for _ in range(50):
                if answers.endswith(GOODBYE):
                    return connection.recv(1) == b""
                connection.sendall(b"p")
                answers += connection.recv(1000)
                self.pause()

            connection.shutdown(socket.SHUT_WR)
            return (answers + b"".join(iter(lambda: connection.recv(1000), b""))).endswith((b"p", GOODBYE))

    def keep_requesting(self, client, name):
        while not self.is_over.is_set():
            identifier = f"{client.__name__}-{name}-{next(self.numbers)}"
            try:
                self.outcomes[identifier] = client(name, identifier)
            except ConnectionError as error:
                self.outcomes[identifier] = error
                self.pause()

    def move(self, dice):
        """Makes a switchover, or restarts any launcher."""
        holder, name = self.runs()[-1].launcher, dice.choice(NODES)
        if name != holder and dice.random() < 0.7:
            done = self.ctl(name, "switchover", self.addresses[name])
            self.assertEqual(0, done.returncode, done.stderr)
        else:
            self.stop_machines(name)
            self.launch_site(name, "--stop-timeout", "1h", "--may-host", "0")
        self.get(name)
        self.wait_for_waiters(name, 2)

    @pytest.mark.release
    def test_no_finished_response_is_reset(self):
        for name in NODES:
            self.sidecar(name)
        self.wait_for_voters("n1")
        self.launch_sites("--stop-timeout", "1h", "--may-host", "0")
        self.is_over, self.numbers, self.outcomes, dice = threading.Event(), itertools.count(), {}, random.Random(1)

        clients = list(itertools.product((self.download, self.upload, self.converse), NODES))
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            running = [pool.submit(self.keep_requesting, *each) for each in clients]
            try:
                for _ in range(100 if IS_LONG else 20):
                    self.move(dice)
            finally:
                self.is_over.set()
        for each in running:
            each.result()

        finished = self.finished()
        self.assertEqual({}, {each: self.outcomes[each] for each in finished if self.outcomes[each] is not True})
        self.assertEqual(len(finished), len(set(finished)))
        self.assertEqual({"download", "upload", "converse"}, {each.split("-")[0] for each in finished})


class FilesWaitTest(SiteTest):
    def test_a_response_that_waits_for_the_files_blocks_no_request(self):
        self.launch_site("n1", "--files", "n1", alone=True, host="127.0.0.1")
        self.get("n1")
        files = self.files_process("n1")
        stop_process(files)
        write(self.directory / "n1/upload", "not stored yet")

        waiting = [self.send("n1", f"GET /download/{number}/100 HTTP/1.0") for number in range(3)]
        until(lambda: len(self.finished()) == 3, "the program to answer")
        waiting.append(self.send("n1", "PUT /upload/later HTTP/1.0\r\nContent-Length: 0"))
        until(lambda: "later" in self.finished(), "the later request")
        for connection in waiting:
            connection.setblocking(False)
            self.assertRaises(BlockingIOError, connection.recv, 1)
            connection.settimeout(TIMEOUT_S)
        self.expect_status("n1", "4 responses have waited")

        os.kill(files, signal.SIGCONT)
        self.assertEqual([100, 100, 100, 1], [len(read_body(each)) for each in waiting])

    def test_status_names_the_large_file_that_responses_wait_for(self):
        self.launch_site("n1", "--files", "n1", alone=True, host="127.0.0.1")
        self.get("n1")
        files, video = self.files_process("n1"), self.directory / "n1/video"
        with open(self.directory / "draft", "w") as draft:
            draft.truncate(3 << 30)
        os.rename(draft.name, video)

        def is_being_read():
            with contextlib.suppress(FileNotFoundError):
                return any(each.samefile(video) for each in pathlib.Path(f"/proc/{files}/fd").iterdir())

        # The pause makes the wait long on any machine.
        until(is_being_read, "the file to be read")
        stop_process(files)
        response = self.send("n1", "GET / HTTP/1.0")
        self.expect_status("n1", "1 response has waited")
        os.kill(files, signal.SIGCONT)
        self.expect_status("n1", "video (3072 MB)")

        os.truncate(video, 0)
        self.assertEqual(b"n1", read_body(response))
        until(lambda: "video" not in self.ctl("n1", "status").stdout, "the end of the wait")

    def test_a_wait_covers_no_byte_that_the_program_sends_later(self):
        self.launch_site("n1", "--files", "n1", alone=True, host="127.0.0.1")
        self.get("n1")
        download = self.send("n1", f"GET /download/large/{100 * DOWNLOAD_BYTES} HTTP/1.0")
        download.recv(1)
        stop_process(self.files_process("n1"))
        write(self.directory / "n1/upload", "not stored yet")
        os.kill(self.files_process("n1"), signal.SIGKILL)

        received = 0
        with self.assertRaises(ConnectionResetError):
            while data := download.recv(1 << 20):
                received += len(data)
        self.assertLess(received, 50 * DOWNLOAD_BYTES)


class ReturnTest(SiteTest):
    def test_no_client_gets_an_urgent_byte_when_the_holder_exits(self):
        self.set_mode("closed")
        active, waiter, _ = self.launch_sites()
        direct, forwarded = self.send(active, "GET / HTTP/1.0"), self.send(waiter, "GET / HTTP/1.0")
        direct.setsockopt(socket.SOL_SOCKET, socket.SO_OOBINLINE, 1)  # as if a firewall had cleared the flag
        until(lambda: sum(map(bool, sockets_at((self.hosts[active], self.port), LOCAL, ESTABLISHED))) == 2, "both requests at the holder")
        self.assertEqual(0, self.ctl(active, "transfer", self.addresses[active]).returncode)

        self.stop_machines(active)
        self.assertRaises(ConnectionResetError, direct.recv, 1)
        self.set_mode("well")
        self.assertEqual(self.run_number(2).launcher.encode(), read_body(forwarded))


class OwnNetworkTest(SiteTest):
    def run_in_own_network(self, setup, program, *options):
        """Runs a Python program under a launcher that forwards port 8080 to its port 8000."""
        if self.execute(*OWN_NETWORK, "true").returncode != 0:
            self.skipTest("cannot create a network namespace")
        return self.execute(*OWN_NETWORK, "sh", "-ec", f'{setup}; exec "$@"', "sh", RUN, "--single", "--files=off", "--takeover=60s",
                            "--forward=8080:8000", *options, "--database=n1/app.db", "--", PYTHON, "-Sc", f"""if True:
            import socket, time
            server = socket.create_server(("127.0.0.1", 8000))
            def visit(source_port=0, source="127.0.0.9", host="127.0.0.1"):
                client = socket.socket()
                client.bind((source, source_port))
                while client.connect_ex((host, 8080)) != 0:
                    time.sleep(0.02)
                client.sendall(b"x")
                while True:
                    accepted, peer = server.accept()
                    if accepted.recv(1):
                        return client, accepted, peer
            {program}""")

    def test_clients_look_local_only_by_choice(self):
        setup = "ip address add 10.0.0.1/24 dev lo"
        for options, source in ([], "10.0.0.1"), (["--forward-as-remote"], "10.0.0.1"), (["--forward-as-remote=off"], "127.0.0.1"):
            done = self.run_in_own_network(setup, "print(visit()[2][0])", "--listen=10.0.0.1", *options)
            self.assertEqual(f"{source}\n", done.stdout, done.stderr)
            self.assertEqual(1, done.stderr.count("all forwarded visitors share one address: a limit for each client"))

    def test_without_a_route_or_a_nodes_address_only_local_clients_look_local(self):
        program = "print(visit()[2][0], visit(source='10.0.0.2', host='10.0.0.1')[2][0])"
        done = self.run_in_own_network("ip address del 192.0.2.1/32 dev lo; ip address add 10.0.0.1/24 dev lo", program)
        self.assertEqual("127.0.0.1 10.0.0.1\n", done.stdout, done.stderr)

    def test_the_forwarder_on_the_programs_port_does_not_pass_the_health_check(self):
        if self.execute(*OWN_NETWORK, "true").returncode != 0:
            self.skipTest("cannot create a network namespace")
        done = self.execute(*OWN_NETWORK, "sh", "-ec", 'ip address add 10.0.0.1/24 dev lo; exec "$@"', "sh", RUN,
                            "--single", "--files=off", "--listen=10.0.0.1",
                            "--forward=10.0.0.1:8000:8000", "--health-check=8000", "--health-timeout=2s", "--health-start-period=0",
                            "--database=n1/app.db", "--", "sh", "-c", "[ -e ran ] || { touch ran; exec sleep 1000; }")
        self.assertIn("is restarted here", done.stderr)

    def test_source_ports_in_time_wait_are_used_again(self):
        setup = "cd /proc/sys/net/ipv4; echo 50000 50049 >ip_local_port_range; echo 0 >tcp_tw_reuse; cd - >/dev/null"
        done = self.run_in_own_network(setup, """
            for number in range(150):
                client, accepted, _ = visit(20000 + number)
                client.close()
                accepted.recv(1)
                accepted.close()
            print("served")""")
        self.assertEqual("served\n", done.stdout, done.stderr)
        self.assertNotIn("cannot forward", done.stderr)
