"""Hosts that give their node to a guest, and guests that must never be the host."""

import os
import resource
import unittest

import child
from child import connect
from networks import new_network
from processes import IS_LONG, wait_until
from sharing import URI, SharingTest

CANTOPEN = 14


def print_http_status(url):
    import urllib.request

    try:
        print(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url).status)
    except urllib.error.HTTPError as error:
        print(error.code, error.read().decode())


class ContainersTest(SharingTest):
    """The members are reached at 10.1.0.1, in the network `web`. From the network `worker` they can be called."""

    def setUp(self):
        super().setUp()
        web = new_network(self)
        worker = new_network(self, beside=web)
        web.connect("cable", worker, "10.1.0.2")
        web.run("ip address add 10.1.0.1/24 dev cable")
        self.web, self.worker = web.enter, worker.enter
        for name in ("n2", "n3"):
            (self.directory / name).mkdir()

    @staticmethod
    def uri(number, more=""):
        return f"file:n{number}/app.db?vfs=dqlite&timeout=60000&listen=:900{number}&tls=off&advertise=10.1.0.1:900{number}{more}"

    def form(self):
        webs = [self.found(self.uri(1), prefix=self.web)] + [self.enter(self.uri(i, "&join=10.1.0.1:9001"), prefix=self.web) for i in (2, 3)]
        wait_until(lambda: all(web.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3] for web in webs), "three voters")
        return webs

    def test_a_host_that_cannot_be_called_says_so_and_gives_the_node_to_a_guest_in_another_network(self):
        leader, _, web = self.form()
        workers = [self.enter(self.uri(3, "&read=local"), prefix=self.worker) for _ in range(2)]
        workers[0].insert(1)
        web.end()
        host = self.host_among(*workers)
        leader.insert(2)
        wait_until(lambda: "this node is unreachable at 10.1.0.1:9003" in (host.status("warning") or ""), "the warning")
        ready = self.start(print_http_status, "http://127.0.0.1:9003/ready", prefix=self.worker).stdout.read()
        self.assertRegex(ready, "^503 .*this node is unreachable")
        self.assertNotIn("dqlite_recover", ready + str(host.sql("SELECT value FROM dqlite_status UNION SELECT problem FROM dqlite_cluster")))
        self.assertEqual([1], host.rows())
        self.assertEqual(1, host.status("host_changes"), "the other worker is in the same network, and must not volunteer")

        web = self.enter(self.uri(3), prefix=self.web)
        self.host_among(web)
        for number, program in enumerate((web, *workers), 3):
            program.insert(number)
        self.assertEqual(("guest", None, [1, 2, 3, 4, 5]), (host.status("process"), host.status("warning"), host.rows()))

        # The former host can run the node again.
        for program in (*(each for each in workers if each is not host), web):
            program.end()
        self.host_among(host)
        self.assertEqual([1, 2, 3, 4, 5], host.rows())
        host.end()

    @unittest.skipUnless(IS_LONG, "takes ten seconds")
    def test_the_cluster_returns_if_the_workers_start_first_on_all_machines(self):
        webs = self.form()
        for web in webs:
            web.kill()
        workers = [self.enter(self.uri(i), prefix=self.worker) for i in (1, 2, 3)]
        webs = [self.enter(self.uri(i), prefix=self.web) for i in (1, 2, 3)]
        for web in webs:
            self.host_among(web)
        for number, worker in enumerate(workers):
            worker.insert(number)
        self.assertEqual([0, 1, 2], workers[2].rows())
        for worker in workers:
            worker.end()


class ResignationTest(SharingTest):
    def test_a_host_that_cannot_serve_guests_gives_the_node_up_and_continues_as_a_guest(self):
        host = self.found()
        guest = self.enter()
        guest.insert(1)
        # No shared memory can be made for a further guest: it is a file to this limit.
        host.run(resource.setrlimit, resource.RLIMIT_FSIZE, (100000, resource.RLIM_INFINITY))
        late = self.idle()
        self.assertIn("cannot set up shared memory", late.fails(child.enter, URI)[1])
        self.assertIn("cannot serve other processes", host.status("warning"))
        wait_until(lambda: late.attempt(child.enter, URI)[0] == 0, "the open of a further guest")
        self.host_among(guest, late)
        late.insert(2)
        self.assertEqual(("guest", [1, 2]), (host.status("process"), host.rows()))
        host.insert(3)
        host.run(resource.setrlimit, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        guest.kill()
        late.kill()
        host.insert(4)
        self.assertEqual("host", host.status("process"))
        host.end()
        self.assertEqual(["1", "2", "3", "4"], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_a_process_with_may_host_0_waits_for_a_host_and_never_takes_over(self):
        never = self.idle()
        code, message = never.fails(child.enter, "file:n1/app.db?vfs=dqlite&may_host=0&timeout=50ms")
        self.assertEqual(CANTOPEN, code)
        self.assertIn("may_host=0", message)
        self.assertFalse(self.node_directory.exists())

        host = self.found()
        self.assertIn("already running the node", host.fails(connect, URI + "&may_host=0")[1])
        never = self.enter(before=lambda: os.environ.update(DQLITE_MAY_HOST="no", DQLITE_READ="local"))
        never.insert(1)
        host.end()
        self.assertEqual(["1"], self.stock("n1/app.db", "SELECT x FROM t"))
        wait_until(lambda: "may_host=0" in (never.status("fault") or ""), "the reason")
        self.assertEqual(("guest", [1]), (never.status("process"), never.rows()))
        never.send("INSERT INTO t VALUES(2)")
        host = self.enter()
        never.answer()
        self.assertEqual([1, 2], host.rows())
        host.kill()
        never.end()
