"""The connections and round trips of dqlite_query() to an address, and its memory of the leader."""

import contextlib
import socketserver
import struct
import threading

from processes import ScratchTest, wait_until
from protocol_client import DATABASE, FAILURE, LEADER, OPEN, QUERY_SQL, ROWS, SERVER, number, text

NOT_LEADER, NOT_FOUND = 10250, 12
READ, WRITE = "SELECT x FROM t", "DELETE FROM t RETURNING x"


class MockNode(socketserver.ThreadingTCPServer):
    """Answers each statement with its own address. `connections` has the round trips of each connection, and a round trip is the
    list of the requests that arrived together."""
    daemon_threads = True

    def __init__(self, test):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.address = self.leader = f"127.0.0.1:{self.server_address[1]}"
        self.connections = []
        self.failures = []  # the codes with which the next statements fail
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        test.addCleanup(self.stop)

    def stop(self):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        with contextlib.suppress(ConnectionError):  # a client that leaves an answer unread resets the connection
            self._serve(request)

    def _serve(self, connection):
        round_trips = []
        self.connections.append(round_trips)
        connection.recv(8)  # the version of the protocol
        while data := connection.recv(1 << 16):
            requests = []
            while data:
                words, kind = struct.unpack_from("<IB", data)
                requests.append(kind)
                data = data[8 + 8 * words:]
            round_trips.append(requests)
            answers = map(self._answer, requests)
            connection.sendall(b"".join(struct.pack("<IB3x", len(body) // 8, kind) + body for kind, body in answers))

    def _answer(self, request):
        if request == LEADER:
            return SERVER, number(1) + text(self.leader)
        if self.leader != self.address:
            return FAILURE, number(NOT_LEADER) + text("not leader")
        if request == OPEN:
            return DATABASE, number(0)
        if self.failures:
            return FAILURE, number(self.failures.pop()) + text("refused")
        return ROWS, number(1) + text("x") + number(3) + text(self.address) + b"\xff" * 8


class MockNodesTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.leader, self.follower = MockNode(self), MockNode(self)
        self.follower.leader = self.leader.address
        self.client = self.idle().enter(":memory:")

    def query(self, member, sql):
        """Returns the address of the node that has run the statement."""
        self.leader.connections.clear()
        self.follower.connections.clear()
        return self.client.sql("SELECT c1 FROM dqlite_query(?, ?)", f"{member.address}/app.db?tls=off", sql)[0]

    def read_until_leader_is_remembered(self, member):
        def skips_member():
            self.query(member, READ)
            return not self.follower.connections and self.leader.connections == [[[OPEN, QUERY_SQL]]]
        wait_until(skips_member, "a read with one connection and one round trip")

    def test_the_connection_that_finds_the_leader_also_takes_the_read(self):
        self.assertEqual(self.leader.address, self.query(self.leader, READ))
        self.assertEqual([[[LEADER], [OPEN, QUERY_SQL]]], self.leader.connections)

    def test_a_further_read_takes_one_connection_and_one_round_trip(self):
        self.read_until_leader_is_remembered(self.leader)
        self.read_until_leader_is_remembered(self.follower)

    def test_a_write_asks_the_member_and_waits_for_the_open(self):
        self.read_until_leader_is_remembered(self.follower)
        self.query(self.follower, WRITE)
        self.assertEqual([[[LEADER]]], self.follower.connections)
        self.assertEqual([[[OPEN], [QUERY_SQL]]], self.leader.connections)

    def test_a_read_finds_the_successor_of_a_remembered_leader(self):
        self.read_until_leader_is_remembered(self.follower)
        self.leader.leader = self.follower.leader = self.follower.address
        self.assertEqual(self.follower.address, self.query(self.follower, READ))

    def test_a_read_succeeds_after_the_remembered_leader_has_exited(self):
        self.read_until_leader_is_remembered(self.follower)
        self.leader.stop()
        self.follower.leader = self.follower.address
        self.assertEqual(self.follower.address, self.query(self.follower, READ))

    def test_a_write_is_retried_if_the_leader_only_pretended_to_open_the_database(self):
        self.leader.failures.append(NOT_FOUND)
        self.assertEqual(self.leader.address, self.query(self.leader, WRITE))
        self.assertEqual([[[LEADER], [OPEN], [QUERY_SQL]]] * 2, self.leader.connections)


class RealNodesTest(ScratchTest):
    def test_reads_see_each_write_while_leadership_moves(self):
        self.cluster.form()
        client = self.idle().enter(":memory:")
        location = f"{self.cluster.addresses['n1']}/app.db"
        for count in range(1, 4):
            leader = self.cluster.nodes[self.cluster.leader()]
            leader.insist("REPLACE INTO t(rowid) VALUES(?)", count)
            for _ in range(3):
                self.assertEqual([count], client.insist("SELECT c1 FROM dqlite_query(?, 'SELECT count(*) FROM t')", location))
            leader.attempt("SELECT dqlite_transfer()")  # a busy machine may have moved it already
