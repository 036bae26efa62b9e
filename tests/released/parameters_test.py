"""Older versions change `parameters`, and leave its checksummed copies stale."""

from cluster import Cluster
from encrypted import make_key
from processes import EXTENSION, ScratchTest
from upgrade_test import THIRD, released


class ParametersTest(ScratchTest):
    def test_a_key_that_was_set_during_a_downgrade_is_remembered(self):
        cluster, old = Cluster(self.directory), released(THIRD)
        self.addCleanup(cluster.end)
        make_key(self.directory / "key")

        def is_encrypted(extension, parameters=""):
            cluster.extensions["n1"] = extension
            self.assertEqual([], cluster.open("n1", f"listen={cluster.address('n1')}{parameters}"))
            said = cluster.run("n1", "CREATE TABLE IF NOT EXISTS t(x); SELECT value FROM dqlite_status WHERE name = 'encryption';")
            cluster.quit("n1")
            return said == ["on"]

        self.assertFalse(is_encrypted(EXTENSION))
        parameters = self.directory / "n1" / "dqlite-node" / "parameters"
        without_key = parameters.read_bytes()
        self.assertTrue(is_encrypted(old, "&tls=key"))
        self.assertTrue(is_encrypted(EXTENSION))
        parameters.write_bytes(without_key)
        self.assertTrue(is_encrypted(EXTENSION))
        self.assertTrue(is_encrypted(old))
