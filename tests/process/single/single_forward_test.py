"""dqlite-run --single --forward: a waiting launcher passes connections on to the machine that runs the program."""

import contextlib
import os
import pathlib
import random
import shlex
import signal
import socket
import zlib

from clusters import OWN_NETWORK
from forwarding import ForwardTest, read_all, read_line
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import PYTHON, SUPPORT, free_port
from sockets import CLOSE_WAIT, ESTABLISHED, LOCAL, REMOTE, SYN_SENT, sockets_at
from supervising import stat_of, until


def server_command(name, host, port):
    return shlex.join(map(str, [PYTHON, "-S", SUPPORT / "forwarded_server.py", name, host, port]))


def has_ipv6():
    with contextlib.suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True


class StreamTest(ForwardTest):
    def test_streams(self):
        self.gate.touch()
        active, waiter, _ = self.launch_servers(prefix=["prlimit", "--nofile=128:160"])
        self.check_more_connections_than_descriptors(waiter)
        self.assertEqual([active] * 3, [self.answering(name) for name in NODES])
        stream = self.session(waiter, "echo")

        for check in self.check_half_close_by_program, self.check_reset, self.check_large_upload, self.check_slow_reader:
            with self.subTest(check.__name__):
                check(waiter)
                self.assert_echoes(stream)

        for name in NODES:
            self.assertNotIn("--forward", self.errors(name))
            self.assertIn("the visitors of each waiting machine share one address", self.errors(name))

    def check_more_connections_than_descriptors(self, name):
        connections = [self.request(name, "name") for _ in range(120)]
        self.assertRegex(pathlib.Path(f"/proc/{self.relay(name)}/limits").read_text(), r"open files +160 +160")

        self.gate.unlink()
        for connection in connections:
            with connection:
                self.assertIn(read_line(connection), NODES)

    def test_killed_relay_and_exit(self):
        active, waiter, _ = self.launch_servers()
        stream, relay = self.session(waiter, "echo"), self.relay(waiter)
        os.kill(relay, signal.SIGKILL)
        self.assertRaises(ConnectionResetError, read_all, stream)
        self.expect_error_output(waiter, "the relay process of --forward was killed by signal 9")
        self.assertEqual(active, self.answering(waiter))

        # The request that never ends must not keep the launcher from exiting.
        in_flight, endless = self.session(waiter, "checksum"), self.session(waiter, "checksum")
        for connection in in_flight, endless:
            connection.sendall(b"x")
        relay = self.relay(waiter)
        self.launchers[waiter].process.terminate()

        def is_port_closed():
            with socket.socket() as probe:
                return probe.connect_ex(self.endpoints[waiter]) != 0
        until(is_port_closed, "the listener to be closed")
        in_flight.shutdown(socket.SHUT_WR)
        self.assertEqual(f"1 {zlib.crc32(b'x')}".encode(), read_all(in_flight))

        self.launchers[waiter].process.wait(TIMEOUT_S)
        self.assertRaises(ConnectionResetError, read_all, endless)
        self.assertEqual("X", stat_of(relay)[0])


class HandoverTest(ForwardTest):
    def test_takeover(self):
        active, *waiters = self.launch_servers(takeover="2s")
        streams = [self.session(name, "echo") for name in waiters]
        self.gate.touch()
        self.session(active, "refuse")
        held = [self.request(name, "name") for name in waiters]

        # Like a dead machine, a stopped program does not close its connections.
        for pid in self.launchers[active].pid, *self.children_of(self.launchers[active].pid):
            os.kill(pid, signal.SIGSTOP)
        self.run_number(2)
        self.gate.unlink()

        for connection in held:
            self.assertIn(read_line(connection), waiters)
        for stream in streams:
            self.assertRaises(ConnectionResetError, read_all, stream)

    def test_switchover(self):
        self.gate.touch()
        first, second, third = self.launch_servers()
        held = [self.request(name, "echo") for name in (second, third)]

        self.switch_over(second)
        self.run_number(2)
        held.append(self.request(first, "echo"))
        self.gate.unlink()
        self.assertEqual([second] * 3, [read_line(connection) for connection in held])
        for connection in held:
            self.assert_echoes(connection)

        # A stopped relay cannot free the port, so it is killed. The open connection does not keep the program from listening.
        os.kill(self.relay(third), signal.SIGSTOP)
        self.switch_over(third)
        self.run_number(3)
        self.assertEqual([third] * 3, [self.answering(name) for name in (third, first, second)])

    def test_two_launchers_on_one_machine(self):
        self.launch_server("n1", tag="first", alone=True)
        self.run_number(1)
        self.launch_server("n1", tag="second", alone=True)
        self.expect_error_output("second", "another launcher on this machine")
        self.assertEqual("first", self.answering("n1"))

        self.launchers["first"].process.terminate()
        self.assertEqual("second", self.run_number(2).launcher)
        self.assertEqual("second", self.answering("n1"))
        self.assertNotIn("--forward", self.errors("first") + self.errors("second"))

    def test_two_waiters_on_one_machine(self):
        active, waiter, _ = self.launch_servers()
        self.assertEqual(active, self.answering(waiter))
        self.launch_server(waiter, tag="other")
        self.expect_error_output("other", "cannot listen on")

        # The launcher without the port gets the lock, because the launcher with the port has not been heard for a while.
        self.launchers[waiter].stop()
        self.wait_for_waiters(active, 2)
        self.gate.touch()
        self.switch_over(waiter)
        self.assertEqual("other", self.run_number(2).launcher)
        self.launchers[waiter].resume()

        def is_port_free():
            with contextlib.suppress(OSError), socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(self.endpoints[waiter])
                return True
        until(is_port_free, "the waiting launcher to free the port")
        self.gate.unlink()
        self.assertEqual("other", self.answering(active))


