"""The voter with the lowest weight becomes the leader."""

from clusters import NAMES, TLS, ClusterTest
from processes import TIMER_PAUSE_S, wait_until
from protocol_client import WEIGHT, Client, number
from sharing import begin_writing, end_writing


class WeightTest(ClusterTest):
    PARAMETERS = TLS

    def test_a_voter_whose_weight_is_lowered_comes_to_lead_and_no_transaction_fails(self):
        nodes = list(self.form("weight=5"))
        for name in NAMES:
            self.nodes[name].run(begin_writing, self.uri(name, ""), TIMER_PAUSE_S)
        chosen = next(name for name in reversed(NAMES) if self.nodes[name].status("state") == "follower")
        client = Client(self.addresses[chosen])
        self.addCleanup(client.close)
        client.ask(WEIGHT, number(4))
        wait_until(lambda: self.nodes[chosen].status("state") == "leader", "the lowest weight to lead")
        stored = []
        for node in nodes:
            acknowledged, errors = node.run(end_writing)
            self.assertEqual([], errors)
            stored += acknowledged
        self.assertEqual(sorted(stored), sorted(self.nodes[chosen].rows()))
