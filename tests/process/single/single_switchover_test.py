"""dqlite-run --single --forward: a planned move resets no request, whatever the program does at SIGTERM."""

import collections
import concurrent.futures
import http.client
import itertools
import os
import random
import signal
import socket
import subprocess
import threading

from nodes import NODES, TIMEOUT_S
from processes import IS_LONG
from single import CTL
from site_machines import SiteTest
from sockets import CLOSE_WAIT, ESTABLISHED, LOCAL, sockets_at
from supervising import stop_process, until


def read_response(connection):
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response.read().decode()


class StoppingProgramTest(SiteTest):
    def begin_switchover(self, active, successor):
        """Returns when the program has got SIGTERM."""
        command = subprocess.Popen([CTL, "switchover", self.addresses[successor], "--database", f"{active}/app.db"],
                                   cwd=self.directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (command.kill(), command.wait()))
        until((self.directory / f"{active}.stopping").exists, "the program to get SIGTERM")

    def expect_wait(self, name, text):
        self.expect_status(name, text)
        self.assertEqual(0, self.ctl(name, "status").returncode)

    def test_requests_avoid_the_accept_queue_of_a_program_that_stops_and_status_names_the_wait(self):
        active, successor, _ = self.launch_sites()
        self.get(active)
        self.set_mode("lingering")
        self.begin_switchover(active, successor)
        requests = [self.send(name, "GET / HTTP/1.0") for name in NODES]

        self.expect_wait(successor, "the program has not exited")
        self.expect_wait(successor, "3 connections have waited")
        until(lambda: sockets_at((self.hosts[active], self.program_port), LOCAL, CLOSE_WAIT), "the probe of the program")
        self.set_mode("well")
        self.assertEqual([successor] * 3, [read_response(each) for each in requests])
        until(lambda: "waited" not in self.ctl(successor, "status").stdout, "the end of the wait")

    def test_a_restart_keeps_requests_away_from_the_program_too(self):
        active, *waiters = self.launch_sites()
        self.get(active)
        self.set_mode("lingering")
        self.launchers[active].process.terminate()
        until((self.directory / f"{active}.stopping").exists, "the program to get SIGTERM")
        request = self.send(waiters[0], "GET / HTTP/1.0")
        until(lambda: any(sockets_at((self.hosts[active], self.port), LOCAL, ESTABLISHED)), "the request to be held")

        self.set_mode("well")
        self.assertIn(read_response(request), waiters)

    def test_a_program_that_ignores_sigterm_still_gets_requests(self):
        active, successor, _ = self.launch_sites()
        self.get(active)
        self.set_mode("deaf")
        self.begin_switchover(active, successor)
        self.assertEqual(active, read_response(self.send(successor, "GET / HTTP/1.0")))

    def test_an_event_stream_does_not_keep_the_program_from_exiting(self):
        active, successor, other = self.launch_sites()
        self.get(active)
        self.send(other, "GET /events HTTP/1.1").recv(1)
        self.begin_switchover(active, successor)
        self.assertEqual(successor, self.run_number(2).launcher)


class LateRouteTest(SiteTest):
    def test_a_response_of_the_successor_may_pause_although_it_passes_through_the_former_holder(self):
        active, successor, late = self.launch_sites()
        self.get(late)
        stop_process(self.launchers[late].pid)  # its relay keeps the route to the former holder
        self.assertEqual(0, self.ctl(active, "switchover", self.addresses[successor]).returncode)
        request = self.send(late, "GET /parts HTTP/1.0")
        request.recv(1, socket.MSG_PEEK)
        os.kill(self.launchers[late].pid, signal.SIGCONT)

        self.set_mode("slow")
        for _ in range(2):  # longer than the timeout for idle connections to a former holder
            self.get(successor)
        self.set_mode("well")
        self.assertEqual("ab", read_response(request))


class SteadyRequestsTest(SiteTest):
    """Each machine has a client that opens a connection for each request, and one that keeps its connection."""

    LONGEST_S = 3600

    def ask(self, connection):
        connection.request("GET", f"/kept/{next(self.numbers)}")
        return connection.getresponse().read().decode()

    def keep_requesting(self, name, keeps_alive):
        """Returns how often each outcome has occurred."""
        outcomes = collections.Counter()
        connection = http.client.HTTPConnection(self.hosts[name], self.port, timeout=TIMEOUT_S)
        while not self.is_over.wait(0.005):
            is_reused = connection.sock is not None
            try:
                outcome = "answered" if self.ask(connection) in NODES else "wrong answer"
            except TimeoutError:
                outcome = "timed out"
            except (ConnectionError, http.client.HTTPException) as error:
                # Any server closes its kept connections when it exits, so clients repeat such a request on a new connection.
                outcome = "closed by the program" if is_reused and isinstance(error, ConnectionError) else repr(error)

            outcomes[outcome] += 1
            if outcome != "answered" or not keeps_alive:
                connection.close()
        connection.close()
        return outcomes

    def switch_over_under_requests(self, *options):
        holder, *_ = self.launch_sites(*options)
        for name in NODES:
            self.get(name)
        self.is_over, self.numbers, dice = threading.Event(), itertools.count(), random.Random(1)

        clients = list(itertools.product(NODES, (False, True)))
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            running = [pool.submit(self.keep_requesting, *each) for each in clients]
            try:
                for number in range(200 if IS_LONG else 4):
                    self.set_mode(("abrupt", "well")[number % 2])
                    holder = dice.choice([name for name in NODES if name != holder])
                    until(lambda: self.ctl(holder, "switchover", self.addresses[holder]).returncode == 0, "the switchover")
                    self.assertEqual(holder, self.get(holder))
            finally:
                self.is_over.set()

        outcomes = sum((each.result() for each in running), collections.Counter())
        print(dict(outcomes))
        self.assertEqual({"answered"}, set(outcomes) - {"closed by the program"}, outcomes)
        self.assertEqual(len(self.finished()), len(set(self.finished())))

    def test_no_request_is_reset(self):
        self.switch_over_under_requests()

    def test_no_request_is_reset_with_files(self):
        self.switch_over_under_requests("--files", "{name}")