class SecondPortTest(ForwardTest):
    def setUp(self):
        super().setUp()
        self.program_port = free_port()

    def launch_server(self, name, forward=None, **settings):
        program = [PYTHON, "-S", SUPPORT / "forwarded_server.py", name, self.hosts[name], self.program_port]
        return self.launch(name, "--forward", str(self.port), "--forward-to", str(self.program_port), program=program, **settings)

    def test_active_machine_holds_connections_until_its_program_listens(self):
        self.gate.touch()
        _, second, _ = self.launch_servers()
        held = [self.request(name, "name") for name in NODES]

        self.switch_over(second)
        self.run_number(2)
        held += [self.request(name, "name") for name in NODES]
        self.gate.unlink()
        self.assertEqual([second] * 6, [read_line(connection) for connection in held])

    def test_relay_of_active_machine_is_restarted(self):
        self.launch_server("n1", alone=True)
        self.assertEqual("n1", self.answering("n1"))

        os.kill(self.relay("n1"), signal.SIGKILL)
        self.expect_error_output("n1", "was killed by signal 9")
        self.assertEqual("n1", self.answering("n1"))

    def test_invalid_options(self):
        for options, words in (("--forward-to 80", "requires --single"), ("--single --forward-to 80", "requires --forward"),
                               ("--single --forward 80 --forward-to a:80", "the same port"),
                               ("--single --forward 80 --forward-to web", "invalid --forward-to 'web'")):
            done = self.execute(RUN, *options.split(), "--database", "n1/app.db", "--", "true")
            self.assertEqual(2, done.returncode)
            self.assertIn(words, done.stderr)


