"""What a node answers over HTTP, and what it does with requests that are slow, many or malformed."""

import json
import os
import re
import resource
import socket
import subprocess
import time

import child
from clusters import NAMES, ClusterTest
from nodes import TIMEOUT_S
from processes import IS_LONG, REPOSITORY, free_port, wait_until
from sharing import thread_names
from web import fetch, samples

HOSTILE = '<script>alert("a\\b")</script>'


class ChecksTest(ClusterTest):
    def test_a_node_alone_from_new_to_stopped(self):
        node = self.open("n1")
        self.assertEqual([(200, "new\n")] * 2, [self.get("n1", path) for path in ("/health", "/ready")])
        self.assertEqual((503, "this node does not belong to a cluster yet; its first write creates one\n"), self.get("n1", "/leader"))
        node.sql("CREATE TABLE t(x)")
        for path in ("/leader", "/primary", "/read-write", "/health", "/liveness", "/readiness", "/read-only", "/ready/", "/ready?from=balancer"):
            self.assertEqual((200, "leader\n"), self.get("n1", path), path)
        self.assertEqual((503, "this node is the leader\n"), self.get("n1", "/replica"))
        node.sql("SELECT dqlite_stop()")
        self.assertEqual(0, self.get("n1", "/health")[0])
        wait_until(lambda: "dqlite-http\n" not in node.run(thread_names), "the kernel to remove the joined thread", TIMEOUT_S)

    def test_a_node_that_waits_for_others_is_live_and_not_ready(self):
        uri = self.uri("n1", "join=" + ",".join(self.addresses.values())).replace("timeout=60s", "timeout=100ms")
        self.idle().send(child.enter, uri)
        # Asked without a pause, since the moment between listening and joining is short.
        deadline, text = time.monotonic() + TIMEOUT_S, ""
        while f"{self.addresses['n2']} (connection refused)" not in text:
            status, text = self.get("n1", "/ready")
            self.assertTrue(status != 200 and time.monotonic() < deadline, text)
        self.assertEqual((200, "joining\n"), self.get("n1", "/health"))

    def test_the_answers_follow_the_leader_and_its_majority(self):
        self.form()
        wait_until(lambda: sorted((self.get(name, "/leader")[0], self.get(name, "/replica")[0]) for name in NAMES)
                   == [(200, 503), (503, 200), (503, 200)], "one leader and two replicas", TIMEOUT_S)
        old, second, third = self.roles()
        self.nodes[old].kill()
        leader = self.roles()[0]
        self.nodes[third if leader == second else second].stop()
        self.wait_for(leader, "/leader", 503)
        self.wait_for(leader, "/ready", 503, "no leader is known")
        wait_until(lambda: f"{self.addresses[old]} is not responding" in (self.nodes[leader].status("warning") or ""), "the warning", TIMEOUT_S)
        page = self.get(leader, "/")[1]
        self.assertRegex(page, f"<tr><td>{self.addresses[old]}<.*silent for")
        self.assertRegex(page, f"<tr><td>{self.addresses[leader]}<.*<td>running")
        self.assertEqual(200, self.get(leader, "/health")[0])

    def test_a_follower_says_how_far_behind_it_is(self):
        leader, follower, _ = self.form_around_one_voter()
        self.wait_for(follower, "/replica?lag=0", 200)
        self.assertEqual(400, self.get(follower, "/replica?lag=soon")[0])
        self.nodes[follower].stop()
        self.nodes[leader].insert("randomblob(2000000)")
        lag = re.compile(rf'dqlite_member_lag_bytes.*"{self.addresses[follower]}"}} [2-9]\d{{6}}\n')
        wait_until(lambda: lag.search(self.get(leader, "/metrics")[1]), "the lag in the leader's metrics", TIMEOUT_S)
        self.nodes[follower].resume()
        self.wait_for(follower, "/replica?lag=10MB", 200)
        self.wait_for(follower, "/replica?lag=1kB", 200)
        self.wait_for(follower, "/ready?lag=1kB", 200)
        self.assertEqual(400, self.get(follower, "/ready?lag=soon")[0])

    def test_a_spare_is_no_replica_is_not_ready_and_has_no_position(self):
        _, _, spare = self.form_around_one_voter()
        self.nodes["n1"].sql(f"SELECT dqlite_role('{self.addresses[spare]}', 'spare')")
        for path in ("/ready", "/replica"):
            self.wait_for(spare, path, 503)
        wait_until(lambda: self.nodes[spare].status("role") == "spare", "the role", TIMEOUT_S)
        self.assertIn("it is a spare and stores no data", self.nodes[spare].fails("SELECT dqlite_position()")[1])

        def state_after_restart():
            self.nodes[spare].end()
            self.nodes[spare] = self.open(spare)
            return self.nodes[spare].status("state")

        # After a restart it knows no leader, which is no reason for an alarm. The leader may contact it for one more election timeout.
        wait_until(lambda: state_after_restart() == "leaderless", "a start without a leader", TIMEOUT_S)
        metrics = samples(self.get(spare, "/metrics")[1])
        self.assertEqual(['dqlite_state{state="spare"}'], [name for name in metrics if name.startswith("dqlite_state") and metrics[name]])
        self.assertEqual(0, metrics["dqlite_warnings"])
        wait_until(lambda: 'class="bad"' not in self.wait_for(spare, "/", 200), "a page without troubles", TIMEOUT_S)


