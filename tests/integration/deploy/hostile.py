"""A cluster in which every text that users choose looks like markup."""

import urllib.parse

from clusters import ClusterTest


SCRIPT = '<script>alert("a\\b")</script>'
DATABASE = '<img src=x onerror=alert(1)>"\\\n.db'
LONG_URL = "https://db.example/" + "w" * 40


class HostileTest(ClusterTest):
    def uri(self, name, parameters=None):
        return super().uri(name, parameters).replace("app.db", urllib.parse.quote(DATABASE))

    def form_with_hostile_names(self):
        """Returns the names of a leader and two standbys."""
        return self.form_around_one_voter(f"failure_domain={urllib.parse.quote(SCRIPT, safe='')}%FF&url={LONG_URL}")