class MappedPortTest(ForwardTest):
    def launch_programs(self, name, forwards, *servers):
        """Each of `servers` is a name, a host and a port."""
        script = " & ".join(server_command(*server) for server in servers)
        self.launch(name, *(f"--forward={value}" for value in forwards), program=["sh", "-c", script])

    def wait_for_holder(self):
        active = self.run_number(1).launcher
        self.wait_for_waiters(active, 2)
        self.wait_for_voters(active)
        return active, *(name for name in NODES if name != active)

    def test_held_requests_reach_loopback_programs_after_a_switchover_and_an_exit(self):
        mail = free_port()
        self.gate.touch()
        for name in NODES:
            web_program, mail_program = free_port(), free_port()
            self.endpoints[f"{name} mail"] = self.hosts[name], mail
            forwards = [f"{self.port}:{web_program}", f"{self.hosts[name]}:{mail}:{mail_program}"]
            self.launch_programs(name, forwards[::-1] if name == "n2" else forwards,
                                 (name, "127.0.0.1", web_program), ("mail", "::1" if has_ipv6() else "127.0.0.1", mail_program))
        first, second, third = self.wait_for_holder()

        def wait_until_held_by(name):
            until(lambda: all(any(sockets_at(self.endpoints[name], LOCAL, state)) for state in (ESTABLISHED, CLOSE_WAIT)), f"requests at {name}")

        stream, upload = self.request(first, "echo"), self.request(third, "checksum")
        body = random.randbytes(10000)
        upload.sendall(body)
        upload.shutdown(socket.SHUT_WR)
        wait_until_held_by(first)

        self.switch_over(second)
        wait_until_held_by(second)
        direct = self.request(second, "name")
        self.launchers[second].process.terminate()
        self.assertRaises(ConnectionResetError, direct.recv, 1)

        last = self.run_number(3).launcher
        self.gate.unlink()
        self.assertEqual(last, read_line(stream))
        self.assert_echoes(stream)
        self.assertEqual(f"{last}\n{len(body)} {zlib.crc32(body)}".encode(), read_all(upload))
        for name in first, third:
            self.assertEqual([last, "mail"], [self.answering(name), self.answering(f"{name} mail")])

    def test_each_launcher_has_another_form(self):
        program = free_port()
        self.endpoints["n2"] = self.hosts["n2"], program
        self.launch_programs("n1", [f"{self.port}:{program}"], ("n1", "127.0.0.1", program))
        self.launch_server("n2", str(program))
        self.launch("n3", f"--forward={self.port}", f"--forward-to={program}", program=shlex.split(server_command("n3", self.hosts["n3"], program)))

        for number, holder in enumerate(self.wait_for_holder(), 1):
            if number > 1:
                self.switch_over(holder)
            self.run_number(number)
            self.assertEqual([holder] * 3, [self.answering(name) for name in NODES])

    def test_unreachable_targets_are_probed_by_one_connection_and_reported(self):
        program, closed, filtered = free_port(), free_port(), free_port()
        self.gate.touch()
        for name in NODES:
            self.launch_programs(name, [f"{self.port}:{program}", closed, filtered], (name, "127.0.0.1", program))
        active, waiter, _ = self.wait_for_holder()
        host = self.hosts[active]
        self.endpoints.update(closed=(self.hosts[waiter], closed), filtered=(self.hosts[waiter], filtered))

        def status():
            return " ".join(self.ctl(waiter, "status").stdout.split())

        # Like a firewall, a full backlog drops each SYN.
        with socket.create_server((host, filtered), backlog=0) as listener, socket.create_connection((host, filtered)):
            for name in "closed", *["filtered"] * 20:
                self.request(name, "name")

            self.expect_error_output(active, f"cannot forward to {host}:{program}: Connection refused; ")
            self.expect_error_output(waiter, f"use --forward 8080:{closed}")
            self.expect_error_output(waiter, f"cannot forward to {host}:{filtered}: Connection timed out; ")
            until(lambda: len(sockets_at((host, filtered), REMOTE, SYN_SENT)) == 1, "one probe")
            until(lambda: f"let it listen on port {program}" in status(), "the holder's problem")

            self.gate.unlink()
            until(lambda: f"{host}:{closed}: Connection refused" in status(), "the waiter's problem")
            listener.listen(100)
            with socket.create_server((host, closed)):
                until(lambda: "cannot forward" not in status(), "the end of the problems")
        self.assertEqual(2, self.errors(waiter).count("cannot forward"))

    def test_the_ports_share_the_descriptors_and_status_names_their_end(self):
        mail, program = free_port(), free_port()
        self.endpoints["mail"] = self.hosts["n1"], mail
        self.launch("n1", f"--forward={self.port}:{program}", f"--forward={mail}:{program}", alone=True,
                    program=shlex.split(server_command("n1", "127.0.0.1", program)), prefix=["prlimit", "--nofile=128:224"])
        sessions = [self.session("n1", "echo") for _ in range(100)]
        waiting = self.request("mail", "name")

        until(lambda: "limit of 224 descriptors allows only 100 connections" in self.ctl("n1", "status").stdout, "the wait in the status")
        self.assertEqual(0, self.ctl("n1", "status").returncode)
        sessions.pop().close()
        self.assertEqual("n1", read_line(waiting))
        until(lambda: "descriptors" not in self.ctl("n1", "status").stdout, "the end of the wait")

    def test_probe_does_not_connect_to_itself(self):
        if self.execute(*OWN_NETWORK, "true").returncode != 0:
            self.skipTest("cannot create a network namespace")

        # The program's port is the only source port, until the relay has tried it several times.
        program = """if True:
            import pathlib, socket, time
            def attempts():
                return int([line for line in open("/proc/net/snmp") if line.startswith("Tcp:")][1].split()[5])
            client = socket.socket()
            client.bind(("127.0.0.1", 7000))
            while client.connect_ex(("127.0.0.1", 8080)) != 0:
                time.sleep(0.02)
            client.sendall(b"request")
            before = attempts()
            while attempts() < before + 4:
                time.sleep(0.02)
            pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range").write_text("40000 41000")
            print(socket.create_server(("127.0.0.1", 50000)).accept()[0].recv(7).decode())"""
        done = self.execute(*OWN_NETWORK, "sh", "-ec", 'echo 50000 50000 >/proc/sys/net/ipv4/ip_local_port_range; exec "$@"', "sh",
                            RUN, "--single", "--files=off", "--takeover=60s", "--forward=8080:50000", "--database=n1/app.db", "--", PYTHON, "-Sc", program)
        self.assertEqual("request\n", done.stdout, done.stderr)

    def test_wrong_forms_get_the_right_one(self):
        cases = {
            "80:localhost:3000": "as in --forward 80:3000",
            "80:3000/tcp": "as in --forward 80:3000",
            "80->3000": "as in --forward 80:3000",
            "80 3000": "write --forward 80:3000",
            "80:3000,25:2500": "as in --forward 80:3000 --forward 25:2500",
            "70000:3000": "as in --forward 8080:8000",
            "3000:3000": "as in --forward 8080:3000",
            "80:3000 --forward 80:3001": "another --forward uses that port",
            "80:3000 --forward 3000:80": "another --forward uses that port",
            "80:3000 --forward-to 3000": "as in --forward 8080:8000",
            "9001:80 --listen 127.0.0.1": "the node uses that port",
            "80:9001 --listen 127.0.0.1:9001": "the node uses that port",
        }
        for words, advice in cases.items():
            done = self.execute(RUN, "--single", "--database", "n1/app.db", "--forward", *words.split(), "--", "true")
            self.assertEqual(2, done.returncode, words)
            self.assertIn(advice, done.stderr)