class ReportsTest(ClusterTest):
    def test_the_status_has_what_the_two_tables_have(self):
        node = self.open("n1", "url=https://admin:hush@db1.example/?a=1")
        node.sql("CREATE TABLE t(x)")
        status = self.status_json("n1")
        self.assertEqual(set(node.sql("SELECT name FROM dqlite_status")) - {"process", "host_changes"}, set(status["status"]))
        for name in ("state", "term", "cluster_id", "commit_index", "fault", "advertise"):
            self.assertEqual(node.status(name), status["status"][name])
        self.assertEqual([node.status("database")], status["status"]["database"])
        member, = status["cluster"]
        self.assertEqual(node.sql("SELECT name FROM pragma_table_info('dqlite_cluster')"), list(member))
        self.assertEqual(node.query("SELECT * FROM dqlite_cluster")[0], tuple(member.values()))
        self.assertEqual("https://db1.example/?a=1", member["url"])

    def test_every_member_learns_the_url_of_the_others_and_each_remembers_its_own(self):
        self.form_around_one_voter("url=https://{}.example")
        self.nodes["n2"].kill()
        self.open("n2")
        urls = [f"https://{name}.example" for name in NAMES]
        wait_until(lambda: all(node.sql("SELECT url FROM dqlite_cluster ORDER BY 1") == urls for node in self.nodes.values()), "the urls")

    def test_the_metrics_count_what_happens_in_every_process(self):
        node = self.open("n1")
        node.sql("CREATE TABLE t(x)")
        before = samples(self.get("n1", "/metrics")[1])
        guest = self.enter(self.uri("n1"))
        for program in (node, guest, guest):
            program.insert(1)
        node.sql("SELECT dqlite_checkpoint()")
        node.fails("SELECT dqlite_remove(77)")
        after = samples(self.get("n1", "/metrics")[1])

        def growth(name):
            return after.get(f"dqlite_{name}", 0) - before.get(f"dqlite_{name}", 0)
        self.assertEqual([3, 3, 3, 1, 1], [growth(name) for name in (
            "commits_total", "commit_duration_seconds_count", 'commit_duration_seconds_bucket{le="+Inf"}', "guests", 'errors_total{code="1"}')])
        # The node adds a checkpoint of its own if the guest takes a second to come in.
        self.assertGreaterEqual(growth("checkpoints_total"), 1)
        self.assertEqual(1, before['dqlite_state{state="leader"}'])

    def test_the_format_of_the_metrics_is_that_which_is_asked_for(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        _, text, headers = fetch(self.addresses["n1"], "/metrics", Accept="application/openmetrics-text;version=1.0.0,text/plain;q=0.5")
        self.assertIn("application/openmetrics-text", headers["Content-Type"])
        self.assertTrue(text.endswith("\n# EOF\n") and "# TYPE dqlite_commits counter\n" in text, text)
        _, text, headers = fetch(self.addresses["n1"], "/metrics")
        self.assertIn("version=0.0.4", headers["Content-Type"])
        self.assertTrue("# EOF" not in text and "# TYPE dqlite_commits_total counter\n" in text, text)

    def test_what_users_have_typed_stays_text(self):
        node = self.enter(self.uri("n1", f"failure_domain={HOSTILE}%FF&url=javascript:{HOSTILE}").replace("app.db", "<b>\"%0A.db"))
        node.sql("CREATE TABLE t(x)")
        self.assertEqual(HOSTILE + "\ufffd", self.status_json("n1")["cluster"][0]["failure_domain"])
        metrics = self.get("n1", "/metrics")[1]
        self.assertIn(f"failure_domain={json.dumps(HOSTILE)[:-1]}\ufffd\"}} 1\n", metrics)
        self.assertIn('dqlite_wal_bytes{database="<b>\\"\\n.db"}', metrics)
        _, page, headers = fetch(self.addresses["n1"], "/")
        self.assertIn("&#60;script&#62;", page)
        self.assertEqual([], re.findall(r"<script|<b>\"|href=.javascript", page))
        self.assertIn("default-src 'none'", headers["Content-Security-Policy"])

    def test_the_page_says_who_leads_who_is_down_and_what_to_do(self):
        leader, follower, lost = self.form_around_one_voter()
        self.nodes[lost].kill()
        page = self.wait_for(leader, "/", 200, f"dqlite-ctl remove {self.addresses[lost]} --database")
        self.assertIn("This node is the leader.", page)
        self.assertIn(self.addresses[lost], page)
        page = self.wait_for(follower, "/", 200, f"{self.addresses[lost]} is not responding")
        self.assertIn(f"This node is a follower of {self.addresses[leader]}.", page)
        wait_until(lambda: self.nodes[leader].insert(1) or self.get(leader, "/")[1].count('<path d="M') == 2, "bars in both plots", TIMEOUT_S)


class PortsTest(ClusterTest):
    def test_http_moves_to_a_port_of_its_own_is_closed_and_comes_back(self):
        own = f"127.0.0.1:{free_port()}"
        for parameters, answers in ((f"http={own}", (0, 200)), ("", (0, 200)), ("http=off", (0, 0)), ("", (0, 0)), ("http=on", (200, 0))):
            node = self.open("n1", parameters)
            self.assertEqual(answers, (self.get("n1", "/health")[0], fetch(own, "/health")[0]), parameters)
            node.end()

    def test_an_encrypted_node_shows_nothing_at_its_port_and_its_guest_takes_the_other_over(self):
        own = f"127.0.0.1:{free_port()}"
        host = self.open("n1", f"tls=n1.key&http={own}")
        host.sql("CREATE TABLE t(x)")
        self.wait_for("n1", "/status", 403, "to serve HTTP on a separate port")
        guest = self.enter()
        host.kill()
        guest.insert(1)
        self.assertEqual(guest.pid, json.loads(fetch(own, "/status")[1])["status"]["host_process"])

    def test_a_node_without_network_may_have_http_and_a_forked_child_does_not_keep_the_port(self):
        own = f"127.0.0.1:{free_port()}"
        node = self.enter(f"file:n1/app.db?vfs=dqlite&http={own}")
        self.assertEqual(200, fetch(own, "/")[0])
        node.run(lambda: os.fork() or (open("forked", "w"), time.sleep(5), os._exit(0)))
        wait_until((self.directory / "forked").exists, "the child", TIMEOUT_S)
        node.kill()
        self.enter(f"file:n1/app.db?vfs=dqlite&http={own}")

    def test_an_invalid_address_gets_an_error_message_and_is_not_remembered(self):
        with socket.create_server(("127.0.0.1", 0)) as taken:
            for value, words in ((f"127.0.0.1:{taken.getsockname()[1]}", "Address already in use; use another address, or set http=off"),
                                 ("localhost", "an address with a port"), ("http://a:1", "an address with a port"), ("", "is empty")):
                self.assertIn(words, self.refusal(self.uri("n1", f"http={value}")))
        self.open("n1")
        self.assertEqual(200, self.get("n1", "/health")[0])

    def test_the_manual_names_every_path(self):
        self.open("n1")
        status, text = self.get("n1", "/nothing")
        manual = (REPOSITORY / "docs" / "reference.md").read_text()
        self.assertEqual((404, []), (status, [path for path in re.findall(r"/\w*", text) if f"`{path}`" not in manual]))


class RequestsTest(ClusterTest):
    def connect(self, address):
        host, port = address.split(":")
        connection = socket.create_connection((host, int(port)), TIMEOUT_S)
        self.addCleanup(connection.close)
        return connection

    def exchange(self, address, *parts):
        connection = self.connect(address)
        for part in parts:
            connection.sendall(part)
        return connection.makefile("rb").read()

    def test_methods_and_malformed_requests(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        for request, begin, end in ((b"OPTIONS /leader HTTP/1.0\r\n\r\n", b"200", b"leader\n"), (b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", b"200", b"\r\n\r\n"),
                                    (b"GET /leader HTTP/1.1\n\n", b"200", b"leader\n"), (b"GET http://a/leader HTTP/1.1\r\n\r\n", b"200", b"leader\n"),
                                    (b"POST /leader HTTP/1.1\r\nContent-Length: 2\r\n\r\nab", b"405", b"OPTIONS\n"),
                                    (b"GET /leader\r\n\r\n", b"400", b"HTTP/1.x\n"), (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"400", b"HTTP/1.x\n"),
                                    (b"GET / HTTP/1.1\r\n" + (b"C: " + b"d" * 1000 + b"\r\n") * 1024, b"431", b"16 KB\n")):
            answer = self.exchange(self.addresses["n1"], request)
            self.assertTrue(answer.startswith(b"HTTP/1.1 " + begin) and answer.endswith(end), (request[:40], answer))
        slow = [bytes([byte]) for byte in b"GET /leader HTTP/1.1\r\n\r\n"]
        self.assertTrue(self.exchange(self.addresses["n1"], *slow).endswith(b"leader\n"))

    def test_thousands_of_idle_and_half_open_connections_are_bounded_and_cause_no_election(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        own = f"127.0.0.1:{free_port()}"
        # A pause of a busy machine ends the term of three voters, too: that is for the long run.
        leader = self.open("n1", f"voters={3 if IS_LONG else 1}")
        leader.sql("CREATE TABLE t(x)")
        follower = self.open("n2", f"http={own}", joins=True)
        self.open("n3", joins=True).insert(0)
        term = leader.status("term")
        for node, address, most in ((leader, self.addresses["n1"], 512 + 2 * 128), (follower, own, 128)):
            def descriptors():
                return int(subprocess.getoutput(f"ls /proc/{node.pid}/fd | wc -l"))
            before, flood = descriptors(), []
            for number in range(2000):
                flood.append(self.connect(address))
                flood[-1].send(b"GET /status HTTP/1.1\r\nHost:"[:number % 3 * 12])
                if number % 200 == 0:
                    follower.insert(number)
                    self.assertLessEqual(descriptors(), before + most + 20)
            wait_until(lambda: fetch(address, "/health")[0] == 200, "an answer amid the flood", TIMEOUT_S)
            wait_until(lambda: descriptors() < before + 20, "the end of idle connections", TIMEOUT_S)
            for connection in flood:
                connection.close()
        self.assertEqual((term, 21), (leader.status("term"), len(leader.rows())))