class AddressTest(ForwardTest):
    def test_held_ipv6_connection_reaches_an_ipv4_program(self):
        if not has_ipv6():
            self.skipTest("no IPv6")
        self.launch("n1", program=["sleep", "1000"], alone=True)
        self.run_number(1)
        del self.addresses["n3"]
        self.launch_server("n2", f"[::1]:{self.port}")
        self.wait_for_waiters("n1", 1)

        self.endpoints["n2"] = "::1", self.port
        held = self.request("n2", "name")
        self.switch_over("n2")
        self.assertEqual("n2", read_line(held))

    def test_each_machine_has_its_own_address(self):
        self.endpoints = {"n1": ("127.0.0.1", free_port()), "n2": ("127.0.0.1", free_port()), "n3": ("127.0.0.21", free_port())}
        if has_ipv6():
            self.endpoints["n3"] = "::1", free_port()
        hosts = {"n1": "localhost", "n2": "localhost", "n3": self.endpoints["n3"][0].replace("::1", "[::1]")}

        active, _, _ = self.launch_servers(lambda name: f"{hosts[name]}:{self.endpoints[name][1]}")
        self.assertEqual([active] * 3, [self.answering(name) for name in NODES])

        successor = "n1" if active == "n3" else "n3"
        self.switch_over(successor)
        self.run_number(2)
        self.assertEqual([successor] * 3, [self.answering(name) for name in NODES])

    def test_taken_port_and_circle(self):
        self.gate.touch()
        self.endpoints = {name: ("127.0.0.21", self.port) for name in NODES}
        with socket.create_server(self.endpoints["n1"]):
            _, *waiters = self.launch_servers(lambda name: f"127.0.0.21:{self.port}")
            for name in waiters:
                self.expect_error_output(name, f"cannot listen on 127.0.0.21:{self.port} for --forward: Address")

        # One of the two gets the port, which is also its target.
        self.request("n1", "name")
        until(lambda: any("leads back to this launcher" in self.errors(name) for name in waiters), "the warning")
        for name in waiters:
            self.assertEqual(1, self.errors(name).count("cannot listen"))
            self.assertLess(len(os.listdir(f"/proc/{self.relay(name)}/fd")), 16)

    def test_invalid_values(self):
        for value in "http", "0", "65536", "-1", "+80", "8 0", ":", "host:", "::1:80", "[::1]", "[]:80", "[host]:80", "a b:80", "http://host:80":
            with self.subTest(value):
                done = self.execute(RUN, "--single", f"--forward={value}", "--database", "n1/app.db", "--", "true")
                self.assertNotEqual(0, done.returncode)
                self.assertIn(f"invalid --forward '{value}': expected [HOST:]PORT:PROGRAM_PORT", done.stderr)
